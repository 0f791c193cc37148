"""Profiles of several services, for the tests of the overview."""

from __future__ import annotations

from ingest.insights.service_stats.overview import Overview, ServiceUsage, overview
from ingest.insights.service_stats.reader import ServiceReader
from ingest.profiles.stacks.columns import SampleType
from ingest.querier.types import Selection
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import CPU, Group, samples

HOUR_NS = HOUR_MS * 10**6
HEAP = (SampleType("inuse_space", "bytes"),)
START_MS = NOW_MS - HOUR_MS


class Fleet:
    """Profiles of services in the last hour and in the one before."""

    def __init__(self) -> None:
        self.sources = MemorySources()
        self.pushed = 0

    def ran(self, service: str, cores: float, hours_ago: int = 0, last_minutes: int = 60, **labels: str) -> None:
        """Push a profile every six minutes in the last ``last_minutes`` of an hour, each using ``cores`` cores."""
        for minutes in range(3, last_minutes, 6):
            self.push(
                samples(main=(1, round(cores * HOUR_NS / 10))),
                hours_ago,
                minutes,
                "process_cpu",
                service_name=service,
                **labels,
            )

    def held(self, service: str, size: int, hours_ago: int = 0, minutes: float = 5, **labels: str) -> None:
        self.push(samples(main=(size,)), hours_ago, minutes, "memory", HEAP, service_name=service, **labels)

    def push(self, stacks, hours_ago, minutes, name, sample_types=CPU, **labels) -> None:
        self.pushed += 1
        time_ns = NOW_MS * 10**6 - round(HOUR_NS // 60 * (minutes + 60 * hours_ago))
        labels_of_it = tuple(sorted({"__name__": name, **labels}.items()))
        self.sources.add("a", Group(stacks, self.pushed, time_ns, labels_of_it, sample_types))

    def services(self, start_ms: int = START_MS) -> dict[str, ServiceUsage]:
        return {one.name: one for one in self.overview(start_ms).services}

    def overview(self, start_ms: int = START_MS) -> Overview:
        reader = ServiceReader(self.sources.querier(), "version")
        return overview(reader, Selection((TENANT,), (), None, start_ms, NOW_MS - 1)).value


def rolled_back(minutes_ago: int) -> Fleet:
    """Return a fleet in which 1.5 ran for 20 minutes, between two runs of 1.4."""
    fleet = Fleet()
    for minutes in range(100):
        version = "1.5" if minutes_ago < minutes <= minutes_ago + 20 else "1.4"
        fleet.push(samples(main=(1, 10**9)), 0, minutes, "process_cpu", service_name="shop", version=version)
    return fleet
