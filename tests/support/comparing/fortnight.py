"""Two weeks of hourly in-memory profiles. The services' CPU use is known, so a report can be checked."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.insights.reports.report import Report, Reporter
from ingest.insights.service_stats.usage import Period
from ingest.profiles.labels.labels import row_labels
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_WEEK
from tests.support.profiles.pprof_model import Profile, Sample
from tests.support.site.fakes import MemoryQuerier, Row

#: A Monday, 00:00 UTC.
END_MS = 1_704_672_000_000
WEEK = Period.of(END_MS - MS_PER_WEEK, END_MS)
BOTH, LAST = range(-168, 168), range(168)
#: Cores by function, each called from ``serve``.
USUAL = {"parse": 1.0, "render": 1.0}
SLOWER = {**USUAL, "load_tax_rate": 2.0}
_HOUR_NS = MS_PER_HOUR * 1_000_000


@dataclass
class Fortnight:
    """Builds two weeks of profiles. Hour 0 is the start of the second week, and the first week's hours are negative."""

    rows: list[Row] = field(default_factory=list)
    end_ms: int = END_MS
    tenant: str = "anonymous"

    def run(self, service: str, hours: range, cores: Mapping[str, float] = USUAL, **labels: str) -> Fortnight:
        """Add a service that uses ``cores`` in each of ``hours``. Each function is on line 78 of its own file."""
        values = {name: round(one * _HOUR_NS) for name, one in cores.items()}
        stacks = {("serve", name): value for name, value in values.items()}
        frames = {name: (("serve", "app.py", 3), (name, f"{name}.py", 78)) for name in values}
        raw = Profile([Sample(frames[name], (value,)) for name, value in values.items()]).encode()
        named = tuple(sorted({"__name__": "process_cpu", "service_name": service, **labels}.items()))
        series = row_labels(named, "cpu", "nanoseconds", "cpu", "nanoseconds")
        start_ms = self.end_ms - MS_PER_WEEK + MS_PER_HOUR // 2
        self.rows += [Row(self.tenant, series, start_ms + hour * MS_PER_HOUR, stacks, raw) for hour in hours]
        return self

    def release(self, service: str, hour: int, cores: Mapping[str, float] = SLOWER, **labels: str) -> Fortnight:
        """Add a service that is upgraded from version 1.4 to 1.5 at ``hour``."""
        self.run(service, range(-168, hour), version="1.4", **labels)
        return self.run(service, range(hour, 168), cores, version="1.5", **labels)

    def report(self, service: str = "", querier: MemoryQuerier | None = None, has_time: bool = True) -> Report:
        """Return the report of the last week."""
        source = querier or MemoryQuerier(self.rows, self.end_ms)
        week = Period.of(self.end_ms - MS_PER_WEEK, self.end_ms)
        return Reporter(source, FunctionComparer(source), self.tenant, "version", (), lambda: has_time).report(
            service, week
        )
