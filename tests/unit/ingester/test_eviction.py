"""Uploaded blocks are evicted after local retention, or earlier when disk space is low. Other blocks stay."""

import os
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from ingest.ingester.eviction import ROOM_FACTOR, make_room
from ingest.ingester.local_blocks import UPLOADED_MARK
from ingest.ingester.store import IngesterStore
from tests.support.storage.faulty_files import FaultyFiles
from tests.support.storage.stores import MIB, TENANT, Ingesters, held, once, payload


class Disk:
    """Frees a fixed amount for each deleted block."""

    def __init__(self, free: int, freed_by_each: int) -> None:
        self.free = free
        self.deleted: list[str] = []
        self._freed_by_each = freed_by_each

    def evict(self, ulid: str) -> None:
        self.deleted.append(ulid)
        self.free += self._freed_by_each


@pytest.mark.parametrize(
    ("free", "freed_by_each", "wanted", "deleted"),
    [
        (100, 50, 100, []),
        (101, 50, 100, []),
        # Going from 0 to 100 free takes the two oldest blocks.
        (0, 50, 100, ["a", "b"]),
        (99, 50, 100, ["a"]),
        # Eviction stops after a deletion that frees nothing.
        (0, 0, 100, ["a"]),
        (0, -1, 100, ["a"]),
        # All blocks are evicted, even though that does not free enough.
        (0, 10, 100, ["a", "b", "c"]),
        # No minimum of free space.
        (0, 50, 0, []),
    ],
)
def test_oldest_blocks_are_evicted_one_at_a_time_while_that_frees_needed_space(
    free: int, freed_by_each: int, wanted: int, deleted: Sequence[str]
) -> None:
    disk = Disk(free, freed_by_each)
    assert make_room(["a", "b", "c"], lambda: disk.free, wanted, disk.evict) == len(deleted)
    assert disk.deleted == deleted


@pytest.fixture
def ingesters(tmp_path: Path) -> Ingesters:
    made = Ingesters(tmp_path / "ingester")
    made.config = {"min_free_disk_bytes": 100 * MIB}
    return made


def three_blocks(store: IngesterStore) -> list[Path]:
    """Write three blocks; return their directories, oldest first."""
    for number in range(3):
        store.commit([payload(number)])
        store.seal_all("test")
        store.write_blocks()
        store.truncate_log()
    return [block.directory for block in store.blocks.to_upload()]


def test_only_uploaded_and_expired_blocks_are_evicted(ingesters: Ingesters) -> None:
    store = ingesters.open()
    expired, fresh, not_uploaded = three_blocks(store)
    for path, uploaded_at in ((expired, 1000.0), (fresh, 2000.0)):
        store.blocks.mark_uploaded(path)
        os.utime(path / UPLOADED_MARK, (uploaded_at, uploaded_at))
    os.utime(not_uploaded, (0, 0))
    assert store.blocks.evictable(uploaded_before_seconds=1500.0) == [expired.name]
    store.evict([expired.name])
    assert held(store) == once(1, 2)
    assert not expired.exists()
    assert held(ingesters.open()) == once(1, 2)


class Shrinking(FaultyFiles):
    """A disk whose free space grows by 80 MiB with each block that is gone."""

    def __init__(self, blocks: Path, say: Callable[[int], int]) -> None:
        super().__init__()
        self._blocks = blocks
        self._say = say

    def free_bytes(self, path: Path) -> int:
        return self._say(len(list(self._blocks.glob("*/*/meta.json"))))


def test_low_disk_space_evicts_only_uploaded_blocks_early(ingesters: Ingesters) -> None:
    ingesters.files = Shrinking(ingesters.directory / "blocks", lambda blocks: (100 + 80 * (3 - blocks)) * MIB)
    store = ingesters.open()
    first, second, third = three_blocks(store)
    assert store.make_room() == 0, "nothing is uploaded: nothing may go"
    store.blocks.mark_uploaded(second)
    store.blocks.mark_uploaded(third)
    assert store.make_room() == 2, f"from 100 to 260 MiB; {ROOM_FACTOR} times 100 MiB are wanted"
    assert first.exists()
    assert held(store) == once(0)
    assert [part.part_id for part in store.parts(TENANT)] == [first.name]


def test_nothing_is_evicted_with_enough_free_space(ingesters: Ingesters) -> None:
    ingesters.files = Shrinking(ingesters.directory / "blocks", lambda blocks: 200 * MIB)
    store = ingesters.open()
    for path in three_blocks(store):
        store.blocks.mark_uploaded(path)
    assert store.make_room() == 0
