"""Sample labels give the same results whether they are stored as label sets or, as up to version 0.8, as series."""

import random
from dataclasses import dataclass, field, replace
from functools import cache

import pyarrow.parquet as pq
import pytest

import phlareweb
from ingest.maintenance.verification.check_block import check_block
from ingest.profiles.fast_path import FastPathDecoder
from ingest.profiles.labels.selector import matchers_to_json, parse_selector
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import prepare_message
from ingest.profiles.record.identity import GroupIds, id_text
from ingest.profiles.record.record import decode_packed, decode_record, encode_record
from ingest.profiles.retention_rules import periods_of
from ingest.profiles.sample_filter import Band, ExemplarKind, SampleFilter
from ingest.querier.fanout import QueryFanout
from ingest.querier.ports import BUCKET, BlockTotals, ReadSet
from ingest.querier.rollups import RollupQuerier, StoredFlameGraphs
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import BlockRef, decode_reply, encode_reply
from ingest.storage.block import writer
from ingest.storage.block.open_blocks import META_BYTES, OpenBlocks
from ingest.storage.block.reader import Block
from ingest.storage.files.bucket import LocalBucket
from ingest.storage.head.head import Head
from ingest.storage.merge.bounds import BOUNDS
from ingest.storage.merge.compact import compact
from ingest.storage.parts import split_rows
from ingest.storage.parts.deletions import Deletion
from ingest.storage.rollups.schema import FLAMEGRAPHS_1H, FUNCTIONS_1H
from ingest.storage.rollups.writer import write_rollup
from phlareweb.common.profiles.call_types import BUCKET_CALLS, CPU_TIME
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_DAY, NS_PER_HOUR
from tests.support.archive.stored import record_deletion
from tests.support.profiles.pprof_model import ANY_TIME, Profile, Sample
from tests.support.profiles.stack_model import read_profile
from tests.support.storage.merging import ulids

TENANT = "team-a"
START_NS = 20_000 * NS_PER_DAY
START_MS = START_NS // 10**6
#: Times from which profiles are stored with label sets.
UPGRADE_NS, NEVER_NS = START_NS + NS_PER_HOUR // 3, 2**63
SELECTORS = ["{}", '{route="/a"}', '{route!="/a", service_name="shop"}', '{version="2", thread=~"x|"}', '{pod="1"}']
RULES = periods_of(Limits(compactor_retention_rules='{route="/a"} 1d\n{thread!="x", pod="1"} 2d'))
DELETIONS = [
    Deletion(matchers_to_json(parse_selector(selector)), START_NS + first * 10**12, START_NS + end * 10**12)
    for selector, first, end in (('{route="/secret"}', 0, 99), ('{route!="/b", pod="0"}', 1, 5), ('{pod="2"}', 0, 6))
]
new_ulid = ulids()


@cache
def uploads():
    """Return two hours of uneven profiles. ``version`` is a label of some senders, and of other senders' samples."""
    rng, found = random.Random(3), []
    choices = {"route": ["/a", "/b", "/secret"], "thread": "xy", "version": "12", "span_id": ["1" * 16, "2" * 16]}
    choices["trace_id"] = ["3" * 32]
    for time_ns in sorted(rng.sample(range(START_NS, START_NS + 2 * NS_PER_HOUR), 90)):
        kind, pod = rng.choice([CPU_TIME, CPU_TIME, BUCKET_CALLS]), rng.choice("012")
        labels = {"__name__": kind.name, "pod": pod, "service_name": rng.choice(["shop", "mail"])}
        samples = [
            Sample(
                tuple((name, "app.py", 1) for name in rng.choices("fgh", k=rng.randint(1, 3))),
                (rng.choice([0, 1, 1, 1]) * rng.randrange(10**9), rng.randint(1, 2)),
                tuple((name, rng.choice(values)) for name, values in choices.items() if rng.random() < 0.5),
            )
            for _ in range(rng.choice([1, 1, 4, 12]))
        ]
        types = ((kind.sample_type, kind.sample_unit), ("samples", "count"))
        profile = Profile(samples, types, (kind.period_type, kind.period_unit), time_ns=time_ns)
        found.append((tuple((labels | ({"version": "2"} if pod == "1" else {})).items()), profile))
    return found


def head_of(pushed, from_ns, owner="a"):
    head = Head(new_ulid(), TENANT, owner, 0)
    for labels, profile in pushed:
        prepared = prepare_message(
            profile.encode(), TENANT, labels, ANY_TIME, 0, as_label_sets=profile.time_ns >= from_ns
        )
        head.append(decode_packed(prepared.record(TENANT, 0, prepared.groups)))
    return head.snapshot()


def block_of(head, folder):
    writer.write_block(head.content(), writer.BlockIdentity(head.part_id, TENANT, head.owner, 0), folder / TENANT)
    return Block.open(folder / TENANT / head.part_id)


def compacted(blocks, folder, window_ns=NS_PER_HOUR, periods=None, **options):
    if periods:
        options |= {"rule_for": periods.selector_for, "rules": periods.rules}
    metas = compact(blocks, window_ns, folder / TENANT, new_ulid, **options)
    found = [Block.open(folder / TENANT / meta.ulid) for meta in metas]
    for block in found:
        check_block(block)
        write_rollup(block, ["version"], block.directory)
    return found


@dataclass
class Stored:
    """One ingester with ``heads``, and a bucket with ``stored``."""

    heads: list = field(default_factory=list)
    stored: list = field(default_factory=list)
    deletions: list = field(default_factory=list)
    bucket_reads: int = 0

    def read_set(self, tenant):
        return ReadSet(("a",), (), {}, 1)

    def blocks(self, *_):
        return [BlockRef(one.part_id, TENANT, "", 1) for one in self.stored]

    def superseded(self, *_):
        return ()

    def totals(self, *_):
        return BlockTotals()

    def flamegraphs(self, *_):
        return [
            StoredFlameGraphs(one.part_id, f"{one.part_id}/", 0, True, "", (one.min_time_ns, one.max_time_ns))
            for one in self.stored
        ]

    def ask(self, requests, *_):
        self.bucket_reads += BUCKET in requests
        replies = {}
        for source, request in requests.items():
            named = [one for one in self.stored if one.part_id in {ref.part_id for ref in request.blocks}]
            replies[source] = decode_reply(encode_reply(execute_read(request, named or self.heads)))
            assert not replies[source].damaged
        return replies

    def querier(self):
        rollups = RollupQuerier(self, LocalBucket(self.stored[0].directory.parent), ()) if self.stored else None
        fanout = QueryFanout(self, self, self, 1.0, 1000, deletions=lambda *_: self.deletions, rollups=rollups)
        return Querier(fanout, lambda _: Limits(), lambda: START_MS + 100 * MS_PER_HOUR)


def selection(selector="{}", kind=CPU_TIME, first_ms=0):
    return Selection((TENANT,), parse_selector(selector), kind, START_MS + first_ms, START_MS + 2 * MS_PER_HOUR - 1)


def cells(result):
    table = result.value
    entries = zip(table.group, table.step, table.leaf, table.total, strict=True)
    return result.profiles, [(table.groups[g], step, table.leaves[leaf], total) for g, step, leaf, total in entries]


def results(stored, selectors=SELECTORS):
    querier, found = stored.querier(), {}
    for selector in selectors:
        whole, part = selection(selector), selection(selector, first_ms=600_000)
        for choice in (SampleFilter(), SampleFilter(spans=(0x1111111111111111,)), SampleFilter(band=Band(1, 10**9))):
            merged = querier.merge_by_location(replace(part, choice=choice))
            found[selector, choice] = merged.profiles, read_profile(merged.value)
        for by in ((), ("route", "version")):
            found[selector, "average", by] = querier.select_series(part, 900_000, by, None, True).value
            found[selector, "series", by] = querier.series(whole, by).value
            found[selector, "totals", by] = cells(querier.totals(whole, MS_PER_HOUR, by))
        found[selector, "leaves"] = cells(querier.totals(selection(selector, BUCKET_CALLS), 10**9, ["route"], True))
        found[selector, "heatmap"] = querier.heatmap(part, MS_PER_HOUR, (), None, ExemplarKind.INDIVIDUAL, False).value
        spread = querier.select_series(replace(part, over_duration=True), MS_PER_HOUR, ("thread",), None, False).value
        found[selector, "spread"] = [(line.labels, list(map(round, line.values))) for line in spread]
        found[selector, "names"] = querier.label_names(whole).value
        found[selector, "values"] = [querier.label_values(whole, name).value for name in ("route", "pod")]
    return found


@cache
def expected(with_deletions):
    return results(Stored([head_of(uploads(), NEVER_NS)], deletions=DELETIONS * with_deletions))


@pytest.fixture
def blocks(tmp_path, monkeypatch):
    """Overlapping replicas, the first of them in the format of version 0.8."""
    monkeypatch.setattr(writer, "ROW_GROUP_SAMPLES", 200)
    monkeypatch.setattr(writer, "ROW_GROUP_LABELS", 20)
    pieces = {"a": uploads()[:8], "b": uploads()[5:60], "c": uploads()[40:]}
    found = [block_of(head_of(pushed, UPGRADE_NS, owner), tmp_path) for owner, pushed in pieces.items()]
    assert [one.meta.version for one in found] == [1, 7, 7]
    return found


@pytest.mark.slow
@pytest.mark.parametrize("with_deletions", [False, True])
def test_heads_and_blocks_of_both_formats(blocks, with_deletions, monkeypatch):
    monkeypatch.setattr(split_rows, "BATCH_GROUPS", 50)
    stored = Stored([head_of(uploads()[50:], UPGRADE_NS)], blocks[:2], DELETIONS * with_deletions)
    assert results(stored) == expected(with_deletions)


def test_compaction_removes_deleted_groups_and_their_labels(blocks, tmp_path):
    merged = compacted(blocks, tmp_path, deletions=DELETIONS)
    assert results(Stored([], merged)) == expected(True)
    assert {value for one in merged for value in one.label_sets.label_values("route")} == {"/a", "/b"}


@pytest.mark.slow
def test_retention_rules_divide_rows_and_late_replicas_still_count_once(blocks, tmp_path):
    hours = compacted(blocks, tmp_path, periods=RULES)
    for block in hours:
        listed = Stored([], [block]).querier().series(selection(kind=None), ()).value
        assert {RULES.selector_for(labels) for labels in listed} == {block.meta.retention_rule}
    assert results(Stored([head_of(uploads()[::2], UPGRADE_NS)], hours)) == expected(False)
    for periods in (RULES, None):
        days = compacted([*hours, blocks[1]], tmp_path, NS_PER_DAY, periods)
        assert results(Stored([head_of(uploads(), UPGRADE_NS)], days)) == expected(False)


@pytest.mark.slow
def test_changed_retention_rules_neither_lose_nor_repeat_groups(blocks, tmp_path):
    """The second rules send more groups of a row to a rule that already has some of them; the first ones come back."""
    rules = ['{thread="x"} 1d', '{route="/a"} 2d', '{thread!="y"} 3d']
    in_bucket, everything = blocks[1:], None
    for chosen in ((0, 1), (1,), (0, 1), (2, 1), (1, 2), ()):
        periods = periods_of(Limits(compactor_retention_rules="\n".join(rules[at] for at in chosen)))
        everything = everything or results(Stored([], in_bucket), ["{}"])
        in_bucket = compacted(in_bucket, tmp_path, NS_PER_DAY, periods)
        for block in in_bucket:
            listed = Stored([], [block]).querier().series(selection(kind=None), ()).value
            assert {periods.selector_for(labels) for labels in listed} <= {block.meta.retention_rule}
        assert results(Stored([], in_bucket), ["{}"]) == everything


def test_an_output_with_too_many_label_sets_is_split(blocks, tmp_path):
    merged = compacted(blocks, tmp_path, NS_PER_DAY, bounds=replace(BOUNDS, label_set_bytes=14_000))
    assert len(merged) > 1
    assert results(Stored([], merged), ["{}"]).items() <= expected(False).items()


@pytest.mark.parametrize(
    ("selector", "step_ms", "reads_blocks"),
    [
        ('{route="/a", version="2"}', MS_PER_HOUR, False),
        ('{service_name="shop"}', MS_PER_HOUR, False),
        ('{pod="1"}', MS_PER_HOUR, True),
        ("{}", 60_000, True),
    ],
)
def test_totals_by_release_and_route_come_from_roll_ups(blocks, tmp_path, selector, step_ms, reads_blocks, monkeypatch):
    monkeypatch.setattr("ingest.storage.rollups.calls.ROW_GROUP_ROWS", 1)
    stored = Stored([], compacted(blocks, tmp_path, NS_PER_DAY))
    query = selection(selector, None, MS_PER_HOUR), step_ms, ["service_name", "route", "__profile_type__"]
    assert cells(stored.querier().totals(*query)) == cells(Stored([], blocks).querier().totals(*query))
    assert (stored.bucket_reads > 0) == reads_blocks


@pytest.mark.parametrize("name", [FUNCTIONS_1H, FLAMEGRAPHS_1H])
def test_roll_ups_count_groups_and_retain_sample_labels(name, tmp_path):
    tables = []
    for from_ns in (NEVER_NS, 0):
        [block] = compacted([block_of(head_of(uploads(), from_ns), tmp_path)], tmp_path, NS_PER_DAY)
        tables.append(pq.read_table(block.directory / name).to_pylist())
    assert tables[0] == tables[1]


@pytest.mark.slow
@pytest.mark.parametrize("from_ns", [0, NEVER_NS], ids=["in groups", "in series"])
def test_sql_views_omit_what_compaction_would_delete(from_ns, tmp_path):
    head, rng, deletions = head_of(uploads(), from_ns), random.Random(from_ns), []
    replicas = [block_of(head_of(uploads(), from_ns, owner), tmp_path / "hidden") for owner in "ab"]
    block_of(head, tmp_path / "alone")
    for selector in (*SELECTORS[1:], '{route!~"/[ab]", "no \\"such\\", label"=""}'):
        start_ns = START_NS + rng.randrange(NS_PER_HOUR)
        times = start_ns, start_ns + rng.randrange(NS_PER_HOUR)
        deletions.append(Deletion(matchers_to_json(parse_selector(selector)), *times))
        for folder in ("hidden", "alone"):
            record_deletion(tmp_path / folder, selector, *times)
    record_deletion(tmp_path / "hidden", "{}", 0, 2**62, tenant="team-b")
    compacted(replicas, tmp_path / "removed", NS_PER_DAY, deletions=deletions)
    with (
        phlareweb.open(tmp_path / "hidden") as hidden,
        phlareweb.open(tmp_path / "alone") as alone,
        phlareweb.open(tmp_path / "removed") as removed,
    ):
        for archive, query in (
            (hidden, "SELECT labels::TEXT, time_ns, total_value, profile_id FROM profiles"),
            (hidden, "SELECT labels, time, functions, value, span_id, trace_id FROM samples NATURAL JOIN stacks"),
            (hidden, "SELECT time_ns, profile_type, total_value, len(stack_ids) FROM whole_profiles"),
            (alone, "SELECT labels, rows, min_time_ns, max_time_ns FROM series"),
        ):
            assert archive.sql(f"{query} ORDER BY ALL").fetchall() == removed.sql(f"{query} ORDER BY ALL").fetchall()


@pytest.mark.slow
def test_sql_views_show_each_group_as_a_profile(blocks, tmp_path):
    compacted(blocks, tmp_path, periods=RULES)
    block_of(head_of(uploads(), NEVER_NS), old := tmp_path / "a" / "b")
    block_of(head_of(uploads(), 0), new := tmp_path / "a" / "c")
    for folder, query in (
        (tmp_path, "SELECT labels::TEXT, time_ns, duration_ns, total_value FROM profiles"),
        (tmp_path, "SELECT labels, time, functions, value, span_id, trace_id FROM samples NATURAL JOIN stacks"),
        (new, "SELECT labels, rows, min_time_ns, max_time_ns FROM series"),
        (tmp_path, "SELECT time_ns, profile_type, sum(total_value) FROM whole_profiles GROUP BY ALL"),
        (new, "SELECT series_index FROM series"),
        (new, "SELECT labels, time, list_sort(p.values), len(stack_ids) FROM profiles p"),
    ):
        with phlareweb.open(old) as before, phlareweb.open(folder) as after:
            assert after.sql(f"{query} ORDER BY ALL").fetchall() == before.sql(f"{query} ORDER BY ALL").fetchall()


def test_a_group_has_the_same_id_in_the_push_response_in_queries_and_in_sql(tmp_path):
    labels, profile = next(one for one in uploads() if len(one[1].samples) > 4 and one[1].period_type[0])
    prepared = prepare_message(profile.encode(), TENANT, labels, ANY_TIME, 0, as_label_sets=True)
    querier = Stored([], [block_of(head_of([(labels, profile)], 0), tmp_path)]).querier()
    with phlareweb.open(tmp_path) as archive:
        totals = dict(archive.sql("SELECT profile_id, sum(total_value) FROM profiles GROUP BY ALL").fetchall())

    assert set(map(id_text, totals)) == set(GroupIds(prepared.groups[0].profile_id, prepared.label_sets))
    for profile_id, total in totals.items():
        one = replace(selection(kind=None), choice=SampleFilter(profile_ids=(profile_id,)))
        [line] = querier.select_series(one, 10**9, (), None, False, ExemplarKind.INDIVIDUAL).value
        assert (line.values, line.exemplars[0].profile_id) == ([total], profile_id)


@pytest.mark.parametrize(
    "rules", ["", "- {source_labels: [route], target_label: page}", "- {source_labels: [route], target_label: pod}"]
)
def test_both_decoders_write_the_same_record_whatever_the_sample_order(rules):
    limits, compared = replace(ANY_TIME, ingestion_relabeling_rules=rules), 0
    for labels, profile in uploads():
        slow = prepare_message(profile.encode(), TENANT, labels, limits, 0, as_label_sets=True)
        shuffled = prepare_message(profile.encode(random.Random(1)), TENANT, labels, limits, 0, as_label_sets=True)
        assert {one.profile_id for one in shuffled.groups} == {one.profile_id for one in slow.groups}
        record = decode_record(encoded := slow.record(TENANT, 0, slow.groups))
        assert encode_record(TENANT, 0, record.symbols, record.groups, record.label_sets) == encoded
        if fast := FastPathDecoder(TENANT, labels, limits).read(profile.encode(), 0):
            assert fast.record(TENANT, 0, fast.groups) == encoded
            compared += bool(fast.label_sets)
    assert compared > 10


def test_rows_are_evicted_before_the_series_of_a_block_with_label_sets(tmp_path):
    block = block_of(head_of(uploads(), 0), tmp_path)
    rows = block.rows(block.select_series(()), block.min_time_ns, block.max_time_ns + 1)
    cache = OpenBlocks(block.memory_bytes + META_BYTES)
    cache.was_read(block)
    assert (cache.get(block.tenant, block.part_id), block.has_details) == (block, False)
    assert len(block.rows(block.select_series(()), block.min_time_ns, block.max_time_ns + 1)) == len(rows)
