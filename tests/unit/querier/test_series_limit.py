"""A sample label with many values: queries add it up, truncate it or reject it, and never list it first."""

from collections import Counter
from dataclasses import dataclass, field, replace

import pytest

from ingest.alerting.rules.shared_reads import SharedReads
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import prepare_message
from ingest.profiles.reasons import Reason
from ingest.profiles.record.record import decode_packed
from ingest.profiles.retention_rules import periods_of
from ingest.profiles.sample_filter import ExemplarKind
from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.parser import parse
from ingest.querier.fanout import QueryFanout
from ingest.querier.ports import BlockTotals, ReadSet
from ingest.querier.profile_metrics import METRICS, ProfileMetrics
from ingest.querier.samples import AllMetrics, StoredSamples
from ingest.querier.service import Querier
from ingest.querier.types import QueryRejectedError, Selection
from ingest.query_executor import listings
from ingest.query_executor.blocks import execute_on_blocks
from ingest.query_executor.executor import execute_read, execute_read_ahead
from ingest.query_executor.messages import (
    LabelCardinality,
    PartSelection,
    ReadOp,
    ReadRequest,
    decode_reply,
    encode_reply,
    u64_bytes,
)
from ingest.query_executor.series_limit import SeriesCounter, TooManySeriesError
from ingest.scheduling.cancellation import reading_while
from ingest.scheduling.errors import QueryCancelledError
from ingest.storage.block import writer
from ingest.storage.block.reader import Block
from ingest.storage.head.head import Head
from ingest.storage.merge.bounds import BOUNDS
from ingest.storage.merge.compact import compact
from ingest.storage.parts.labelled_series import LabelledSeries
from phlareweb.common.profiles.call_types import CPU_TIME
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_DAY, NS_PER_HOUR
from tests.support.profiles.pprof_model import ANY_TIME
from tests.support.profiles.unique_labels import ROUTES, SAMPLE_NS, unique_profile
from tests.support.storage.merging import ulids

TENANT = "team-a"
START_NS = 20_000 * NS_PER_DAY
START_MS = START_NS // 10**6
PARTS, PROFILES, VALUES = 4, 3, 100  # profiles per part, values per profile
ALL_VALUES = PARTS * PROFILES * VALUES
EVERYTHING = Selection((TENANT,), (), CPU_TIME, START_MS, START_MS + MS_PER_HOUR)
new_ulid = ulids()


def head_of(serials, seconds_apart=45):
    head = Head(new_ulid(), TENANT, "a", 0)
    for serial in serials:
        labels = (("__name__", "process_cpu"), ("pod", str(serial % 2)), ("service_name", "shop"))
        profile = unique_profile(serial, START_NS + (1 + serial * seconds_apart) * 10**9, VALUES)
        prepared = prepare_message(profile, TENANT, labels, ANY_TIME, 0, as_label_sets=True)
        head.append(decode_packed(prepared.record(TENANT, 0, prepared.groups)))
    return head.snapshot()


def block_of(head, folder):
    writer.write_block(head.content(), writer.BlockIdentity(head.part_id, TENANT, head.owner, 0), folder)
    return Block.open(folder / head.part_id)


@dataclass
class Ingesters:
    """One ingester per list of parts, and an empty bucket."""

    parts: dict = field(default_factory=dict)

    def read_set(self, tenant):
        return ReadSet(tuple(self.parts), (), {}, len(self.parts))

    def blocks(self, *_):
        return []

    superseded = blocks

    def totals(self, *_):
        return BlockTotals()

    def ask(self, requests, *_):
        return {
            source: decode_reply(encode_reply(execute_read_ahead(request, self.parts[source])))
            for source, request in requests.items()
        }

    def querier(self, max_series):
        fanout = QueryFanout(self, self, self, 1.0, 1000)
        return Querier(fanout, lambda _: Limits(max_query_series=max_series), lambda: START_MS + 9 * MS_PER_HOUR)

    def metrics(self, max_series):
        querier = self.querier(max_series)
        return AllMetrics(ProfileMetrics(querier, None, (TENANT,), None), StoredSamples(lambda: querier, ()))


@pytest.fixture(scope="module")
def heads():
    return [head_of(range(part * PROFILES, (part + 1) * PROFILES)) for part in range(PARTS)]


@pytest.fixture
def blocks(heads, tmp_path, monkeypatch):
    monkeypatch.setattr(writer, "ROW_GROUP_LABELS", 64)
    return [block_of(head, tmp_path) for head in heads]


@pytest.fixture(params=["one source", "a source per part"])
def sources(request, heads, blocks):
    parts = [*heads[:2], *blocks[2:]]
    return Ingesters({"a": parts} if request.param == "one source" else {part.part_id: [part] for part in parts})


BY_ID = {
    "series": lambda querier: querier.series(EVERYTHING, ()).value,
    "projection": lambda querier: querier.series(EVERYTHING, ("request_id", "pod")).value,
    "timeline": lambda querier: querier.select_series(EVERYTHING, 60_000, ("request_id",), None, False).value,
    "spread": lambda querier: querier.step_series(EVERYTHING, 60_000, ("route", "request_id")).value,
    "totals": lambda querier: querier.totals(EVERYTHING, 60_000, ["request_id"]).value.groups,
    "leaves": lambda querier: querier.totals(EVERYTHING, 60_000, ["request_id"], by_leaf=True).value.groups,
    "heatmap": lambda querier: (
        querier.heatmap(EVERYTHING, 60_000, ("request_id",), None, ExemplarKind.INDIVIDUAL, True).value.series
    ),
}


@pytest.mark.parametrize("query", BY_ID.values(), ids=BY_ID)
def test_a_query_may_have_exactly_the_allowed_series(sources, query):
    assert len(query(sources.querier(ALL_VALUES))) == ALL_VALUES
    with pytest.raises(
        QueryRejectedError, match=r"more than 1199 series \(max_query_series\).* is request_id"
    ) as raised:
        query(sources.querier(ALL_VALUES - 1))
    assert raised.value.rejection.reason is Reason.QUERY_LIMIT


def test_label_values_may_be_eight_times_as_many(sources):
    assert len(sources.querier(ALL_VALUES // 8).label_values(EVERYTHING, "request_id").value) == ALL_VALUES
    with pytest.raises(QueryRejectedError, match="request_id has more than 1192 values"):
        sources.querier(ALL_VALUES // 8 - 1).label_values(EVERYTHING, "request_id")


def test_replicas_count_once(heads):
    querier = Ingesters(dict.fromkeys("abc", heads)).querier(ALL_VALUES)
    assert len(querier.series(EVERYTHING, ()).value) == ALL_VALUES


def test_series_that_many_replies_repeat_are_bounded_too(heads):
    request = request_of(ReadOp.POINTS, heads[:1], labels=["request_id"], max_series=PROFILES * VALUES)
    counter, reply = SeriesCounter(request), execute_read(request, heads[:1])
    for _ in range(4):
        counter.add(reply)
    with pytest.raises(TooManySeriesError) as raised:
        counter.add(reply)
    assert raised.value.excess.is_of_repeats


def request_of(op, parts, **fields):
    selections = [PartSelection(part.part_id, u64_bytes(part.series.fingerprints())) for part in parts]
    range_ns = START_NS, START_NS + NS_PER_HOUR
    return ReadRequest(op, TENANT, "[]", *range_ns, selections, step_ns=NS_PER_HOUR, origin_ns=range_ns[1], **fields)


@pytest.mark.parametrize("execute", [execute_read, execute_on_blocks])
@pytest.mark.parametrize("op", [ReadOp.PROJECT, ReadOp.POINTS])
def test_a_source_stops_at_the_part_that_exceeds_the_limit(blocks, op, execute):
    unread = iter(blocks)
    request = request_of(op, blocks, labels=["request_id"], max_series=PROFILES * VALUES + 1)
    assert execute(request, unread, []).excess.label == "request_id"
    assert len(list(unread)) == PARTS - 2
    allowed = execute(request_of(op, blocks, labels=["request_id"]), blocks, [])
    assert len(allowed.series) + len(allowed.points) == ALL_VALUES, "a rejection is not cached"


def test_a_listing_can_be_cancelled_within_a_part(heads, monkeypatch):
    monkeypatch.setattr(listings, "BATCH_SERIES", 10)
    checks = iter([True] * 5)
    with reading_while(lambda: next(checks, False)), pytest.raises(QueryCancelledError):
        execute_read(request_of(ReadOp.PROJECT, []), heads[:1])


def test_a_limited_listing_is_not_rejected(sources, blocks):
    querier, every = sources.querier(VALUES), sources.querier(0)
    listed = querier.series(EVERYTHING, (), 50).value
    assert len(listed) == 50
    assert set(listed) < set(every.series(EVERYTHING, ()).value)
    assert len(querier.label_values(EVERYTHING, "request_id", 50).value) == 50
    assert len(querier.label_values(EVERYTHING, "route", 50).value) == ROUTES
    for execute in (execute_read, execute_on_blocks):
        execute(request_of(ReadOp.PROJECT, [], limit=50), blocks[:2], [])
        assert blocks[1].memory_bytes < blocks[0].memory_bytes / 2, "the second block is not read"


def test_labels_are_built_only_for_the_exemplars(sources, monkeypatch):
    built, labels = [], LabelledSeries.labels
    monkeypatch.setattr(LabelledSeries, "labels", lambda table, series: built.append(series) or labels(table, series))
    [line] = sources.querier(1).heatmap(EVERYTHING, 10**9, (), None, ExemplarKind.INDIVIDUAL, True).value.series
    [slot] = line.slots
    assert sum(slot.counts) == ALL_VALUES
    assert dict(slot.exemplars[0].labels).keys() >= {"request_id", "route", "pod"}
    assert len(built) == PARTS


def values_of(source, query):
    vector = Evaluator(source, Range(START_MS, START_MS + 900_000, 30_000)).evaluate(parse(query))
    rows = zip(vector.labels, vector.values.round(9), vector.present, strict=True)
    return {labels: (values * present).tolist() + present.tolist() for labels, values, present in rows if present.any()}


@pytest.mark.parametrize("grouping", ["", "by (service_name)", "by (pod, route)", "without (request_id, pod)"])
@pytest.mark.parametrize("selector", ["profile_value", 'profile_value{request_id=~".*[12]"} offset 1m'])
def test_a_promql_sum_is_computed_by_the_sources(heads, grouping, selector):
    sources = Ingesters({"a": heads})
    series_by_series = values_of(sources.metrics(0), f"sum {grouping} (1 * {selector})")
    assert any(map(any, series_by_series.values()))
    for_rules = SharedReads(lambda _: sources.metrics(2 * ROUTES), METRICS, {}).of(TENANT)
    for source in (sources.metrics(2 * ROUTES), for_rules):
        assert values_of(source, f"sum {grouping} ({selector})") == series_by_series


def test_promql_sums_overlapping_alternatives_once_and_lists_labels_without_series(heads):
    unlimited, limited = (Ingesters({"a": heads}).metrics(limit) for limit in (0, 2 * ROUTES))
    either = 'sum({__name__="profile_value", pod="0" or __name__="profile_value", route=~".+"})'
    assert values_of(unlimited, either) == values_of(unlimited, "sum(profile_value)")
    selection = [[]], START_MS, START_MS + MS_PER_HOUR
    label_sets = list(map(dict, unlimited.label_sets(*selection)))
    assert limited.label_names(*selection) == sorted(label_sets[0])
    for name in ("route", "__name__", "profile_type", "__type__"):
        assert limited.label_values(*selection, name, 0) == sorted({labels.get(name) for labels in label_sets} - {None})


def test_a_label_with_many_values_is_attributed_to_its_service(sources):
    querier = sources.querier(1)
    assert querier.cardinalities(EVERYTHING, VALUES).value == (
        LabelCardinality("shop", "request_id", PROFILES * VALUES),
    )
    assert querier.cardinalities(EVERYTHING, 10).value == (LabelCardinality("shop", "request_id", 40),)
    assert querier.cardinalities(EVERYTHING, PROFILES * VALUES + 1).value == ()
    assert querier.cardinalities(replace(EVERYTHING, matchers=parse_selector('{pod="2"}')), 1).value == ()


@pytest.mark.parametrize("seconds_apart", [45, 0], ids=["over time", "at one timestamp"])
def test_a_retention_rule_applies_to_more_label_sets_than_compaction_allows_series(tmp_path, seconds_apart):
    source = block_of(head_of(range(12), seconds_apart), tmp_path)
    periods = periods_of(Limits(compactor_retention_rules='{request_id=~".*[0-4]"} 1d'))
    options = {"rule_for": periods.selector_for, "rules": periods.rules}
    bounds = replace(BOUNDS, series=4, label_set_bytes=100_000)
    totals = Counter()
    metas = compact([source], NS_PER_HOUR, tmp_path, new_ulid, bounds=bounds, **options)
    for meta in metas:
        querier = Ingesters({"a": [Block.open(tmp_path / meta.ulid)]}).querier(0)
        for line in querier.select_series(EVERYTHING, MS_PER_HOUR, ("request_id",), None, False).value:
            assert periods.selector_for(line.labels) == meta.retention_rule
            totals[line.labels] += sum(line.values)
    assert len(metas) > 2
    assert list(totals.values()) == [SAMPLE_NS] * ALL_VALUES
