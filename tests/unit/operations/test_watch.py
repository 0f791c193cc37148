"""Changes of the health status are logged, and nothing else is."""

import threading

import pytest
from structlog.testing import capture_logs

from ingest.operations.facts import HealthFacts, IngesterReport, Service
from ingest.operations.watch import HealthWatch
from tests.support.site.health import FixedHealth
from tests.support.waiting import HANG_SECONDS

WELL = FixedHealth().facts
YOUNG = FixedHealth(away={Service.REDIS: 1}, is_young=True).facts


def full(free: str, *names: str) -> HealthFacts:
    return FixedHealth(reports={name: IngesterReport(rejection=f"{free} MiB free.") for name in names}).facts


@pytest.mark.parametrize(
    ("found", "states"),
    [
        pytest.param([WELL, WELL], [], id="nothing happens"),
        pytest.param([YOUNG, YOUNG, WELL], [], id="a start"),
        pytest.param([WELL, YOUNG], ["down"], id="what was there once does not start"),
        pytest.param([full("9", "i0"), full("8", "i0"), WELL, WELL], ["degraded", "ok"], id="a disk and its room"),
        pytest.param([full("9", "i0"), full("9", "i0", "i1")], ["degraded", "down"], id="one more"),
        pytest.param([full("9", "i0"), full("9", "i1")], ["degraded", "degraded"], id="another one"),
    ],
)
def test_each_change_is_logged_once(found: list[HealthFacts], states: list[str]) -> None:
    looks = iter(found)
    watch = HealthWatch(lambda: next(looks), YOUNG)
    with capture_logs() as lines:
        for _ in found:
            watch.refresh()
    assert [line["state"] for line in lines] == states
    assert all(line["event"] == "health_changed" and line["verdict"] for line in lines)


def test_only_one_of_several_processes_logs() -> None:
    watch = HealthWatch(lambda: full("9", "i0"), YOUNG, speaks=lambda: False)
    with capture_logs() as lines:
        watch.refresh()
    assert lines == []
    assert watch.verdict.state == "degraded"


def test_watcher_polls_by_itself_and_survives_a_failed_check() -> None:
    looks = iter([ValueError("a defect"), WELL])
    is_done = threading.Event()

    def collect() -> HealthFacts:
        found = next(looks)
        if isinstance(found, Exception):
            raise found
        is_done.set()
        return found

    watch = HealthWatch(collect, YOUNG, period_seconds=0.01)
    assert watch.verdict.state == "starting"
    watch.start()
    assert is_done.wait(HANG_SECONDS)
    watch.close()


@pytest.mark.parametrize(("lateness_seconds", "checked_polls"), [(1, [1, 2, 3, 4, 5]), (60, [1, 3, 5])])
def test_a_check_is_skipped_after_a_suspension_but_never_twice_in_a_row(
    lateness_seconds: int, checked_polls: list[int]
) -> None:
    now_seconds, checked = 0.0, []

    def collect() -> HealthFacts:
        checked.append(poll)
        return WELL

    watch = HealthWatch(collect, YOUNG, unix_seconds=lambda: now_seconds)
    for poll in range(1, 6):  # noqa: B007
        now_seconds += watch._poll() + lateness_seconds

    assert checked == checked_polls
