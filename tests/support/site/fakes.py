"""Simple in-memory fakes of the distributor and the querier, the two ports that the endpoints call."""

from __future__ import annotations

import gzip
import uuid
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

import numpy as np
from google.protobuf.message import DecodeError

from ingest.adapters.alerting.receiver_records import NotificationSubject, ReceiverInfo, ReceiverKind, ReceiverState
from ingest.adapters.alerting.webhook import DeliveryResult
from ingest.adapters.tenants.tenant_records import SettingsRevision, TenantRecords
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.distributor.series import ServiceUsage
from ingest.distributor.types import ItemResult, Outcome, PushResult, RawSeries
from ingest.inbox.documents import decode_document, encode_document
from ingest.inbox.types import Cause, HourCount, LatestPush
from ingest.inbox.types import Row as InboxRow
from ingest.metrics.sent_samples import SentSamples
from ingest.profiles.comparison_side import Side
from ingest.profiles.flamegraph.diff import FlameGraphDiff, build_diff
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.flamegraph.tree_encoding import encode_tree
from ingest.profiles.labels.labels import prepare_series_labels, row_labels
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.sample_filter import ExemplarKind
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.profiles.stacks.truncation import truncate_nodes
from ingest.querier.ports import in_turn
from ingest.querier.totals import Totals
from ingest.querier.types import (
    DataStats,
    Extent,
    Heatmap,
    HeatmapSeries,
    HeatmapSlot,
    ProfileExemplar,
    QueryCost,
    QueryRejectedError,
    QueryResult,
    Selection,
    SourceReport,
    TimeSeries,
    UnavailableError,
)
from ingest.query_executor.progress import Progress
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.proto import profile_pb2
from tests.support.comparing.sides import side
from tests.support.profiles.stack_model import Location, Stack, build_profile, plain

Stacks = dict[tuple[str, ...], int]


@dataclass(frozen=True)
class Row:
    """One stored profile, one sample type."""

    tenant: str
    labels: Labels
    time_ms: int
    stacks: Stacks
    raw: bytes


@dataclass
class SampleSink:
    """Parses metric pushes and discards the samples."""

    tenants: list[str] = field(default_factory=list)  #: the tenant of each push

    def push(
        self, tenant: str, message: bytes, push_id: str, read: Callable[[bytes], SentSamples | Rejection]
    ) -> PushResult:
        self.tenants.append(tenant)
        request = read(message)
        return PushResult(push_id, request_rejection=request if isinstance(request, Rejection) else None)


@dataclass
class MemoryDistributor:
    """Stores every profile that parses. If ``script`` is set, pushes return its outcomes, to simulate failures."""

    now_ms: int
    rows: list[Row] = field(default_factory=list)
    script: list[ItemResult] = field(default_factory=list)
    retry_after_seconds: int | None = None
    pushes: list[tuple[str, tuple[RawSeries, ...]]] = field(default_factory=list)
    samples: SampleSink = field(default_factory=SampleSink)

    def push(self, tenant: str, series: Sequence[RawSeries], push_id: str, waited_ns: int = 0) -> PushResult:
        self.pushes.append((tenant, tuple(series)))
        if not any(one.profiles for one in series):
            return PushResult(push_id, request_rejection=Rejection(Reason.NO_PROFILES, "no profiles received"))
        if self.script:
            return PushResult(push_id, tuple(self.script), retry_after_seconds=self.retry_after_seconds)
        items = [
            self._store(tenant, one, index, number, raw)
            for index, one in enumerate(series)
            for number, raw in enumerate(one.profiles)
        ]
        return PushResult(push_id, tuple(items))

    def _store(self, tenant: str, series: RawSeries, index: int, number: int, raw: bytes) -> ItemResult:
        labels = prepare_series_labels(series.labels, DEFAULT_LIMITS)
        if isinstance(labels, Rejection):
            return ItemResult(index, number, Outcome.REJECTED, labels.reason, labels.message)
        try:
            plain = gzip.decompress(raw) if raw.startswith(b"\x1f\x8b") else raw
            profile = profile_pb2.Profile.FromString(plain)
            types = list(_sample_types(profile))
            stacks = [_stacks(profile, column) for column in range(len(types))]
        except (DecodeError, OSError, EOFError, LookupError):
            types, stacks = [], []
        if not types:
            return ItemResult(index, number, Outcome.REJECTED, Reason.MALFORMED_PROFILE, "not a profile")
        time_ms = profile.time_nanos // 1_000_000 or self.now_ms
        period = profile.period_type
        names = (profile.string_table[period.type], profile.string_table[period.unit])
        if not any(any(column.values()) for column in stacks):
            return ItemResult(index, number, Outcome.EMPTY)
        for (name, unit), column in zip(types, stacks, strict=True):
            self.rows.append(Row(tenant, row_labels(labels, name, unit, *names), time_ms, column, plain))
        ids = (str(uuid.uuid5(uuid.NAMESPACE_OID, plain.hex())),)
        return ItemResult(
            index, number, Outcome.STORED, profile_ids=ids, samples=len(profile.sample), series_count=len(types)
        )


@dataclass
class FixedInbox:
    """An inbox with rows that the test adds."""

    kept: list[InboxRow] = field(default_factory=list)
    queries: list[str] = field(default_factory=list)
    is_down: bool = False

    def add(self, cause: Cause, item: ItemResult) -> None:
        document = decode_document(encode_document(cause, LatestPush(5_000, 99, item)))
        assert document is not None
        self.kept.insert(0, InboxRow(len(self.kept) + 1, 3, 4_000, document))

    def tenants(self, since_ms: int) -> dict[str, int]:
        """Return no tenants: the rows belong to whichever tenant is queried."""
        return {}

    def counted_since_ms(self, tenant: str) -> int | None:
        return None

    def hours(self, tenant: str, now_ms: int) -> list[HourCount]:
        """Return a count for each row, all in the hour that contains ``now_ms``."""
        hour_ms = now_ms - now_ms % 3_600_000
        return [
            HourCount(hour_ms, row.document["verdict"], row.document["reason"], row.count, 0)
            for row in self.rows(tenant)
        ]

    def remove(self, tenant: str, is_removed: Callable[[InboxRow], bool]) -> None:
        self.kept = [row for row in self.kept if not is_removed(row)]

    def rows(self, tenant: str) -> list[InboxRow]:
        self.queries.append(tenant)
        if self.is_down:
            raise UnavailableError("Redis cannot be reached: gone")
        return self.kept


class NoTenants:
    """A database in which no tenant has settings of its own."""

    def revision(self) -> SettingsRevision:
        return SettingsRevision(0, 0, 0)

    def load(self) -> TenantRecords:
        return TenantRecords({}, {})

    def record_default_size(self, size: int, changed_by: str) -> None: ...


def default_settings() -> TenantSettings:
    """Return already loaded settings that give every tenant the defaults."""
    settings = TenantSettings(DEFAULT_LIMITS, NoTenants(), notes_default=False)
    settings.refresh()
    return settings


class UnusedLimits:
    """Reports no usage against any limit: a full token bucket and no active series."""

    def level_bytes(self, tenant: str, rate: int, burst: int) -> int:
        return burst

    def active_series(self, tenant: str, most: int) -> int:
        return 0

    def largest_services(self, tenant: str, limit: int) -> list[ServiceUsage]:
        return []


@dataclass
class MemoryReceivers:
    """A webhook ``x`` that rejects alerts and accepts test notifications. Records the tenant and the user of each."""

    tests: list[tuple[str, str]] = field(default_factory=list)
    rejections: dict[NotificationSubject, str] = field(default_factory=dict)

    def announce(self, receivers: Sequence[ReceiverInfo]) -> None:
        """Ignore the workers' announcements: the webhook is always listed."""

    def list_receivers(self) -> list[tuple[ReceiverInfo, ReceiverState]]:
        record = ReceiverState(
            failing_ms=1_800_000_000_000,
            failures=3,
            problem="It failed (HTTP 500).",
            advice="Look.",
            refused=self.rejections,
        )
        return [(ReceiverInfo("x", ReceiverKind.WEBHOOK, "http://chat.example", "0"), record)]

    def states(self, receivers: Sequence[ReceiverInfo]) -> list[tuple[ReceiverInfo, ReceiverState]]:
        return [(one, ReceiverState()) for one in receivers]

    def test(self, receiver: ReceiverInfo, tenant: str, by: str) -> DeliveryResult:
        self.tests.append((tenant, by))
        return DeliveryResult(200, "ok")


class NoProgress:
    """A progress tracker that reports no progress for any query."""

    def count(self, query: uuid.UUID) -> Progress:
        return Progress(lambda read, blocks: None, 0, lambda: 0)

    def of(self, query: uuid.UUID) -> tuple[int, int]:
        return 0, 0


class MemoryCancelledQueries:
    """An in-memory set of the queries that pages have cancelled."""

    def __init__(self) -> None:
        self.queries: set[uuid.UUID] = set()

    def add(self, query: uuid.UUID) -> None:
        self.queries.add(query)

    def watch(self, query: uuid.UUID) -> Callable[[], bool]:
        return lambda: query not in self.queries


@dataclass
class MemoryQuerier:
    """Serves queries by scanning all rows of a distributor."""

    rows: list[Row]
    now_ms: int
    sources: SourceReport = field(default_factory=lambda: SourceReport(("ingester-1",)))
    error: Exception | None = None
    queries: list[tuple[object, ...]] = field(default_factory=list)
    both = staticmethod(in_turn)

    def with_any_length(self) -> MemoryQuerier:
        return self

    def costs(self, selection: Selection, choice: object) -> QueryResult[tuple[()]]:
        """Return no costs: tests of costs use the real querier."""
        return QueryResult((), self.sources, 0)

    def periods(self, selection: Selection, group_by: object) -> QueryResult[dict[object, tuple[int, int]]]:
        """Return no periods, because the rows have no durations."""
        return QueryResult({}, self.sources, 0)

    def profile_types(
        self, tenants: tuple[str, ...], start_ms: int, end_ms: int
    ) -> QueryResult[tuple[ProfileType, ...]]:
        selection = Selection(tenants, (), None, start_ms, end_ms)
        types = {dict(row.labels)["__profile_type__"] for row in self._rows("profile_types", selection)}
        parsed = [parse_profile_type(one) for one in sorted(types)]
        return self._result(tuple(one for one in parsed if isinstance(one, ProfileType)))

    def extent(self, tenant: str) -> QueryResult[Extent | None]:
        times = [row.time_ms for row in self._rows("extent", Selection((tenant,), (), None, 1, 2**62))]
        return self._result(Extent(min(times), max(times)) if times else None)

    def cost(self, sel: Selection) -> QueryResult[QueryCost]:
        rows = list(self._rows("cost", sel))
        return self._result(
            QueryCost(DataStats(1, 1, 2, len(rows), 4, 5), DataStats(size_bytes=6), 2, has_replicas=True)
        )

    def count(self, sel: Selection) -> QueryResult[int]:
        return self._result(len(list(self._rows("count", sel))))

    def bounds(self, sel: Selection) -> tuple[int, int]:
        return sel.start_ms, sel.end_ms

    def reads_all_of(self, sel: Selection) -> bool:
        return True

    def label_names(self, sel: Selection) -> QueryResult[tuple[str, ...]]:
        return self._result(tuple(sorted({name for row in self._rows("label_names", sel) for name, _ in row.labels})))

    def label_values(self, sel: Selection, name: str, limit: int = 0) -> QueryResult[tuple[str, ...]]:
        values = {value for row in self._rows("label_values", sel, name) for key, value in row.labels if key == name}
        return self._result(tuple(sorted(values)[: limit or None]))

    def series(self, sel: Selection, label_names: tuple[str, ...], limit: int = 0) -> QueryResult[tuple[Labels, ...]]:
        rows = self._rows("series", sel, label_names)
        projected = {
            tuple((name, value) for name, value in row.labels if not label_names or name in label_names) for row in rows
        }
        return self._result(tuple(sorted(projected)[: limit or None]))

    def cardinalities(self, sel: Selection, min_values: int) -> QueryResult[tuple]:
        """Return no labels, because the rows have no sample labels."""
        return self._result(())

    def over(self, catalogue: object, deletions: object) -> MemoryQuerier:
        return self

    def samples(
        self, sel: Selection, op: str, label_names: Sequence[str] = (), page: object = None
    ) -> QueryResult[tuple]:
        return self._result(())

    def merge_tree(self, sel: Selection, max_nodes: int) -> QueryResult[bytes]:
        rows = list(self._rows("merge_tree", sel, max_nodes))
        return self._result(encode_tree(_merged(rows), max_nodes), len(rows))

    def merge_stacktraces(self, sel: Selection, max_nodes: int) -> QueryResult[FlameGraph]:
        rows = list(self._rows("merge_stacktraces", sel, max_nodes))
        return self._result(naive_flamegraph(rows), len(rows))

    def diff(self, left: Selection, right: Selection, max_nodes: int) -> QueryResult[FlameGraphDiff]:
        sides = [list(self._rows("diff", sel, max_nodes)) for sel in (left, right)]
        profiles = [_merged(rows) for rows in sides]
        return self._result(build_diff(profiles[0], profiles[1], max_nodes), sum(map(len, sides)))

    def comparison_side(self, sel: Selection) -> QueryResult[Side]:
        """Treat each profile as one step of a single instance."""
        rows = sorted(self._rows("comparison_side", sel), key=lambda row: row.time_ms)
        steps = [{";".join(stack): value for stack, value in row.stacks.items()} for row in rows]
        return self._result(side(steps), len(rows))

    def merge_by_name(self, sel: Selection, max_nodes: int | None) -> QueryResult[StackProfile]:
        rows = list(self._rows("merge_by_name", sel, max_nodes))
        return self._result(truncate_nodes(_merged(rows), max_nodes or 0), len(rows))

    def merge_by_location(self, sel: Selection) -> QueryResult[StackProfile]:
        rows = list(self._rows("merge_by_location", sel))
        return self._result(build_profile([stack for row in rows for stack in _located(row.raw)]), len(rows))

    def merge_profile(self, sel: Selection, max_nodes: int | None) -> QueryResult[bytes]:
        rows = list(self._rows("merge_profile", sel, max_nodes))
        return self._result(rows[0].raw if rows else b"", len(rows))

    def select_series(
        self,
        sel: Selection,
        step_ms: int,
        group_by: tuple[str, ...],
        limit: int | None,
        average: bool,
        exemplars: ExemplarKind = ExemplarKind.NONE,
    ) -> QueryResult[tuple[TimeSeries, ...]]:
        lines: dict[Labels, dict[int, float]] = {}
        count = 0
        for row in self._rows("select_series", sel, step_ms, group_by, limit, average, before_ms=step_ms - 1):
            count += 1
            labels = tuple((name, value) for name, value in row.labels if name in group_by)
            timestamp = sel.start_ms + -(-(row.time_ms - sel.start_ms) // step_ms) * step_ms
            points = lines.setdefault(labels, {})
            points[timestamp] = points.get(timestamp, 0.0) + sum(row.stacks.values())
        made = [TimeSeries(labels, sorted(p), [p[t] for t in sorted(p)]) for labels, p in sorted(lines.items())]
        return self._result(tuple(made[:limit]), count)

    def totals(
        self, sel: Selection, step_ms: int, group_by: Sequence[str], by_leaf: bool = False
    ) -> QueryResult[Totals]:
        rows, zero = list(self._rows("totals", sel)), np.zeros(1, np.int64)
        cells = (
            Totals(
                [tuple(pair for pair in row.labels if pair[0] in group_by)],
                [stack[-1] if by_leaf else ""],
                *(zero, zero + (row.time_ms - sel.start_ms) // step_ms, zero, zero + value),
            )
            for row in rows
            for stack, value in row.stacks.items()
        )
        return self._result(Totals.together(cells), len(rows))

    def heatmap(
        self,
        sel: Selection,
        step_ms: int,
        group_by: tuple[str, ...],
        limit: int | None,
        counted: ExemplarKind,
        exemplars: bool,
    ) -> QueryResult[Heatmap]:
        rows = list(self._rows("heatmap", sel, step_ms, group_by, limit, counted, exemplars))
        slots = [HeatmapSlot(row.time_ms, [1, *[0] * 19], [_exemplar(row)] if exemplars else []) for row in rows]
        return self._result(Heatmap([0] * 20, (HeatmapSeries((), slots),)), len(rows))

    def _rows(self, operation: str, sel: Selection, *more: object, before_ms: int = 0) -> Iterator[Row]:
        self.queries.append((operation, sel, *more))
        if self.error is not None:
            raise self.error
        if operation not in ("profile_types", "label_names", "label_values", "series", "cost") and not (
            sel.start_ms and sel.end_ms
        ):
            raise QueryRejectedError(Rejection(Reason.MISSING_TIME_RANGE, "start and end are needed"))
        if sel.start_ms > sel.end_ms:
            raise QueryRejectedError(Rejection(Reason.INVALID_TIME_RANGE, "start is after end"))
        for row in self.rows:
            labels = dict(row.labels)
            if (
                row.tenant in sel.tenants
                and (not sel.end_ms or sel.start_ms - before_ms <= row.time_ms <= sel.end_ms)
                and (sel.profile_type is None or labels["__profile_type__"] == sel.profile_type.id)
                and all(one.matches(labels.get(one.name, "")) for one in sel.matchers)
            ):
                yield row

    def _result(self, value: object, profiles: int = 0) -> QueryResult:
        return QueryResult(value, self.sources, profiles)


def _exemplar(row: Row) -> ProfileExemplar:
    labels = tuple(pair for pair in row.labels if pair[0] == "service_name")
    return ProfileExemplar(row.time_ms, (7).to_bytes(16, "big"), 42, bytes(16), sum(row.stacks.values()), labels)


def _merged(rows: Sequence[Row]) -> StackProfile:
    return build_profile([(plain(*stack), value) for row in rows for stack, value in row.stacks.items()])


def naive_flamegraph(rows: Sequence[Row]) -> FlameGraph:
    """Build the graph breadth first from nested dictionaries.

    A node's self value lies to the left of its children, and siblings are sorted by name.
    """
    tree: dict = {}
    total = 0
    for row in rows:
        for stack, value in row.stacks.items():
            total += value
            children = tree
            for depth, name in enumerate(stack):
                node = children.setdefault(name, {"total": 0, "self": 0, "children": {}})
                node["total"] += value
                node["self"] += value if depth == len(stack) - 1 else 0
                children = node["children"]
    names = ["total"]
    levels = [[0, total, 0, 0]]
    current = [(0, 0, tree)]
    max_self = 0
    while any(children for _, _, children in current):
        level: list[int] = []
        following = []
        end = 0
        for x, own, children in current:
            left = x + own
            for name, node in sorted(children.items()):
                if name not in names:
                    names.append(name)
                level += [left - end, node["total"], node["self"], names.index(name)]
                following.append((left, node["self"], node["children"]))
                left = end = left + node["total"]
                max_self = max(max_self, node["self"])
        levels.append(level)
        current = following
    return FlameGraph(names, [np.array(level, np.int64) for level in levels], total, max_self)


def _sample_types(profile: profile_pb2.Profile) -> Iterator[tuple[str, str]]:
    for one in profile.sample_type:
        yield profile.string_table[one.type], profile.string_table[one.unit]


def _stacks(profile: profile_pb2.Profile, column: int) -> Stacks:
    functions = {one.id: profile.string_table[one.name] for one in profile.function}
    locations = {one.id: [functions[line.function_id] for line in one.line] for one in profile.location}
    stacks: Stacks = {}
    for sample in profile.sample:
        frames = tuple(name for one in reversed(sample.location_id) for name in reversed(locations[one]))
        stacks[frames] = stacks.get(frames, 0) + sample.value[column]
    return stacks


def _located(raw: bytes) -> Iterator[Stack]:
    """Return the stacks of a profile with one sample type, each frame with its file and line."""
    profile = profile_pb2.Profile.FromString(raw)
    text = profile.string_table
    functions = {one.id: (text[one.name], text[one.filename]) for one in profile.function}
    locations = {
        one.id: Location(tuple((*functions[line.function_id], line.line) for line in one.line))
        for one in profile.location
    }
    for sample in profile.sample:
        yield tuple(locations[one] for one in reversed(sample.location_id)), sample.value[0]
