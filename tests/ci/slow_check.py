"""The pytest plugin behind ``--check-slow``: it fails the quick tests that ``make test`` leaves out."""

import time
from collections.abc import Iterator

import pytest

from tests.ci.stages import stage_of

#: A test that takes less, with its fixtures, belongs in ``make test``.
QUICK_SECONDS = 0.5
#: Tests with these markers need other programs or the whole machine, or have some cases in ``make test``.
_EXEMPT = {"external", "browser", "collector", "alone", "generated"}
#: The longest set-up of each fixture. A test that shares a server is not quick, although it need not start it.
_fixture_seconds: dict[str, float] = {}


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object]) -> Iterator[None]:
    name, started = fixturedef.argname, time.monotonic()
    value = yield
    if "django" not in name:  # its database exists in `make test` anyway
        _fixture_seconds[name] = max(_fixture_seconds.get(name, 0), time.monotonic() - started)
    return value


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Iterator[None]:
    report = yield
    markers = {marker.name for marker in item.iter_markers()}
    is_left_out = not markers & _EXEMPT and stage_of(item.nodeid.partition("::")[0], markers).name != "unit"
    seconds = report.duration + sum(_fixture_seconds.get(name, 0) for name in item.fixturenames)
    if report.when == "call" and report.passed and is_left_out and seconds < QUICK_SECONDS:
        report.outcome = "failed"
        report.longrepr = f"took {seconds:.2f} s: remove its marker slow, or mark it quick"
    return report
