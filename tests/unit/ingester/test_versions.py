"""No release deletes what a later one has acknowledged: it stops instead."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
import xxhash

from ingest.ingester.directory_lock import DirectoryInUseError
from ingest.ingester.ingester_lock import OLDEST_VERSION, VERSION_FILE, IngesterLock
from ingest.ingester.local_blocks import UPLOADED_MARK
from ingest.storage.files.errors import NewerFormatError
from ingest.storage.wal.format import RecordKind
from ingest.storage.wal.writer import WalWriter
from tests.support.storage.stores import MIB, Ingesters, held, once, payload


def contents(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def changed_record(offset: int, new: bytes) -> bytes:
    record = payload(3)
    return record[:offset] + new + record[offset + len(new) :]


@pytest.mark.parametrize("log", ["wal", "wbl", "metrics"])
@pytest.mark.parametrize(
    "record",
    [
        pytest.param(lambda: (RecordKind.PUSH, changed_record(0, b"PWRX")), id="magic"),
        pytest.param(lambda: (RecordKind.PUSH, changed_record(4, b"\x09")), id="version"),
        pytest.param(lambda: (RecordKind.PUSH, changed_record(6, b"\x02")), id="flags"),
        pytest.param(lambda: (200, b"{}"), id="kind"),
    ],
)
def test_an_unknown_record_stops_the_start(tmp_path: Path, log: str, record: Callable[[], tuple[int, bytes]]) -> None:
    ingesters = Ingesters(tmp_path)
    store = ingesters.open()
    store.commit([payload(1)])
    store.close()
    writer = WalWriter(tmp_path / log, MIB)
    writer.append([record()])
    writer.close()
    before = contents(tmp_path)

    with pytest.raises(NewerFormatError, match=r"WAL segment \d has a record of .* unknown .* Nothing was deleted"):
        ingesters.open()

    assert contents(tmp_path) == before


def block_of_version_8(ingesters: Ingesters, is_intact: bool) -> Path:
    store = ingesters.open()
    store.commit([payload(1)])
    store.seal_all("test")
    store.write_blocks()
    store.truncate_log()
    store.commit([payload(2)])
    store.close()
    [path] = ingesters.directory.rglob("meta.json")
    meta = json.loads(path.read_bytes()) | {"version": 8}
    if is_intact:
        del meta["xxh64"]
        meta["xxh64"] = xxhash.xxh64_hexdigest(json.dumps(meta, sort_keys=True, separators=(",", ":")).encode())
    path.write_text(json.dumps(meta))
    return path.parent


def test_an_unknown_block_stops_the_start_unless_it_is_uploaded(tmp_path: Path) -> None:
    ingesters = Ingesters(tmp_path)
    block = block_of_version_8(ingesters, is_intact=True)
    before = contents(tmp_path)

    with pytest.raises(NewerFormatError, match=block.name):
        ingesters.open()
    assert contents(tmp_path) == before

    (block / UPLOADED_MARK).touch()
    assert held(ingesters.open()) == once(2)


def test_a_corrupt_version_number_is_only_damage(tmp_path: Path) -> None:
    ingesters = Ingesters(tmp_path)
    block_of_version_8(ingesters, is_intact=False)
    assert ingesters.open().status().damaged_blocks == 1


@pytest.mark.parametrize("version", ["0.9.0", "0.10.1"])
def test_a_release_older_than_the_directory_states_is_rejected(tmp_path: Path, version: str) -> None:
    (tmp_path / VERSION_FILE).write_text("0.10.2\n")
    with pytest.raises(NewerFormatError, match=f"needs phlareweb 0.10.2 or later, but this is {version}"):
        IngesterLock(tmp_path, version).acquire()
    assert contents(tmp_path) == {tmp_path / VERSION_FILE: b"0.10.2\n"}


def test_one_ingester_at_a_time_opens_a_directory_and_states_its_oldest_release(tmp_path: Path) -> None:
    (tmp_path / "lock").mkdir()  # as the preceding release leaves it after a crash
    first, second = IngesterLock(tmp_path, OLDEST_VERSION), IngesterLock(tmp_path, OLDEST_VERSION)
    first.acquire()
    with pytest.raises(DirectoryInUseError):
        second.acquire()
    first.release()
    second.acquire()
    second.release()
    assert (tmp_path / VERSION_FILE).read_text() == f"{OLDEST_VERSION}\n"
