"""On a full disk, pushes are rejected, reads continue and acknowledged data stays. Writes resume when space is free."""

import errno
import itertools
import json
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from ingest.ingester.store import IngesterStore, StoreConfig
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record import encode_record
from tests.support.storage.faulty_files import FaultyFiles
from tests.support.storage.pushes import Group, push, read_rows, samples
from tests.support.waiting import HANG_SECONDS

TENANT = "team-a"
MIB = 1 << 20
STORED, LOG_FAILED = bytes([AckCode.STORED]), bytes([AckCode.LOG_FAILED])
ROOT = Path(__file__).resolve().parents[3]


def new_store(directory: Path, files: FaultyFiles, **config: int) -> IngesterStore:
    numbers = itertools.count()
    bounds = {
        "head_max_bytes": 64 * MIB,
        "heads_max_bytes": 512 * MIB,
        "head_max_age_ns": 3600 * 10**9,
        "wal_segment_bytes": MIB,
        "wal_checkpoint_bytes": 256 * MIB,
        "min_free_disk_bytes": 0,
        **config,
    }
    return IngesterStore(
        StoreConfig(instance="ingester-1", directory=directory, **bounds),
        lambda: 10**9,
        lambda: f"01{next(numbers) + 1000 * len(list(directory.glob('wal/*'))):024d}",
        hash_seed=7,
        window_ns_of=lambda tenant: 10**9,
        files=files,
        is_uploaded=lambda ulid: False,
        on_samples=lambda earliest_ms: None,
    )


def open_store(directory: Path, files: FaultyFiles, **config: int) -> IngesterStore:
    store = new_store(directory, files, **config)
    store.open()
    return store


def payload(number: int) -> bytes:
    record = push(Group(samples(main__work=1), number=number, time_ns=number), tenant=TENANT)
    return encode_record(record.tenant, 0, record.symbols, record.groups)


def held(store: IngesterStore) -> Counter[int]:
    counted: Counter[int] = Counter()
    for part in store.parts(TENANT):
        counted.update({row.time_ns for row in read_rows(part)})
    return counted


def once(*numbers: int) -> Counter[int]:
    return Counter(dict.fromkeys(numbers, 1))


def no_room(files: FaultyFiles) -> None:
    files.room_bytes = 0


def failing_flush(files: FaultyFiles) -> None:
    files.failing["sync_data"] = errno.ENOSPC


def over_quota(files: FaultyFiles) -> None:
    files.failing["writev"] = errno.EDQUOT


def failing_disk(files: FaultyFiles) -> None:
    files.failing["writev"] = files.failing["truncate"] = errno.EIO


def free_space(files: FaultyFiles) -> None:
    files.room_bytes = None
    files.failing.clear()


@pytest.mark.parametrize("fill", [no_room, failing_flush, over_quota, failing_disk])
def test_full_disk_rejects_pushes_serves_reads_and_resumes_when_space_is_free(
    tmp_path: Path, fill: Callable[[FaultyFiles], None]
) -> None:
    files = FaultyFiles()
    store = open_store(tmp_path, files)
    assert store.commit([payload(1)]) == [STORED]
    fill(files)
    for _ in range(3):
        assert store.commit([payload(2), payload(3)]) == [LOG_FAILED, LOG_FAILED]
        assert store.status().read_only
        assert held(store) == once(1)
    free_space(files)
    assert store.commit([payload(2)]) == [STORED]
    assert not store.status().read_only
    assert held(store) == once(1, 2)
    found = held(open_store(tmp_path, FaultyFiles()))
    assert {1, 2} <= found.keys() <= {1, 2, 3}, "what was refused may be there, what was acknowledged is"
    assert set(found.values()) == {1}


@pytest.mark.parametrize("room_bytes", [*range(0, 2400, 60)])
def test_restart_finds_the_acknowledged_profiles_wherever_the_disk_filled_up(tmp_path: Path, room_bytes: int) -> None:
    """A 1-byte head limit makes every commit seal its head, so the disk fills up in both push and marker records."""
    files = FaultyFiles()
    store = open_store(tmp_path, files, head_max_bytes=1)
    files.room_bytes = room_bytes
    acknowledged = [number for number in range(1, 9) if store.commit([payload(number)]) == [STORED]]
    assert held(store) == once(*acknowledged)
    assert held(open_store(tmp_path, FaultyFiles())) == once(*acknowledged)
    free_space(files)
    assert store.commit([payload(9)]) == [STORED]
    assert held(open_store(tmp_path, FaultyFiles())) == once(*acknowledged, 9)


def test_status_is_available_before_the_data_directory_exists(tmp_path: Path) -> None:
    store = new_store(tmp_path / "new", FaultyFiles(), min_free_disk_bytes=1 << 62)
    assert not store.status().read_only
    store.open()
    assert store.status().read_only


def test_tested_disk_sizes_cover_zero_and_several_profiles(tmp_path: Path) -> None:
    counts = []
    for room_bytes in (0, 2340):
        files = FaultyFiles()
        store = open_store(tmp_path / str(room_bytes), files, head_max_bytes=1)
        files.room_bytes = room_bytes
        counts.append(sum(store.commit([payload(number)]) == [STORED] for number in range(1, 9)))
    assert counts[0] == 0
    assert counts[1] >= 3


def test_block_write_on_a_full_disk_leaves_the_head_readable_and_succeeds_later(tmp_path: Path) -> None:
    files = FaultyFiles()
    store = open_store(tmp_path, files)
    store.commit([payload(1)])
    store.seal_all("test")
    no_room(files)
    for _ in range(2):
        with pytest.raises(OSError, match="No space left"):
            store.write_blocks()
        assert held(store) == once(1)
    free_space(files)
    assert store.write_blocks() == 1
    store.truncate_log()
    assert held(store) == held(open_store(tmp_path, FaultyFiles())) == once(1)


class DiskThatFailsAfterARename(FaultyFiles):
    """Renames files and then fails to flush the folder."""

    def replace(self, source: Path, target: Path) -> None:
        super().replace(source, target)
        if target.is_dir():
            self.failing["sync"] = errno.EIO


def test_block_whose_rename_was_not_flushed_is_adopted_after_a_successful_flush(tmp_path: Path) -> None:
    files = DiskThatFailsAfterARename()
    store = open_store(tmp_path, files)
    store.commit([payload(1)])
    store.seal_all("test")
    for _ in range(2):
        with pytest.raises(OSError, match="Input/output"):
            store.write_blocks()
        assert held(store) == once(1)
    free_space(files)
    assert store.write_blocks() == 1
    assert held(store) == once(1)
    assert store.status().sealed_heads == 0


def test_writes_stop_below_the_minimum_free_space(tmp_path: Path) -> None:
    store = open_store(tmp_path, FaultyFiles())
    store.commit([payload(1)])
    store.close()
    tight = open_store(tmp_path, FaultyFiles(), min_free_disk_bytes=1 << 60)
    assert tight.commit([payload(2)]) == [LOG_FAILED]
    assert tight.status().read_only
    assert held(tight) == once(1)


@pytest.mark.parametrize("fill", [no_room, over_quota, failing_disk])
def test_disk_check_detects_recovery_without_a_push(tmp_path: Path, fill: Callable[[FaultyFiles], None]) -> None:
    files = FaultyFiles()
    store = open_store(tmp_path, files)
    fill(files)
    store.commit([payload(1)])
    reason = store.status().read_only_reason
    assert reason.startswith("Cannot write to the WAL")
    store.check_disk()
    assert store.status().read_only, "it takes none yet"
    free_space(files)
    store.check_disk()
    assert (store.status().read_only, store.status().read_only_reason) == (False, "")
    assert not list(tmp_path.glob("probe*"))


def test_disk_check_detects_low_space_before_a_push_does(tmp_path: Path) -> None:
    files = FaultyFiles()
    store = open_store(tmp_path, files, min_free_disk_bytes=512 * MIB)
    assert store.status().read_only_since_ms is None
    files.free = 100 * MIB
    status = store.status()
    assert status.read_only_reason == f"{tmp_path} has 100 MiB free, less than the 512 MiB that must stay free."
    assert status.read_only_since_ms == store.status().read_only_since_ms is not None
    assert store.commit([payload(1)]) == [LOG_FAILED]
    files.free = 600 * MIB
    store.check_disk()
    assert not store.status().read_only


def test_process_with_a_zero_file_size_limit_still_serves_reads(tmp_path: Path) -> None:
    """A real write error from the kernel: the process's file size limit is set to zero, then lifted."""
    done = subprocess.run(
        [sys.executable, "-m", "tests.support.storage.full_disk_child", str(tmp_path)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=HANG_SECONDS,
    )
    assert done.returncode == 9, done.stderr
    said = json.loads(done.stdout.splitlines()[-1])
    assert "File too large" in said.pop("reason")
    assert said == {
        "before": AckCode.STORED,
        "full": [AckCode.LOG_FAILED] * 3,
        "round while full": False,
        "read while full": 1,
        "still read-only": True,
        "read-only after a round": False,
        "with room": AckCode.STORED,
        "round with room": True,
        "last": AckCode.STORED,
    }
    assert {1, 2, 3} <= held(open_store(tmp_path / "ingester", FaultyFiles())).keys()


def test_the_store_is_read_only_for_as_long_as_its_wal_fails(tmp_path: Path) -> None:
    store = new_store(tmp_path, FaultyFiles())
    store.open()
    (tmp_path / "wal").rmdir()
    (tmp_path / "wal").touch()  # the rest of the disk still works
    assert store.commit([payload(1)]) == [LOG_FAILED]
    store.check_disk()
    assert "Cannot write to the WAL" in store.status().read_only_reason
    (tmp_path / "wal").unlink()
    store.check_disk()
    assert not store.status().read_only
    assert store.commit([payload(1)]) == [STORED]
    store.close()
