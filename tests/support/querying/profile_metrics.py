"""Evaluates PromQL over a fake history of profiles."""

from __future__ import annotations

from collections.abc import Sequence

from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.metrics import ProcessStateMetrics
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.limits import Limits
from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.parser import parse
from ingest.querier.history import FunctionHistory, HistoryLine, HistoryPoint, HistoryQuery, Span
from ingest.querier.profile_metrics import ProfileMetrics
from phlareweb.common.time_units import MS_PER_HOUR
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources

MINUTE_MS = 60_000

END_MS = NOW_MS // MS_PER_HOUR * MS_PER_HOUR
NOW = Range(END_MS, END_MS)


class Hours:
    """A history in which each function took half a core in the last hour, and all took two."""

    labels = frozenset({"service_name", "version"})

    def __init__(self, *missing: Span) -> None:
        self.missing = missing

    def of(self, query: HistoryQuery) -> FunctionHistory:
        assert {matcher.name for matcher in query.matchers} <= self.labels
        half = MS_PER_HOUR * 10**6 // 2
        point = HistoryPoint(END_MS - MS_PER_HOUR, half, 2 * half, 4 * half, 9)
        line = HistoryLine((("service_name", "shop"), ("version", "1.5")), [point])
        return FunctionHistory((line,), Span(query.start_ms, query.end_ms), self.missing)


def evaluate_query(
    sources: MemorySources, query: str, when: Range = NOW, missing: Sequence[Span] = ()
) -> dict[tuple, list[float]]:
    limits = Limits(max_query_lookback_ns=0, max_query_length_ns=0)
    querier = sources.querier(limits)
    process_state = ProcessStateMetrics(ProcessStateReader(querier), DurationHistory())
    found = Evaluator(ProfileMetrics(querier, Hours(*missing), (TENANT,), process_state), when).evaluate(parse(query))
    return dict(zip(found.labels, found.values.tolist(), strict=True))
