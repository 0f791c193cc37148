"""A WAL that was truncated or damaged anywhere replays the remaining records exactly once."""

import os
import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path

import msgspec
import pytest

from ingest.ingester.marks import HeadMark
from ingest.ingester.store import IngesterStore
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.record.record import decode_record, iter_records
from ingest.storage.wal.format import RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES, RecordKind, segment_name
from ingest.storage.wal.reader import WalRecord, replay
from tests.support.storage.pushes import read_rows
from tests.support.storage.stores import STORED, Ingesters, held, once, payload

TENANTS = ("team-a", "team-b")
#: Records of the log that :func:`filled` leaves.
RECORDS = 11


def filled(directory: Path, with_blocks: bool) -> Ingesters:
    """Return ingesters whose WAL has pushes, opened heads and sealed heads.

    If ``with_blocks`` is true, the sealed heads are also written to blocks.
    """
    ingesters = Ingesters(directory)
    store = ingesters.open()
    store.commit([payload(1), payload(2, tenant="team-b")])
    store.seal(["team-a"], "test")
    store.commit([payload(3, 4)])
    store.seal_all("test")
    store.commit([payload(5, tenant="team-b")])
    if with_blocks:
        store.write_blocks()
    store.close()
    return ingesters


def rows_of(record: WalRecord) -> dict[str, set[int]]:
    rows: dict[str, set[int]] = {tenant: set() for tenant in TENANTS}
    if record.kind == RecordKind.PUSH:
        for view in iter_records(record.data):
            push = decode_record(view)
            rows[push.tenant] |= {group.time_ns for group in push.groups}
    return rows


def flip(directory: Path, record: WalRecord) -> None:
    path = directory / "wal" / segment_name(record.segment)
    content = bytearray(path.read_bytes())
    content[record.offset + RECORD_HEADER_BYTES + len(record.data) // 2] ^= 1
    path.write_bytes(content)


@pytest.mark.parametrize("with_blocks", [False, True], ids=["heads only", "blocks written"])
def test_every_other_row_is_there_whichever_record_is_damaged(tmp_path: Path, with_blocks: bool) -> None:
    ingesters = filled(tmp_path / "whole", with_blocks)
    records = list(replay(ingesters.directory / "wal", repair=False))
    assert len(records) == RECORDS
    whole = ingesters.open()
    blocks = {
        tenant: {row.time_ns for block in whole.blocks.of(tenant) for row in read_rows(block)} for tenant in TENANTS
    }
    for number, damaged in enumerate(records):
        copy = tmp_path / f"damaged-{number}"
        shutil.copytree(ingesters.directory, copy)
        flip(copy, damaged)
        store = Ingesters(copy).open()
        for tenant in TENANTS:
            sound = {time_ns for record in records if record is not damaged for time_ns in rows_of(record)[tenant]}
            found = held(store, tenant)
            assert set(found) == sound | blocks[tenant], (damaged.kind, number)
            if not with_blocks:
                assert set(found.values()) <= {1}, "without a block nothing can be in two places"
        assert store.commit([payload(9)]) == [STORED]
        assert held(Ingesters(copy).open())[9] == 1


def test_head_whose_open_record_is_damaged_gets_a_new_id_and_keeps_its_rows(tmp_path: Path) -> None:
    ingesters = filled(tmp_path / "whole", with_blocks=False)
    names = {part.part_id for part in ingesters.open().parts("team-a")}
    opening = next(
        record for record in replay(ingesters.directory / "wal", repair=False) if record.kind == RecordKind.HEAD_OPEN
    )
    flip(ingesters.directory, opening)
    store = ingesters.open()
    assert held(store) == once(1, 3, 4)
    assert ingesters.opened is not None
    assert ingesters.opened.wal.replayed.orphans == 1
    assert len({part.part_id for part in store.parts("team-a")} & names) == len(names) - 1


CPU_ONLY = [Matcher("__type__", "=", "cpu")]  # a profile has a row for each of its two sample types


class Expected:
    """A naive model of the state after replaying a prefix of the WAL."""

    def __init__(self, records: Iterable[WalRecord]) -> None:
        #: tenant -> ULID of a head that holds something -> times of its profiles
        self.rows: dict[str, dict[str, list[int]]] = {tenant: {} for tenant in TENANTS}
        self.open: dict[str, str] = {}  #: tenant -> ULID of its open head
        self.sealed: set[str] = set()
        for record in records:
            self.take(record)

    def take(self, record: WalRecord) -> None:
        if record.kind == RecordKind.PUSH:
            for view in iter_records(record.data):
                push = decode_record(view)
                times = self.rows[push.tenant].setdefault(self.open[push.tenant], [])
                times += [group.time_ns for group in push.groups]
            return
        mark = msgspec.json.decode(record.data, type=HeadMark)
        if record.kind == RecordKind.HEAD_OPEN:
            self.open[mark.tenant] = mark.ulid
        elif record.kind == RecordKind.HEAD_SEALED:
            self.sealed.add(self.open.pop(mark.tenant))


def fill(ingesters: Ingesters) -> None:
    """Leave a log of two segments with pushes, opened heads and sealed heads of two tenants."""
    store = ingesters.open()
    store.commit([payload(1), payload(2, tenant="team-b")])
    store.seal(["team-a"], "test")
    store.commit([payload(3)])
    store.seal_all("test")
    store.close()


def fill_late(ingesters: Ingesters) -> None:
    """Write a log of out-of-order profiles next to a log of in-order profiles."""
    ingesters.config = {"head_max_age_ns": 2}
    store = ingesters.open()
    store.commit([payload(100), payload(50), payload(60)])
    store.seal_all("test")
    store.close()


def cuts(directory: Path, target: Path, at: Callable[[int, int], bool], log: str) -> Iterator[tuple[Path, int, int]]:
    """Yield (copy of the directory, segment, remaining length) for each chosen truncation point of the log.

    Segments after the truncated one are removed, so the log simply ends at that point.
    """
    segments = sorted((directory / log).glob("*.wal"))
    shutil.copytree(directory, target)
    for segment in segments:
        (target / log / segment.name).unlink()
    for number, segment in enumerate(segments, 1):
        content = segment.read_bytes()
        for size in range(len(content) + 1):
            if at(number, size):
                (target / log / segment.name).write_bytes(content[:size])
                yield target, number, size
        (target / log / segment.name).write_bytes(content)


def end_of(record: WalRecord) -> tuple[int, int]:
    """Return a record's segment and the offset just past its end."""
    return record.segment, record.offset + RECORD_HEADER_BYTES + len(record.data)


def heads_of(store: IngesterStore, tenant: str) -> tuple[set[str], Counter[int]]:
    """Return the names of a tenant's heads that hold something, and how often each of their profiles is there."""
    heads = [part for part in store.parts(tenant) if not store.blocks.has(part.part_id)]
    return {head.part_id for head in heads}, Counter(row.time_ns for head in heads for row in read_rows(head, CPU_ONLY))


def records_of(directory: Path, log: str) -> list[WalRecord]:
    return list(replay(directory / log, repair=False))


def recognizer(records: Iterable[WalRecord]) -> Callable[[int, int], bool]:
    """Choose the truncation points in and near each record header, and only some in the data, where all are alike."""
    edges = {
        (segment, size + shift)
        for record in records
        for segment, size in ((record.segment, record.offset), end_of(record))
        for shift in range(-1, RECORD_HEADER_BYTES + 2)
    }
    return lambda segment, size: size < SEGMENT_HEADER_BYTES or size % 32 == 0 or (segment, size) in edges


def check_cuts(
    ingesters: Ingesters,
    target: Path,
    at: Callable[[int, int], bool],
    in_blocks: Collection[str] = (),
    log: str = "wal",
) -> int:
    """Open a store on each truncated log and compare it with the model. Heads in ``in_blocks`` have complete blocks."""
    (other,) = {"wal", "wbl"} - {log}
    untouched = Expected(records_of(ingesters.directory, other))
    records = records_of(ingesters.directory, log)
    assert {record.kind for record in records} == {RecordKind.PUSH, RecordKind.HEAD_OPEN, RecordKind.HEAD_SEALED}
    checked = 0
    for directory, segment, size in cuts(ingesters.directory, target, at, log):
        whole = Expected([record for record in records if end_of(record) <= (segment, size)])
        store = Ingesters(directory).open()
        where = f"cut at byte {size} of segment {segment}"
        for tenant in TENANTS:
            rows = {**untouched.rows[tenant], **whole.rows[tenant]}
            rows = {ulid: times for ulid, times in rows.items() if ulid not in in_blocks}
            once = Counter(time_ns for times in rows.values() for time_ns in times)
            assert heads_of(store, tenant) == (set(rows), once), where
        assert store.status().sealed_heads == len((untouched.sealed | whole.sealed) - set(in_blocks)), where
        checked += 1
    return checked


@pytest.fixture
def quick_path(tmp_path: Path) -> Iterator[Path]:
    """A directory in memory, if available, because each of the thousands of truncated logs is flushed."""
    in_memory = Path("/dev/shm")
    if not os.access(in_memory, os.W_OK):
        yield tmp_path
        return
    with tempfile.TemporaryDirectory(dir=in_memory) as made:
        yield Path(made)


def test_each_cut_gives_the_heads_and_rows_of_the_whole_records_before_it(quick_path: Path) -> None:
    ingesters = Ingesters(quick_path / "ingester")
    fill(ingesters)
    records = records_of(ingesters.directory, "wal")
    assert {record.segment for record in records} == {1, 2}
    assert check_cuts(ingesters, quick_path / "copy", recognizer(records)) > RECORD_HEADER_BYTES * len(records)


def test_truncating_the_write_behind_log_anywhere_does_not_affect_in_order_profiles(quick_path: Path) -> None:
    ingesters = Ingesters(quick_path / "ingester")
    fill_late(ingesters)
    records = records_of(ingesters.directory, "wbl")
    assert check_cuts(ingesters, quick_path / "copy", recognizer(records), log="wbl") > RECORD_HEADER_BYTES * len(
        records
    )


def test_heads_whose_block_is_complete_stay_out_of_memory_wherever_the_log_ends(tmp_path: Path) -> None:
    ingesters = Ingesters(tmp_path / "ingester")
    fill(ingesters)
    ends = {end_of(record) for record in records_of(ingesters.directory, "wal")}
    store = ingesters.open()
    assert store.write_blocks() == 3
    in_blocks = {part.part_id for tenant in TENANTS for part in store.parts(tenant)}
    checked = check_cuts(
        ingesters,
        tmp_path / "copy",
        lambda segment, size: any((segment, size + shift) in ends for shift in (-1, 0, 1)),
        in_blocks,
    )
    assert checked >= 3 * len(ends) - 2
