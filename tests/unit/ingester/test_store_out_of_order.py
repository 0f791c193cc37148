"""Out-of-order profiles have their own write-behind log and head, which a replay restores."""

import errno
import itertools
import json
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from ingest.ingester.admission import JITTER_NS
from ingest.ingester.store import IngesterStore
from ingest.profiles.record.acks import AckCode
from ingest.storage.block.reader import Block
from ingest.storage.wal.format import RecordKind
from ingest.storage.wal.reader import replay
from tests.support.storage.faulty_files import FaultyFiles
from tests.support.storage.pushes import read_rows
from tests.support.storage.stores import (
    DUPLICATE,
    LOG_FAILED,
    STORED,
    TENANT,
    TOO_OLD,
    Ingesters,
    held,
    once,
    payload,
)

MINUTE = 60 * 10**9
DAY = 1440 * MINUTE
NOW = 10**18


@pytest.fixture
def ingesters(tmp_path: Path) -> Ingesters:
    made = Ingesters(tmp_path / "ingester")
    made.window_ns = 10 * MINUTE
    # While no head is sealed, profiles up to half this age before the newest one are in order.
    made.config = {"head_max_age_ns": 60 * 10**9}
    return made


def logged(ingesters: Ingesters, name: str) -> list[bytes]:
    """Payloads of the pushes in one of the logs."""
    records = replay(ingesters.directory / name, repair=False)
    return [bytes(record.data) for record in records if record.kind == RecordKind.PUSH]


def test_out_of_order_profile_is_accepted_within_the_window_and_rejected_beyond_it(ingesters: Ingesters) -> None:
    store = ingesters.open()
    times = (NOW, NOW - MINUTE, NOW - 60 * MINUTE)
    assert [store.commit([payload(time_ns)]) for time_ns in times] == [[STORED], [STORED], [TOO_OLD]]
    assert held(store) == once(NOW, NOW - MINUTE)
    assert (store.status().heads, store.status().late_heads) == (2, 1)
    assert (logged(ingesters, "wal"), logged(ingesters, "wbl")) == ([payload(NOW)], [payload(NOW - MINUTE)])


def test_without_a_window_out_of_order_profiles_are_rejected_but_duplicates_are_not(ingesters: Ingesters) -> None:
    """Rows within a head may be unordered. Only rows that are older than the out-of-order window are rejected."""
    ingesters.window_ns = 0
    store = ingesters.open()
    assert store.commit([payload(NOW)]) == [STORED]
    assert store.commit([payload(NOW - MINUTE)]) == [TOO_OLD]
    assert store.commit([payload(NOW)]) == [DUPLICATE]
    assert store.commit([payload(NOW - 1)]) == [STORED]
    assert store.status().wbl_bytes == 0


def test_a_head_that_fills_up_does_not_make_punctual_profiles_out_of_order(ingesters: Ingesters) -> None:
    ingesters.config = {"head_max_bytes": 1, "head_max_age_ns": 60 * MINUTE}
    store = ingesters.open()
    times = (NOW, NOW - JITTER_NS + 1, NOW - JITTER_NS)
    assert [store.commit([payload(time_ns)]) for time_ns in times] == [[STORED]] * 3
    assert logged(ingesters, "wbl") == [payload(times[2])]
    store.close()
    assert held(ingesters.open()) == once(*times)


def test_the_write_behind_log_is_replayed_beside_the_write_ahead_log(ingesters: Ingesters) -> None:
    store = ingesters.open()
    late, old = NOW - 2 * MINUTE, NOW - 11 * MINUTE
    store.commit([payload(NOW), payload(late), payload(old)])
    again = ingesters.open()
    assert held(again) == once(NOW, late)
    assert again.commit([payload(late)]) == [DUPLICATE]
    assert again.commit([payload(old)]) == [TOO_OLD]
    assert held(ingesters.open()) == once(NOW, late)


def test_mixed_payload_is_split_by_record_and_uniform_payload_is_logged_unchanged(
    ingesters: Ingesters,
) -> None:
    store = ingesters.open()
    late, old = NOW - MINUTE, NOW - 60 * MINUTE
    mixed = payload(NOW, late, NOW + 1, old)
    assert store.commit([mixed]) == [STORED * 3 + TOO_OLD]
    assert logged(ingesters, "wal") == [payload(NOW, NOW + 1)]
    assert logged(ingesters, "wbl") == [payload(late)]
    whole = payload(NOW + 2, NOW + 3)
    store.commit([whole])
    assert logged(ingesters, "wal")[-1] == whole
    assert held(ingesters.open()) == once(NOW, NOW + 1, NOW + 2, NOW + 3, late)


def test_write_behind_log_failure_does_not_affect_in_order_profiles(ingesters: Ingesters) -> None:
    class LateLogFails(FaultyFiles):
        def open(self, path: Path, flags: int) -> int:
            if path.parent.name == "wbl":
                raise OSError(errno.EIO, "the disk is broken")
            return super().open(path, flags)

    ingesters.files = LateLogFails()
    store = ingesters.open()
    assert store.commit([payload(NOW)]) == [STORED]
    assert store.commit([payload(NOW + 1, NOW - MINUTE)]) == [STORED + LOG_FAILED]
    assert store.status().read_only
    assert held(store) == once(NOW, NOW + 1)


def test_timestamp_of_an_unlogged_profile_does_not_advance_the_window(ingesters: Ingesters) -> None:
    files = FaultyFiles()
    ingesters.files = files
    store = ingesters.open()
    store.commit([payload(NOW)])
    files.room_bytes = 0
    assert store.commit([payload(NOW + 60 * MINUTE)]) == [LOG_FAILED]
    files.room_bytes = None
    assert store.commit([payload(NOW + 1)]) == [STORED]
    assert store.status().late_heads == 0


def test_out_of_order_window_is_per_tenant(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(NOW), payload(NOW - 60 * MINUTE, tenant="other")])
    assert held(store, "other") == once(NOW - 60 * MINUTE)
    assert store.commit([payload(NOW - 60 * MINUTE)]) == [TOO_OLD]


def sealed_and_written(store: IngesterStore) -> None:
    store.seal_all("test")
    store.write_blocks()
    store.truncate_log()


def test_only_blocks_of_out_of_order_heads_are_marked(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(NOW), payload(NOW - MINUTE)])
    sealed_and_written(store)
    metas = [json.loads(path.read_bytes()) for path in (ingesters.directory / "blocks").glob("*/*/meta.json")]
    late, in_order = sorted(metas, key=lambda meta: meta["min_time_ns"])
    assert (late["version"], late["out_of_order"]) == (2, True)
    assert (in_order["version"], "out_of_order" in in_order) == (1, False)


def to_heads(store: IngesterStore) -> None:
    """Leave everything where it is."""


def to_sealed(store: IngesterStore) -> None:
    store.seal_all("test")


@pytest.mark.parametrize("advance", [to_heads, to_sealed, sealed_and_written])
def test_the_order_of_a_tenant_is_known_again_after_a_restart(
    ingesters: Ingesters, advance: Callable[[IngesterStore], None]
) -> None:
    store = ingesters.open()
    store.commit([payload(NOW), payload(NOW - MINUTE)])
    advance(store)
    before = store.commit([payload(NOW - 11 * MINUTE), payload(NOW - 2 * MINUTE), payload(NOW - 1)])
    again = ingesters.open()
    after = again.commit([payload(NOW - 11 * MINUTE - 1), payload(NOW - 2 * MINUTE - 1), payload(NOW - 2)])
    assert before == after == [TOO_OLD, STORED, STORED]
    late = {NOW - MINUTE, NOW - 2 * MINUTE, NOW - 2 * MINUTE - 1}
    if advance is not to_heads:
        late |= {NOW - 1, NOW - 2}  # what is sealed ends at NOW
    again.seal_all("test")
    again.write_blocks()
    blocks = [part for part in again.parts(TENANT) if isinstance(part, Block) and part.meta.out_of_order]
    assert {row.time_ns for block in blocks for row in read_rows(block)} == late


def test_out_of_order_heads_count_towards_memory_limits_and_are_sealed_with_the_others(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(NOW)])
    alone = store.status().head_bytes
    store.commit([payload(NOW - MINUTE)])
    assert store.status().head_bytes > 1.5 * alone
    ingesters.now_ns += MINUTE
    store.seal_due()
    assert (store.status().heads, store.status().sealed_heads) == (0, 2)
    ingesters.config |= {"head_max_bytes": 1, "heads_max_bytes": 1}
    full = ingesters.open()
    assert ingesters.opened is not None
    assert ingesters.opened.blocks_written == 2, "room is made while either log is replayed"
    assert full.commit([payload(NOW - MINUTE - 1)]) == [STORED]
    assert full.status().sealed_heads == 1, "a late head over the bound is sealed"
    assert full.commit([payload(NOW + 1)]) == [bytes([AckCode.OVERLOADED])]
    assert full.write_blocks() == 1
    assert full.commit([payload(NOW + 1)]) == [STORED]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.generated
def test_in_order_blocks_never_overlap_and_contain_every_acknowledged_profile(ingesters: Ingesters, seed: int) -> None:
    rng = random.Random(seed)
    store = ingesters.open()
    acknowledged: set[int] = set()
    clock = NOW
    for step in range(120):
        clock += rng.randrange(20 * 10**9)
        times = [clock - rng.choice((0, 1, 10**9, 40 * 10**9, 5 * MINUTE, 30 * MINUTE)) for _ in range(3)]
        (codes,) = store.commit([payload(*times)])
        acknowledged |= {time_ns for time_ns, code in zip(times, codes, strict=True) if code <= AckCode.DUPLICATE}
        if rng.random() < 0.1:
            store.seal_all("test")
        if rng.random() < 0.1:
            sealed_and_written(store)
        if rng.random() < 0.1:
            store = ingesters.open()
        if step % 8 == 7:
            assert held(store).keys() == acknowledged
    sealed_and_written(store)
    blocks = [part for part in store.parts(TENANT) if isinstance(part, Block)]
    spans = sorted((one.min_time_ns, one.max_time_ns) for one in blocks if not one.meta.out_of_order)
    assert len(spans) > 5
    assert all(before[1] < after[0] for before, after in itertools.pairwise(spans))


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize("step_ns", [DAY, -DAY, 5 * MINUTE])
def test_profiles_are_in_order_again_after_a_wrong_clock_is_corrected(
    ingesters: Ingesters, step_ns: int, is_restarted: bool
) -> None:
    ingesters.window_ns = 0
    times = (NOW, NOW + step_ns, NOW + 2 * MINUTE)
    store = ingesters.open()
    for time_ns in times:
        ingesters.now_ns = time_ns
        if is_restarted:
            store.close()
            store = ingesters.open()
        store.seal_due()
        assert store.commit([payload(time_ns)]) == [STORED]
    assert held(store) == once(*times)
    assert (store.status().sealed_heads, store.status().late_heads) == (2, 0)
    assert store.commit([payload(NOW - MINUTE)]) == [TOO_OLD]
