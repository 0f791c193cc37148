"""One fleet of hosts for many scenarios, because starting a fleet takes longer than most scenarios."""

import os
from collections.abc import Iterator
from contextlib import suppress

import pytest

from tests.support.hosts.durations import SETTINGS
from tests.support.hosts.fleet import Fleet, skip_reason

#: Scenarios mostly wait. With pytest-xdist they are spread over this many fleets and start first.
FLEETS = 2


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Assign the scenarios to the fleets round-robin, so that all fleets take about equally long."""
    scenarios = [item for item in items if "started_fleet" in item.fixturenames]  # type: ignore[attr-defined]
    for number, item in enumerate(scenarios):
        item.add_marker(pytest.mark.xdist_group(f"fleet {number % FLEETS}"))
        item.add_marker(pytest.mark.slow)


@pytest.fixture(scope="package")
def started_fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """A running cluster; skips with the reason on a machine that cannot simulate hosts."""
    reason = skip_reason()
    if reason is not None:
        pytest.skip(reason)
    fleet = Fleet(tmp_path_factory.mktemp("hosts"), SETTINGS)
    usual = os.getpriority(os.PRIO_PROCESS, 0)
    # A fleet's scenarios run in sequence and take longer than the concurrent tests, so they get a higher priority. Root
    # in a container may not be allowed to set it.
    with suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, usual - 5)
    try:
        fleet.start()
        yield fleet
    finally:
        fleet.destroy()
        os.setpriority(os.PRIO_PROCESS, 0, usual)


@pytest.fixture
def fleet(started_fleet: Fleet) -> Fleet:
    """The running cluster, fully recovered."""
    started_fleet.wait_until_whole()
    return started_fleet
