"""Tracks outages of services. A single failed check does not count as an outage."""

from collections.abc import Callable

from ingest.operations.facts import Service
from ingest.operations.health import Health, HealthChecks

#: Interval between checks while all services are up.
PERIOD_SECONDS = 10.0


class Outages:
    """Checks services periodically and tracks their outages. Not thread-safe.

    While a service is failing, the checks run on every call instead of periodically.
    """

    def __init__(
        self, checks: HealthChecks, clock_seconds: Callable[[], float], clock_ms: Callable[[], int], misses: int = 2
    ) -> None:
        """Create the tracker. A check that fails ``misses`` times in a row counts as an outage.

        The name of each check in ``checks`` must be a :class:`Service` value.
        """
        self._checks = checks
        self._clock_seconds = clock_seconds
        self._clock_ms = clock_ms
        self._misses = misses
        self._missed: dict[Service, list[int]] = {}  #: times of consecutive failures
        self._next_poll = clock_seconds()

    def away(self) -> dict[Service, int]:
        """Return the unavailable services with the start of each outage (Unix ms). May block until the
        checks time out.
        """
        if self._missed or self._clock_seconds() >= self._next_poll:
            now_ms = self._clock_ms()
            down = [
                Service(component.name) for component in self._checks.components() if component.health is Health.DOWN
            ]
            self._missed = {service: [*self._missed.get(service, ()), now_ms][: self._misses] for service in down}
            self._next_poll = self._clock_seconds() + PERIOD_SECONDS
        return {service: missed[0] for service, missed in self._missed.items() if len(missed) >= self._misses}
