"""Backup and restore with real blocks and folders, and a fake database whose content is one word."""

import json
import os
import shutil
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.generations import RETAINED_DAYS, read_generations
from ingest.maintenance.backup.restore import RestoreTarget, restore, restore_database
from ingest.maintenance.backup.service import BackupResult, BackupSource, back_up
from ingest.operations.identity import DELETIONS_FOLDER, BucketIdentity, DatabaseIdentity
from ingest.storage.files.bucket import LocalBucket
from ingest.storage.files.errors import BucketError
from tests.support.archive.stored import damage, merge, profile, upload
from tests.support.storage.memory_bucket import MemoryBucket

NOW = datetime(2026, 12, 20, 8, tzinfo=UTC)
SYMBOLS = "team-a/debuginfo/ab12/symbols"
ROLLUP = f"team-a/rollups/{'0' * 26}/functions.parquet"


def quietly(done: Iterator[object], _total: int) -> Iterable[object]:
    return done


@dataclass
class WordDatabase:
    """A database whose content is one word."""

    word: str = ""
    catalogue: dict[str, bool] = field(default_factory=dict)
    kind: str = "sqlite"

    def copy(self, target: Path) -> None:
        target.write_text(self.word)

    def blocks(self) -> Mapping[str, bool]:
        return dict(self.catalogue)

    def stored_profiles(self) -> int:
        return 3 * sum(self.catalogue.values())

    def is_empty(self) -> bool:
        return not self.word

    def check_copy(self, source: Path) -> None:
        assert source.is_file()

    def quarantine(self, folder: Path) -> None:
        folder.write_text(self.word)

    def restore(self, source: Path) -> None:
        self.word = source.read_text()


class Scene:
    """An installation with two blocks, a roll-up and symbols, and the folder of its backup."""

    def __init__(self, root: Path) -> None:
        self.root, self.folder = root, root / "backup"
        self.on_download: Callable[[str], None] = lambda key: None
        self.bucket = MemoryBucket(before=lambda action, key: self.on_download(key) if action == "download" else None)
        self.database = WordDatabase("one")
        self.blocks = upload(root / "made" / "team-a", map(profile, range(6)), 1, replicas=2)
        self.store(self.blocks)
        self.block = f"team-a/{self.blocks[0].name}"
        self.file = f"{self.block}/profiles.parquet"
        self.bucket.objects |= {SYMBOLS: b"first", ROLLUP: self.bucket.objects[self.file]}
        files = {"secret_key": b"key", "admin_token": b"token", "settings.env": b""}
        identity = DatabaseIdentity("database", "bucket")
        self.source = BackupSource(self.database, self.bucket, identity, lambda: None, files, "1")

    def store(self, blocks: Iterable[Path]) -> None:
        for block in blocks:
            self.database.catalogue[f"team-a/{block.name}"] = True
            for file in block.iterdir():
                self.bucket.put(f"team-a/{block.name}/{file.name}", file)

    def compact(self) -> None:
        self.bucket.objects = {key: self.bucket.objects[key] for key in (SYMBOLS, ROLLUP)}
        self.database.catalogue.clear()
        self.store(merge(self.root / "made" / "team-a", self.blocks, 100))

    def back_up(self, hours: int = 0) -> BackupResult:
        return back_up(self.folder, self.source, lambda: NOW + timedelta(hours=hours), quietly)

    def restored(self, number: int | None = None, skip_damaged: bool = False) -> tuple[str, dict[str, bytes]]:
        database, bucket = WordDatabase(), MemoryBucket()
        restore(self.folder, RestoreTarget(database, bucket, self.root, lambda: None), quietly, number, skip_damaged)
        return database.word, bucket.objects

    def mirror(self) -> dict[str, bytes]:
        mirror = LocalBucket(self.folder / "bucket")
        return {key: mirror.get(key) for key in mirror.list("")}

    def state(self) -> tuple[str, dict[str, bytes]]:
        return self.database.word, dict(self.bucket.objects)


@pytest.fixture
def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Scene:
    monkeypatch.setattr(os, "sync", lambda: None)  # it would wait for the writes of all other tests
    return Scene(tmp_path)


def test_each_generation_restores_the_state_of_its_run(scene: Scene) -> None:
    scene.back_up()
    first = scene.state()
    scene.compact()
    scene.database.word, scene.bucket.objects[SYMBOLS] = "two", b"other"
    scene.back_up(hours=1)
    assert (scene.restored(1), scene.restored()) == (first, scene.state())
    assert ((scene.folder / "phlareweb.sqlite3").read_text(), scene.mirror()) == scene.state()


def test_an_earlier_generation_gets_the_later_deletions(scene: Scene) -> None:
    scene.back_up()
    scene.bucket.objects[f"{DELETIONS_FOLDER}/team-a/1.json"] = b"{}"
    scene.back_up(hours=1)
    assert scene.restored(1) == scene.state()


def test_a_second_run_downloads_no_block_and_no_rollup_again(scene: Scene) -> None:
    scene.back_up()
    downloaded: list[str] = []
    scene.on_download = downloaded.append
    scene.back_up(hours=1)
    assert downloaded == [SYMBOLS]


def test_generations_expire_with_their_objects_except_the_last_of_a_replaced_database(scene: Scene) -> None:
    scene.back_up()
    scene.bucket.objects[SYMBOLS] = b"second"
    scene.back_up(hours=1)
    last_of_the_first_database = scene.state()
    scene.compact()
    scene.source = replace(scene.source, identity=DatabaseIdentity("new", "bucket", is_replacement=True))
    for half_days in range(2, 20):
        scene.back_up(hours=12 * half_days)
    numbers = [one.number for one in read_generations(scene.folder)]
    assert numbers == [2, *range(20 - 2 * (RETAINED_DAYS - 1), 20, 2), 19, 20]
    assert scene.restored(2) == last_of_the_first_database
    assert b"first" not in {path.read_bytes() for path in (scene.folder / "retired").iterdir()}


def lose_block(scene: Scene) -> None:
    scene.bucket.objects = {key: value for key, value in scene.bucket.objects.items() if scene.block not in key}


def changing(key: Callable[[Scene], str], change: Callable[[bytes], bytes]) -> Callable[[Scene], None]:
    def apply(scene: Scene) -> None:
        scene.bucket.objects[key(scene)] = change(scene.bucket.objects[key(scene)])

    return apply


def zero_a_page(content: bytes) -> bytes:
    return content[:40] + bytes(20) + content[60:]


HARMS: dict[str, Callable[[Scene], object]] = {
    "block lost": lose_block,
    "file lost": lambda scene: scene.bucket.objects.pop(scene.file),
    "file cut": changing(lambda scene: scene.file, lambda content: content[:100]),
    "page changed": changing(lambda scene: scene.file, zero_a_page),
    "footer changed": changing(lambda scene: scene.file, lambda content: content[:-20] + b"x" + content[-19:]),
    "meta changed": changing(lambda scene: f"{scene.block}/meta.json", lambda meta: meta.replace(b"team-a", b"team-b")),
    "roll-up changed": changing(lambda scene: ROLLUP, zero_a_page),
}


@pytest.mark.parametrize("harm", HARMS.values(), ids=HARMS)
def test_damage_in_the_bucket_fails_the_run_unless_the_backup_has_a_good_copy(
    scene: Scene, harm: Callable[[Scene], object]
) -> None:
    scene.back_up()
    good = scene.state()
    harm(scene)
    assert scene.back_up(hours=1).generation is not None
    assert scene.restored() == good

    scene.folder = scene.root / "new"
    result = scene.back_up()
    assert result.generation is None
    assert list(result.objects.problems) in ([scene.block], [ROLLUP])
    with pytest.raises(BackupError, match="never finished"):
        scene.restored()


def test_a_damaged_block_that_no_query_needs_does_not_fail_the_run(scene: Scene) -> None:
    HARMS["page changed"](scene)
    scene.database.catalogue[scene.block] = False
    assert scene.back_up().generation is not None
    assert scene.file not in scene.mirror()


@pytest.mark.parametrize("harm", [damage, Path.unlink, lambda path: path.write_bytes(b"PAR1")])
@pytest.mark.parametrize("key", [lambda scene: scene.file, lambda scene: ROLLUP])
def test_a_damaged_copy_is_not_restored_and_the_next_run_replaces_it(
    scene: Scene, harm: Callable[[Path], object], key: Callable[[Scene], str]
) -> None:
    scene.back_up()
    harm(scene.folder / "bucket" / key(scene))
    folder = key(scene).rpartition("/")[0]
    with pytest.raises(BackupError, match=f"damaged or missing objects in {folder}"):
        scene.restored()
    rest = {name: value for name, value in scene.bucket.objects.items() if not name.startswith(folder)}
    assert scene.restored(skip_damaged=True) == ("one", rest)
    scene.back_up(hours=1)
    assert scene.restored() == scene.restored(1) == scene.state()


def test_a_damaged_database_copy_names_the_other_generations(scene: Scene) -> None:
    scene.back_up()
    scene.back_up(hours=1)
    (scene.folder / "generations" / "2" / "phlareweb.sqlite3").write_text("onf")
    with pytest.raises(BackupError, match=r"--generation: 1 \(2026-12-20T08"):
        scene.restored()


@pytest.mark.parametrize("name", ["backup.json", "generations/1/generation.json"])
def test_one_damaged_index_loses_nothing(scene: Scene, name: str) -> None:
    scene.back_up()
    (scene.folder / name).write_bytes(b"\xff{")
    assert scene.restored() == scene.state()
    scene.back_up(hours=1)
    assert scene.restored() == scene.state()


def test_blocks_that_are_compacted_during_the_run_are_there_in_their_outputs(scene: Scene) -> None:
    pending, lock = [scene.compact], threading.Lock()

    def compact_once(_key: str) -> None:
        with lock:
            while pending:
                pending.pop()()

    scene.on_download = compact_once
    assert scene.back_up().generation is not None
    assert scene.restored() == scene.state()


def test_failed_download_keeps_the_last_generation_and_the_next_run_succeeds(scene: Scene) -> None:
    scene.back_up()
    before = scene.state()
    scene.compact()
    scene.database.word, scene.bucket.objects[SYMBOLS] = "two", b"other"
    shutil.copytree(scene.folder, scene.root / "start")
    for failing in set(scene.bucket.objects) - {ROLLUP}:

        def fail(key: str, failing: str = failing) -> None:
            if key == failing:
                raise BucketError(key, transient=True)

        shutil.rmtree(scene.folder)
        shutil.copytree(scene.root / "start", scene.folder)
        scene.on_download = fail
        with pytest.raises(BucketError):
            scene.back_up(hours=1)
        assert scene.restored() == before
        scene.on_download = lambda key: None
        scene.back_up(hours=2)
        assert (scene.restored(1), scene.restored()) == (before, scene.state())


def write_without_generations(scene: Scene) -> Path:
    """Write a backup as earlier versions did: with hard links into the folder that this returns."""
    live = LocalBucket(scene.root / "live")
    for key, content in scene.bucket.objects.items():
        live.put(key, content)
    shutil.copytree(scene.root / "live", scene.folder / "bucket", copy_function=os.link)
    for name, content in {**scene.source.files, "phlareweb.sqlite3": b"one"}.items():
        (scene.folder / name).write_bytes(content)
    manifest = {"format": 1, "installation": scene.source.key_hash, "version": "0", "database": "sqlite"}
    manifest |= {"began_at": "2026-12-19T08:00:00+00:00", "blocks": 2, "profiles": 6}
    (scene.folder / "backup.json").write_text(json.dumps(manifest))
    return scene.root / "live"


def test_a_backup_without_generations_is_restored_and_becomes_the_first_one(scene: Scene) -> None:
    live, before = write_without_generations(scene), scene.state()
    assert scene.restored() == before
    scene.database.word = "two"
    scene.back_up()
    for key in (scene.file, ROLLUP):
        damage(live / key)
    assert (scene.restored(1), scene.restored()) == (before, scene.state()), "the copies are links no more"


def test_a_backup_without_generations_is_verified_and_not_replaced_by_an_empty_server(scene: Scene) -> None:
    damage(write_without_generations(scene) / scene.file)
    with pytest.raises(BackupError, match=scene.block):
        scene.restored()
    scene.database.catalogue.clear()
    with pytest.raises(BackupError, match="6 profiles"):
        scene.back_up()


def test_the_backup_of_another_bucket_is_not_replaced(scene: Scene) -> None:
    scene.back_up()
    scene.source = replace(scene.source, identity=DatabaseIdentity("database", "other"))
    with pytest.raises(BackupError, match="another installation"):
        scene.back_up(hours=1)


def test_the_root_of_a_file_system_is_empty_and_only_the_owner_reads_secrets(scene: Scene) -> None:
    (scene.folder / "lost+found").mkdir(parents=True)
    scene.back_up()
    secrets = [*scene.folder.rglob("secret_key"), *scene.folder.rglob("*.sqlite3"), *scene.folder.rglob("*.env")]
    assert [path.stat().st_mode & 0o777 for path in secrets] == [0o600] * 6


def test_a_folder_with_other_files_is_left_alone(scene: Scene) -> None:
    scene.folder.mkdir()
    (scene.folder / "cat.jpg").touch()
    with pytest.raises(BackupError, match="not a backup"):
        scene.back_up()
    assert [file.name for file in scene.folder.iterdir()] == ["cat.jpg"]


def test_a_restore_replaces_no_data_and_can_be_repeated_after_an_interruption(scene: Scene) -> None:
    def fail() -> None:
        raise OSError("killed")

    scene.back_up()
    database, bucket = WordDatabase(), MemoryBucket()
    target = RestoreTarget(database, bucket, scene.root, lambda: None)
    with pytest.raises(OSError, match="killed"):
        restore(scene.folder, replace(target, finish=fail), quietly)
    restore(scene.folder, target, quietly)
    assert (database.word, bucket.objects) == scene.state()
    with pytest.raises(BackupError, match="has data"):
        restore(scene.folder, target, quietly)


def test_the_database_alone_does_not_finish_an_interrupted_full_restore(scene: Scene) -> None:
    def fail() -> None:
        raise OSError("killed")

    scene.back_up()
    target = RestoreTarget(WordDatabase(), MemoryBucket(), scene.root, fail)
    with pytest.raises(OSError, match="killed"):
        restore(scene.folder, target, quietly)
    with pytest.raises(BackupError, match="full restore has not finished"):
        restore_database(scene.folder, target, BucketIdentity("bucket", "new", 1), scene.root / "aside")


def test_the_database_alone_is_restored_only_beside_its_bucket(scene: Scene) -> None:
    scene.back_up()
    scene.database.word = "two"
    target, aside = RestoreTarget(scene.database, scene.bucket, scene.root, lambda: None), scene.root / "aside"
    for other in (None, BucketIdentity("other", "database", 1)):
        with pytest.raises(BackupError, match="not the one that was backed up"):
            restore_database(scene.folder, target, other, aside)
    restore_database(scene.folder, target, BucketIdentity("bucket", "new", 1), aside)
    assert (scene.database.word, aside.read_text()) == ("one", "two")


def test_damaged_sums_and_rollups_of_stored_blocks_fail_no_backup_or_restore(scene: Scene) -> None:
    sums = f"team-a/sums/20000/{'0' * 26}/profiles.parquet"
    scene.bucket.objects |= {sums: b"cut", f"team-a/rollups/{scene.blocks[0].name}/costs.parquet": b"cut"}
    assert not scene.back_up().objects.problems

    (scene.folder / "bucket" / sums).unlink()
    del scene.bucket.objects[sums]
    assert scene.restored() == scene.state()
