"""A read plan reads each distinct identity once, and fetches no identities from replicas that agree."""

import itertools
import random
from collections import Counter
from dataclasses import dataclass, replace

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.querier.plan import PartDigest, PartIdentities, PartRead, ReadPlan, is_all_of, make_plan, settle
from ingest.storage.block.meta import COMPACTED

Row = tuple[int, int, int]  # fingerprint, time_ns, identity


@dataclass(frozen=True)
class Held:
    """A part in a test: where it is, whose it is, and its rows."""

    source: str
    part_id: str
    owner: str
    rows: frozenset[Row]


def digest_of(part: Held) -> PartDigest:
    series = sorted({row[0] for row in part.rows})
    columns: list[list[int]] = [[], [], [], [], []]
    for fingerprint in series:
        rows = [row for row in part.rows if row[0] == fingerprint]
        for column, value in zip(
            columns,
            (
                len(rows),
                sum(identity * 3 for _, _, identity in rows) % 2**64,
                sum(identity for _, _, identity in rows) % 2**64,
                min(time for _, time, _ in rows),
                max(time for _, time, _ in rows),
            ),
            strict=True,
        ):
            column.append(value)
    count, high, low, first, last = columns
    return PartDigest(
        part.source,
        part.part_id,
        part.owner,
        np.array(series, np.uint64),
        np.array(count, np.int64),
        np.array(high, np.uint64),
        np.array(low, np.uint64),
        np.array(first, np.int64),
        np.array(last, np.int64),
    )


def identities_of(part: Held, fingerprints: set[int]) -> PartIdentities:
    rows = sorted(row for row in part.rows if row[0] in fingerprints)
    return PartIdentities(
        part.source,
        part.part_id,
        part.owner,
        np.array([row[0] for row in rows], np.uint64),
        np.array([row[2] * 3 for row in rows], np.uint64),
        np.array([row[2] for row in rows], np.uint64),
    )


def rows_read(reads: list[PartRead], parts: list[Held]) -> Counter[Row]:
    counted: Counter[Row] = Counter()
    by_key = {(part.source, part.part_id): part for part in parts}
    for read in reads:
        whole = set(read.whole.tolist())
        single = set(zip(read.row_fingerprint.tolist(), read.row_hi.tolist(), read.row_lo.tolist(), strict=True))
        for row in by_key[(read.source, read.part_id)].rows:
            if row[0] in whole:
                counted[row] += 1
            if (row[0], row[2] * 3, row[2]) in single:
                counted[row] += 1
    return counted


def carry_out(parts: list[Held], rotation: int = 0) -> tuple[Counter[Row], bool]:
    plan = make_plan([digest_of(part) for part in parts if part.rows], rotation)
    by_key = {(part.source, part.part_id): part for part in parts}
    identities = [identities_of(by_key[key], set(wanted.tolist())) for key, wanted in plan.disputed.items()]
    return rows_read(settle(plan, identities), parts), not plan.disputed


def test_three_agreeing_replicas_are_read_from_one_without_requesting_ids() -> None:
    rows = frozenset({(1, 10, 100), (1, 11, 101), (2, 10, 102)})
    parts = [Held(owner, f"head-{owner}", owner, rows) for owner in ("a", "b", "c")]
    counted, settled = carry_out(parts)
    assert settled
    assert counted == Counter(dict.fromkeys(rows, 1))


@pytest.mark.parametrize("rotation", [0, 1, 2, 3])
def test_rotation_changes_the_replica_but_not_the_rows(rotation: int) -> None:
    rows = frozenset({(1, 10, 100), (2, 10, 102)})
    parts = [Held(owner, f"head-{owner}", owner, rows) for owner in ("a", "b", "c")]
    assert [source for source, _ in make_plan(list(map(digest_of, parts)), rotation).whole] == ["abca"[rotation]]
    counted, _ = carry_out(parts, rotation)
    assert counted == Counter(dict.fromkeys(rows, 1))


def test_a_replica_that_missed_a_write_makes_only_that_series_disputed() -> None:
    full = frozenset({(1, 10, 100), (1, 11, 101), (2, 10, 102)})
    parts = [
        Held("a", "ha", "a", full),
        Held("b", "hb", "b", full - {(1, 11, 101)}),
    ]
    plan = make_plan([digest_of(part) for part in parts])
    assert {key: set(wanted.tolist()) for key, wanted in plan.disputed.items()} == {("a", "ha"): {1}, ("b", "hb"): {1}}
    counted, _ = carry_out(parts)
    assert counted == Counter(dict.fromkeys(full, 1))


def test_two_replicas_that_each_missed_another_write_give_their_union() -> None:
    full = frozenset({(1, time, 100 + time) for time in range(10)})
    parts = [
        Held("a", "ha", "a", full - {(1, 3, 103)}),
        Held("b", "hb", "b", full - {(1, 7, 107)}),
    ]
    counted, settled = carry_out(parts)
    assert not settled
    assert counted == Counter(dict.fromkeys(full, 1))


def test_series_that_needs_two_owners_is_read_only_by_id() -> None:
    """Otherwise a row that reaches both owners between planning and reading would be counted twice."""
    parts = [
        Held("a", "ha", "a", frozenset({(1, 1, 101), (1, 2, 102)})),
        Held("b", "hb", "b", frozenset({(1, 3, 103)})),
    ]
    plan = make_plan([digest_of(part) for part in parts])
    reads = settle(plan, [identities_of(part, {1}) for part in parts])
    assert all(len(read.whole) == 0 for read in reads)


def test_a_block_that_is_both_local_and_in_the_bucket_is_read_once_from_its_owner() -> None:
    rows = frozenset({(1, 10, 100)})
    parts = [Held("a", "block", "a", rows), Held("bucket", "block", "a", rows)]
    plan = make_plan([digest_of(part) for part in parts])
    assert list(plan.whole) == [("a", "block")]
    assert not plan.disputed


def test_a_retry_that_landed_in_a_later_head_of_the_same_owner_counts_once() -> None:
    again = (1, 10, 100)
    parts = [
        Held("a", "block", "a", frozenset({again, (1, 20, 101)})),
        Held("a", "head", "a", frozenset({again, (1, 30, 102)})),
    ]
    counted, settled = carry_out(parts)
    assert not settled
    assert counted == Counter({again: 1, (1, 20, 101): 1, (1, 30, 102): 1})


def test_non_overlapping_parts_of_one_owner_need_no_id_request() -> None:
    parts = [
        Held("a", "block", "a", frozenset({(1, 10, 100), (1, 20, 101)})),
        Held("a", "head", "a", frozenset({(1, 21, 102)})),
    ]
    counted, settled = carry_out(parts)
    assert settled
    assert sum(counted.values()) == 3


def test_a_compacted_part_is_read_whole_beside_ingesters_that_hold_less_and_only_what_overlaps_is_compared() -> None:
    compacted = Held("bucket", "day", COMPACTED, frozenset({(1, 10, 100), (1, 20, 101), (2, 10, 102), (2, 30, 103)}))
    beside = frozenset({(1, 21, 104), (2, 15, 105)})  # series 2: within the compacted times
    parts = [compacted, Held("a", "ha", "a", beside), Held("b", "hb", "b", beside)]
    plan = make_plan([digest_of(part) for part in parts])
    assert {key: wanted.tolist() for key, wanted in plan.whole.items()} == {("bucket", "day"): [1], ("a", "ha"): [1]}
    assert {key: wanted.tolist() for key, wanted in plan.disputed.items()} == {
        ("bucket", "day"): [2], ("a", "ha"): [2], ("b", "hb"): [2]
    }  # fmt: skip
    counted, _ = carry_out(parts)
    assert counted == Counter(dict.fromkeys(compacted.rows | beside, 1))


def test_overlap_with_a_long_part_is_detected_behind_another_short_part() -> None:
    """The long part begins first and ends last; the one before the compacted part ends before it."""
    parts = [
        Held("a", "long", "a", frozenset({(1, 0, 100), (1, 50, 101), (1, 90, 102)})),
        Held("b", "short", "b", frozenset({(1, 10, 103)})),
        Held("bucket", "day", COMPACTED, frozenset({(1, 50, 101)})),
    ]
    counted, settled = carry_out(parts)
    assert not settled
    assert counted == Counter(dict.fromkeys(frozenset().union(*(part.rows for part in parts)), 1))


def test_empty_sources_give_an_empty_plan() -> None:
    assert settle(make_plan([]), []) == []


@st.composite
def holdings(draw: st.DrawFn) -> list[Held]:
    rows = draw(st.lists(st.tuples(st.integers(1, 3), st.integers(0, 6), st.integers(1, 4)), max_size=14))
    # An identity belongs to one series and time, as content-derived identities do.
    universe = sorted({(fingerprint, time, fingerprint * 1000 + time * 10 + n) for fingerprint, time, n in rows})
    parts = []
    for number in range(draw(st.integers(1, 6))):
        owner = draw(st.sampled_from([*"abc", COMPACTED]))
        subset = frozenset(draw(st.lists(st.sampled_from(universe), unique=True))) if universe else frozenset()
        source = draw(st.sampled_from([owner, "bucket"]))
        parts.append(Held(source, f"part-{number}", owner, subset))
        if draw(st.booleans()):
            parts.append(Held("bucket" if source == owner else owner, f"part-{number}", owner, subset))
    return parts


@given(holdings(), st.integers(0, 5))
def test_any_parts_of_any_owners_give_the_union_of_their_rows_once(parts: list[Held], rotation: int) -> None:
    counted, _ = carry_out(parts, rotation)
    union = {row for part in parts for row in part.rows}
    assert counted == Counter(dict.fromkeys(union, 1))


def modelled_plan(parts: list[Held], rotation: int, ahead: str) -> tuple[set, set]:
    """Apply the plan's rules to one series at a time. Return the (part id, series) that are whole, and disputed."""
    cells = [
        (part, series, times)
        for part, series in itertools.product(parts, (1, 2, 3))
        if (times := [row[1] for row in part.rows if row[0] == series])
    ]

    def overlapping(part: Held, series: int, times: list[int]) -> list[str]:
        others = [cell for cell in cells if cell[0] is not part and cell[1] == series]
        return [other.owner for other, _, theirs in others if min(theirs) <= max(times) and min(times) <= max(theirs)]

    rest = [cell for cell in cells if cell[0].owner != COMPACTED or overlapping(*cell)]
    whole, disputed = {(cell[0].part_id, cell[1]) for cell in cells if cell not in rest}, set()
    owners = sorted({part.owner for part, _, _ in rest})
    for series in {cell[1] for cell in rest}:
        holders, rows = [cell for cell in rest if cell[1] == series], {}
        for part, _, _ in holders:
            rows[part.owner] = rows.get(part.owner, frozenset()) | {row for row in part.rows if row[0] == series}
        if len(set(rows.values())) > 1 or any(cell[0].owner in overlapping(*cell) for cell in holders):
            disputed |= {(part.part_id, series) for part, _, _ in holders}
        else:
            chosen = next(one for one in (COMPACTED, ahead, *(2 * owners)[rotation % len(owners) :]) if one in rows)
            whole |= {(part.part_id, series) for part, _, _ in holders if part.owner == chosen}
    return whole, disputed


def test_the_plan_follows_a_simple_model_and_prefers_compacted_rows_then_large_parts() -> None:
    rng = random.Random(0)
    for _ in range(200):
        rows = sorted((rng.randint(1, 3), rng.randrange(6), rng.getrandbits(62)) for _ in range(rng.randint(1, 8)))
        parts = []
        for owner in rng.choices([*"abc", COMPACTED], k=rng.randint(1, 4)):
            own, cut = [row for row in rows if rng.random() < 0.85], rng.randrange(7)
            for piece in filter(
                None, ({row for row in own if (row[1] < cut) is is_early} for is_early in (True, False))
            ):
                parts.append(Held(owner, f"part-{rng.random()}", owner, frozenset(piece)))
        rotation, ahead = rng.randrange(5), rng.choice("abcdef")
        digests = [digest_of(part) for part in parts]
        copies = [replace(digest, source="bucket") for digest in digests]
        plan = make_plan(rng.sample(digests + copies, 2 * len(parts)), rotation, [ahead])
        planned = [
            {(key[1], one) for key, series in kind.items() for one in series.tolist()}
            for kind in (plan.whole, plan.disputed)
        ]
        assert tuple(planned) == modelled_plan(parts, rotation, ahead)

        by_key = {(part.source, part.part_id): part for part in parts}
        identities = [identities_of(by_key[key], set(wanted.tolist())) for key, wanted in plan.disputed.items()]
        reads = settle(plan, identities)
        assert rows_read(reads, parts) == Counter({row for part in parts for row in part.rows})
        rank = {one.part_id: (one.owner == COMPACTED, len(one.fingerprint)) for one in identities}
        for read in reads:
            assert {column.dtype.name for column in (read.whole, read.row_fingerprint, read.row_hi, read.row_lo)} == {
                "uint64"
            }
            assert rows_read([read], parts)
            for row in rows_read([read], parts):
                if (read.part_id, row[0]) in planned[1]:
                    assert rank[read.part_id] == max(rank[part.part_id] for part in parts if row in part.rows)


@pytest.mark.parametrize("column", ["count", "digest_hi", "digest_lo"])
def test_a_difference_in_the_last_bit_of_any_digest_column_is_a_dispute(column: str) -> None:
    first, second = (digest_of(Held(owner, owner, owner, frozenset({(1, 10, 2**62)}))) for owner in "ab")
    assert len(make_plan([first, replace(second, **{column: getattr(second, column) + 1})]).disputed) == 2


@pytest.mark.parametrize(
    ("owners", "whole"),
    [("aa", [[1], [1]]), ("ab", [[], []]), ([COMPACTED, "a"], [[1], [1]]), ([COMPACTED, "a", "b"], [[1], [], []])],
)
def test_a_series_is_read_whole_only_where_a_late_row_cannot_count_twice(owners: list[str], whole: list) -> None:
    parts = [Held(str(n), str(n), owner, frozenset({(1, 10, n)})) for n, owner in enumerate(owners)]
    reads = settle(ReadPlan({}), [identities_of(part, {1}) for part in parts])
    assert [read.whole.tolist() for read in reads] == whole


def test_a_result_that_was_read_ahead_counts_only_if_the_plan_reads_all_of_it() -> None:
    digest, key = digest_of(Held("a", "head", "a", frozenset({(1, 10, 100), (2, 10, 101)}))), ("a", "head")
    both = digest.fingerprint[::-1]
    plans = [ReadPlan({key: both}), ReadPlan({key: both[:1]}), ReadPlan({}), ReadPlan({key: both}, {key: both})]
    assert [is_all_of([digest], plan) for plan in plans] == [True, False, False, False]


def test_selecting_series_retains_their_processes_and_profile_counts() -> None:
    digest = digest_of(Held("a", "head", "a", frozenset({(1, 10, 100), (2, 10, 101)})))
    selected = replace(digest, process=np.array([7, 8]), profiles=np.array([3, 4])).only(np.array([False, True]))
    assert (selected.processes.tolist(), selected.profile_counts.tolist()) == ([8], [4])
