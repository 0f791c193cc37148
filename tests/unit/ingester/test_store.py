"""Acknowledged data is in the store exactly once after a crash at any stage."""

import shutil
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from ingest.ingester.store import IngesterStore
from ingest.profiles.labels.selector import matchers_to_json
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record import encode_record
from ingest.profiles.sample_filter import SampleFilter
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import ReadOp, ReadRequest
from ingest.storage.wal.format import SEGMENT_HEADER_BYTES
from tests.soak.replay import MIB, Run, measure
from tests.support.storage.pushes import ALWAYS, Group, Sample, plain, push, read_names
from tests.support.storage.stores import DUPLICATE, STORED, TENANT, Ingesters, held, once, payload
from tests.support.waiting import HANG_SECONDS


@pytest.fixture
def ingesters(tmp_path: Path) -> Ingesters:
    return Ingesters(tmp_path / "ingester")


def test_committed_data_survives_a_crash(ingesters: Ingesters) -> None:
    store = ingesters.open()
    assert store.commit([payload(1, 2), payload(3)]) == [STORED * 2, STORED]
    assert held(store) == once(1, 2, 3)
    assert held(ingesters.open()) == once(1, 2, 3)


def test_duplicate_is_recognised_before_and_after_a_crash(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(1)])
    assert store.commit([payload(1)]) == [DUPLICATE]
    store = ingesters.open()
    assert store.commit([payload(1), payload(2)]) == [DUPLICATE, STORED]
    assert held(store) == once(1, 2)


def to_open(store: IngesterStore) -> None:
    """Leave the head open."""


def to_sealed(store: IngesterStore) -> None:
    store.seal_all("test")


def to_written(store: IngesterStore) -> None:
    store.seal_all("test")
    store.write_blocks()


def to_truncated(store: IngesterStore) -> None:
    to_written(store)
    store.truncate_log()


@pytest.mark.parametrize("advance", [to_open, to_sealed, to_written, to_truncated])
def test_every_profile_is_read_once_wherever_its_head_stood_at_the_crash(
    ingesters: Ingesters, advance: Callable[[IngesterStore], None]
) -> None:
    store = ingesters.open()
    store.commit([payload(1, 2)])
    advance(store)
    store.commit([payload(3)])
    assert held(store) == once(1, 2, 3)
    again = ingesters.open()
    assert held(again) == once(1, 2, 3)
    again.commit([payload(4)])
    assert held(ingesters.open()) == once(1, 2, 3, 4)


def test_a_head_keeps_its_identifier_over_a_crash(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(1)])
    before = [part.part_id for part in store.parts(TENANT)]
    assert [part.part_id for part in ingesters.open().parts(TENANT)] == before
    store.seal_all("test")
    store.write_blocks()
    assert [part.part_id for part in store.parts(TENANT)] == before


def test_wal_is_truncated_only_for_written_heads(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(1), payload(2, tenant="other")])
    store.seal([TENANT], "test")
    store.commit([payload(3)])
    store.write_blocks()
    store.truncate_log()
    again = ingesters.open()
    assert held(again) == once(1, 3)
    assert held(again, "other") == once(2)
    again.seal_all("test")
    again.write_blocks()
    again.truncate_log()
    assert again.status().wal_bytes <= SEGMENT_HEADER_BYTES * 2
    assert held(ingesters.open()) == once(1, 3)


def test_a_head_that_grew_too_large_is_sealed_and_the_next_push_opens_another(ingesters: Ingesters) -> None:
    ingesters.config = {"head_max_bytes": 1}
    store = ingesters.open()
    for number in range(3):
        store.commit([payload(number)])
    assert store.status().sealed_heads == 3
    assert held(store) == once(0, 1, 2)


def test_block_writer_is_notified_of_a_head_sealed_for_its_size(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(0)])
    store.seal_all("test")
    assert not store.has_sealed_for_size
    ingesters.config = {"head_max_bytes": 1}
    store = ingesters.open()
    store.commit([payload(1)])
    assert store.has_sealed_for_size
    assert store.status().sealed_heads == 2


def test_writes_are_rejected_as_overload_while_sealed_heads_fill_the_memory(ingesters: Ingesters) -> None:
    ingesters.config = {"head_max_bytes": 1, "heads_max_bytes": 1}
    store = ingesters.open()
    store.commit([payload(1)])
    assert store.commit([payload(2)]) == [bytes([AckCode.OVERLOADED])]
    store.write_blocks()
    assert store.commit([payload(2)]) == [STORED]


def test_full_disk_makes_the_ingester_read_only_until_space_is_free(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(1)])
    ingesters.config = {"min_free_disk_bytes": 1 << 62}
    full = ingesters.open()
    assert full.commit([payload(2)]) == [bytes([AckCode.LOG_FAILED])]
    assert full.status().read_only
    assert held(full) == once(1)
    ingesters.config = {}
    assert ingesters.open().commit([payload(2)]) == [STORED]


def test_damaged_record_does_not_affect_the_rest_of_its_payload(ingesters: Ingesters) -> None:
    good, bad = payload(1), bytearray(payload(2))
    bad[-3] ^= 0xFF
    store = ingesters.open()
    codes = store.commit([good + bytes(bad) + payload(3)])
    assert codes == [bytes([AckCode.STORED, AckCode.DAMAGED, AckCode.STORED])]
    assert held(store) == once(1, 3)
    assert held(ingesters.open()) == once(1, 3)


def test_heads_are_sealed_at_their_age(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(1)])
    store.seal_due()
    assert store.status().sealed_heads == 0
    ingesters.now_ns += 3600 * 10**9
    store.seal_due()
    assert store.status().sealed_heads == 1


def test_damaged_block_is_quarantined_and_does_not_prevent_startup(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(1)])
    to_truncated(store)
    store.commit([payload(2)])
    (block,) = (ingesters.directory / "blocks").glob("*/*/profiles.parquet")
    block.write_bytes(block.read_bytes()[:-1])
    assert held(ingesters.open()) == once(2)


def test_an_interrupted_deletion_of_a_block_leaves_no_block(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(1)])
    to_truncated(store)
    (meta,) = (ingesters.directory / "blocks").glob("*/*/meta.json")
    meta.unlink()
    assert ingesters.open().parts(TENANT) == []
    assert not meta.parent.exists()


def copies(directory: Path, target: Path) -> Iterator[Path]:
    """Yield a copy of the directory for each length its newest segment could have been cut to by a crash."""
    newest = max((directory / "wal").glob("*.wal"))
    whole = newest.stat().st_size
    for size in [*range(0, whole, 97), whole]:
        shutil.rmtree(target, ignore_errors=True)
        shutil.copytree(directory, target)
        cut = target / "wal" / newest.name
        with cut.open("r+b") as opened:
            opened.truncate(size)
        yield target


def test_wal_truncated_anywhere_replays_a_prefix_of_the_commits(ingesters: Ingesters, tmp_path: Path) -> None:
    store = ingesters.open()
    for number in range(1, 8):
        store.commit([payload(number)])
    store.close()
    seen: set[int] = set()
    for directory in copies(ingesters.directory, tmp_path / "copy"):
        found = held(Ingesters(directory).open())
        assert found == once(*range(1, len(found) + 1))
        seen.add(len(found))
    assert seen == set(range(8))


def test_a_head_without_rows_is_not_sealed_and_takes_the_next_push(ingesters: Ingesters) -> None:
    store = ingesters.open()
    nothing = push(Group((Sample(plain("main"), (0, 0)),), number=1, time_ns=1), tenant=TENANT)
    assert store.commit([encode_record(TENANT, 0, nothing.symbols, nothing.groups)]) == [STORED]
    for _ in range(2):
        store.seal_all("flush")
        assert store.write_blocks() == 0
    assert (store.status().heads, store.status().sealed_heads) == (1, 0)
    assert list((ingesters.directory / "blocks").rglob("*.parquet")) == []
    store.commit([payload(2)])
    store.seal_all("flush")
    assert store.write_blocks() == 1
    assert held(store) == once(2)
    assert len(list((ingesters.directory / "blocks").glob("*/*/meta.json"))) == 1


def label_names(store: IngesterStore, tenant: str) -> list[str]:
    request = ReadRequest(ReadOp.LABEL_NAMES, tenant, matchers_to_json(()), 0, 1000)
    return execute_read(request, store.parts(tenant)).strings


def test_unknown_tenant_has_no_labels_and_is_created_only_by_a_push(ingesters: Ingesters) -> None:
    store = ingesters.open()
    assert store.commit([payload(1, tenant="team-a")]) == [STORED]
    before = store.status()
    assert label_names(store, "team-b") == []
    # Other processes write to the same disk.
    assert replace(store.status(), disk_free_bytes=before.disk_free_bytes) == before
    assert (before.heads, before.wal_segments) == (1, 1)
    assert "service_name" in label_names(store, "team-a")
    assert list((ingesters.directory / "blocks").iterdir()) == []


def test_label_values_are_isolated_per_tenant(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([payload(1, tenant="team-a"), payload(2, tenant="team-b")])
    store.seal(["team-b"], "test")
    store.write_blocks()
    for tenant, number in (("team-a", 1), ("team-b", 2)):
        request = ReadRequest(ReadOp.DIGESTS, tenant, matchers_to_json(()), number, number + 1)
        assert len(execute_read(request, store.parts(tenant)).digests) == 1
        other = ReadRequest(ReadOp.DIGESTS, tenant, matchers_to_json(()), 3 - number, 4 - number)
        assert execute_read(other, store.parts(tenant)).digests == []


TRACE = 0x7C9E66797425440DE944BE07FC1F90AE


def traced() -> bytes:
    samples = (Sample(plain("main", "work"), (1, 0), span=7, trace=TRACE), Sample(plain("main", "wait"), (2, 0)))
    record = push(Group(samples, number=9, time_ns=9), tenant=TENANT)
    return encode_record(record.tenant, 0, record.symbols, record.groups)


def of_trace(store: IngesterStore) -> dict[tuple[str, ...], int]:
    found: dict[tuple[str, ...], int] = {}
    for part in store.parts(TENANT):
        rows = part.rows(part.select_series(()), *ALWAYS).row_index
        choice = SampleFilter(traces=(TRACE.to_bytes(16, "big"),))
        found |= read_names(part.merge(rows, by_name=True, choice=choice))
    return found


@pytest.mark.parametrize("advance", [to_open, to_truncated])
def test_trace_ids_outlive_a_crash(ingesters: Ingesters, advance: Callable[[IngesterStore], None]) -> None:
    store = ingesters.open()
    # A record without traces before and after it in the same message and log.
    assert store.commit([payload(1) + traced(), payload(2)]) == [STORED * 2, STORED]
    assert of_trace(store) == {("main", "work"): 1}
    advance(store)
    assert of_trace(store) == {("main", "work"): 1}
    assert of_trace(ingesters.open()) == {("main", "work"): 1}


ROUNDS = 25


def test_read_sees_all_earlier_acknowledged_profiles_exactly_once(ingesters: Ingesters) -> None:
    store = ingesters.open()
    acknowledged = 0
    done = threading.Event()
    wrong: list[str] = []
    reads = Counter[str]()

    def read() -> None:
        try:
            while not done.is_set():
                before = acknowledged
                found = held(store)
                missing = set(range(1, before + 1)) - found.keys()
                if missing or set(found.values()) - {1}:
                    wrong.append(f"{before} acknowledged, missing {missing}, counts {set(found.values())}")
                reads["all"] += 1
        except BaseException as error:
            wrong.append(repr(error))

    readers = [threading.Thread(target=read) for _ in range(2)]
    for reader in readers:
        reader.start()
    for number in range(1, ROUNDS + 1):
        store.commit([payload(number)])
        acknowledged = number
        if number % 2 == 0:
            store.seal_all("flush")
        if number % 4 == 0:
            store.write_blocks()
            store.truncate_log()
    done.set()
    for reader in readers:
        reader.join(HANG_SECONDS)
    assert wrong == []
    assert reads["all"] >= 1
    assert held(store) == Counter(dict.fromkeys(range(1, ROUNDS + 1), 1))
    assert store.status().local_blocks == ROUNDS // 4 * 2


@pytest.mark.slow
def test_32_mib_of_wal_replay_within_the_memory_used_to_write_them(tmp_path: Path) -> None:
    found = measure(Run(32 * MIB, head_max_bytes=MIB, heads_max_bytes=4 * MIB, segment_bytes=2 * MIB), tmp_path)
    print(found)
    assert found["log_mib"] >= 32
    assert found["profiles_found"] == found["profiles"]
    assert found["blocks_written"] > 4, "the heads of the whole log would not have fitted"
    assert found["peak_replay_mib"] <= found["peak_before_mib"]
