"""A tenant whose profiles are in a real head, for tests that run all checks through a real querier."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import count

from ingest.insights.findings.findings import Finding
from ingest.insights.findings.state import FindingsState
from ingest.profiles.stacks.columns import SampleType
from ingest.querier.history import FunctionHistory, HistoryLine, HistoryPoint, HistoryQuery, Span
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from ingest.storage.head.head import Head
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.findings.checks import analyse, sources_of
from tests.support.profiles.stack_model import Location, plain
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import Group, Sample, push

MINUTE_MS = 60_000
CPU = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
HEAP = ProfileType("memory", "inuse_space", "bytes", "space", "bytes")
_NUMBERS = count()

#: Function names separated by semicolons, or locations; both from the root down.
Stack = str | tuple[Location, ...]


@dataclass
class Tenant:
    """Collects profiles. The current time is ``NOW_MS``."""

    sources: MemorySources = field(default_factory=MemorySources)
    _pending: list[tuple[ProfileType, Group]] = field(default_factory=list)

    def add(
        self, one: ProfileType, minutes_ago: float, stacks: Mapping[Stack, float], seconds: float = 60, **labels: str
    ) -> None:
        """Add a profile that began ``minutes_ago`` and lasted ``seconds``. The service is ``shop`` by default."""
        samples = tuple(
            Sample(plain(*stack.split(";")) if isinstance(stack, str) else stack, (round(value),))
            for stack, value in stacks.items()
        )
        named = tuple(sorted({"__name__": one.name, "service_name": "shop", **labels}.items()))
        time_ns, types = (
            round(NOW_MS - minutes_ago * MINUTE_MS) * 10**6,
            (SampleType(one.sample_type, one.sample_unit),),
        )
        self._pending.append((one, Group(samples, next(_NUMBERS), time_ns, named, types, round(seconds * 1e9))))

    def querier(self, now_ms: int = NOW_MS) -> Querier:
        """Return a querier for the profiles added so far."""
        if self._pending:
            record = push(*(group for _, group in self._pending), tenant=TENANT)
            groups = tuple(
                replace(group, period_type=SampleType(one.period_type, one.period_unit))
                for (one, _), group in zip(self._pending, record.groups, strict=True)
            )
            self.sources.heads.setdefault("a", Head("head-a", TENANT, "a", 0)).append(replace(record, groups=groups))
            self._pending.clear()
        return self.sources.querier(now_ms=now_ms)

    def findings(self, minutes_ago: int = 0) -> list[Finding]:
        """Return the findings of a check that runs ``minutes_ago`` and has no previous state."""
        querier = self.querier()
        state = analyse(sources_of(querier, HourlySums(querier)), FindingsState(), NOW_MS - minutes_ago * MINUTE_MS)
        assert not state.failed
        return state.findings


@dataclass(frozen=True)
class HourlySums:
    """Computes from the profiles what :class:`History` reads from roll-ups."""

    querier: Querier

    def of(self, query: HistoryQuery) -> FunctionHistory:
        selection = Selection(
            query.tenants, query.matchers, query.profile_type, query.start_ms + HOUR_MS - 1, query.end_ms
        )
        lines = [
            HistoryLine(
                line.labels,
                tuple(
                    HistoryPoint(end_ms + 1 - HOUR_MS, 0, 0, round(value), 1)
                    for end_ms, value in zip(line.timestamps_ms, line.values, strict=True)
                ),
            )
            for line in self.querier.select_series(selection, HOUR_MS, query.group_by, None, average=False).value
        ]
        extent = self.querier.extent(TENANT).value
        first_ms = query.end_ms + 1 if extent is None else min(extent.oldest_ms, query.end_ms + 1)
        unknown = Span(query.start_ms, max(query.start_ms, first_ms // HOUR_MS * HOUR_MS))
        return FunctionHistory(tuple(lines), Span(query.start_ms, query.end_ms + 1), (unknown,))
