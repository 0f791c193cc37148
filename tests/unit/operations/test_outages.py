"""A service is unavailable after two failed checks. A healthy service is checked rarely."""

from dataclasses import dataclass, field

from ingest.operations.facts import Service
from ingest.operations.health import ComponentCheck, HealthChecks
from ingest.operations.outages import PERIOD_SECONDS, Outages


@dataclass
class Scene:
    """A clock, and a database that can be made unavailable."""

    now_seconds: float = 100.0
    is_down: bool = False
    calls: int = 0
    outages: Outages = field(init=False)

    def __post_init__(self) -> None:
        checks = HealthChecks([ComponentCheck(Service.DATABASE.value, "service", self.ask)], lambda: self.now_seconds)
        self.outages = Outages(checks, lambda: self.now_seconds, lambda: round(self.now_seconds * 1000))

    def ask(self) -> str:
        self.calls += 1
        if self.is_down:
            raise ConnectionError
        return ""

    def away(self, after_seconds: float) -> dict[Service, int]:
        self.now_seconds += after_seconds
        return self.outages.away()


def test_second_failed_check_starts_an_outage_dated_from_the_first() -> None:
    scene = Scene(is_down=True)
    assert scene.away(0) == {}
    assert scene.away(2) == {Service.DATABASE: 100_000}
    assert scene.away(2) == {Service.DATABASE: 100_000}
    scene.is_down = False
    assert scene.away(2) == {}


def test_single_failed_check_is_not_an_outage() -> None:
    scene = Scene(is_down=True)
    scene.away(0)
    scene.is_down = False
    assert scene.away(2) == {}
    scene.is_down = True
    assert scene.away(PERIOD_SECONDS) == {}


def test_healthy_service_is_checked_rarely() -> None:
    scene = Scene()
    for _ in range(5):
        scene.away(PERIOD_SECONDS / 5)
    assert scene.calls == 1
    scene.away(PERIOD_SECONDS / 5)
    assert scene.calls == 2
