"""Restores a backup. Everything is verified before anything is changed, and an interrupted restore can be repeated."""

import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from ingest.maintenance.backup.checksums import matches
from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.folder import DATABASE_FILES, KEY_FILES, BackupContents, locked, read_contents
from ingest.maintenance.backup.generations import Generation
from ingest.maintenance.backup.manifest import Manifest
from ingest.maintenance.backup.objects import ObjectStore, Progress, upload_objects
from ingest.operations.identity import DELETIONS_FOLDER, GRANTS_KEY, METADATA_FOLDER, RESTORE_MARK, BucketIdentity
from ingest.storage.files.bucket import Bucket
from ingest.storage.sums.manifest import is_sum_block

#: Content of the mark if all objects in the bucket come from this restore, so that a repetition can skip them.
_BUCKET_WAS_EMPTY: Final = "The bucket was empty.\n"
_MAX_NAMED: Final = 10


class TargetDatabase(Protocol):
    """The database that a restore replaces, with a copy of any kind. All methods raise BackupError."""

    def is_empty(self) -> bool:
        """Return whether the database can be replaced without losing any data."""

    def check_copy(self, source: Path) -> None:
        """Raise BackupError unless this installation can read the backup's copy of the database."""

    def quarantine(self, folder: Path) -> None:
        """Save the database's current content in a new folder, even if the database is damaged.

        Does nothing if the database is empty.
        """

    def restore(self, source: Path) -> None:
        """Replace the database's entire content. No other process may use the database meanwhile."""


@dataclass(frozen=True, slots=True)
class RestoreTarget:
    """The installation that a backup is restored into. It must not be running."""

    database: TargetDatabase
    bucket: Bucket
    data_dir: Path
    finish: Callable[[], None]  #: migrates the restored database and makes it match the bucket


@dataclass(frozen=True, slots=True)
class RestoreResult:
    """The result of a restore."""

    manifest: Manifest
    files: Path  #: the folder with the database, the keys and the settings
    skipped: tuple[str, ...] = ()  #: folders in the bucket that are damaged in the backup

    @property
    def database_file(self) -> Path:
        return self.files / DATABASE_FILES[self.manifest.database]


def restore(
    folder: Path, target: RestoreTarget, progress: Progress, number: int | None = None, skip_damaged: bool = False
) -> RestoreResult:
    """Restore a generation of a backup, by default the latest generation.

    The target installation must be empty, or contain only an interrupted restore. Raises BackupError, BucketError and
    OSError.
    """
    with _open_backup(folder) as contents:
        generation, chosen = _choose(folder, contents, number, target.database)
        files, damaged = _locate_objects(folder, contents, generation, progress)
        if damaged and not skip_damaged:
            raise BackupError(
                f"The backup has damaged or missing objects in {', '.join(damaged[:_MAX_NAMED])}"
                f"{' and more' if damaged[_MAX_NAMED:] else ''}. If the server still has them, run `backup` again. "
                "Otherwise add --skip-damaged to restore the rest."
            )
        mark = target.data_dir / RESTORE_MARK
        present = {key for key in target.bucket.list("") if not key.startswith(f"{METADATA_FOLDER}/")}
        if present - files.keys() or not (mark.exists() or target.database.is_empty()):
            raise BackupError(
                "This installation has data, which a restore would overwrite. Set PHLARE_DATA_DIR to an "
                "empty folder, or configure an empty database and bucket. To replace only the database, add "
                "--database-only."
            )
        target.data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not present:
            mark.write_text(_BUCKET_WAS_EMPTY)
        mark.touch()
        done = present if mark.read_text() == _BUCKET_WAS_EMPTY else set()
        if target.bucket.exists(GRANTS_KEY):  # the bucket survived, and may know of later revocations
            done.add(GRANTS_KEY)
        upload_objects({key: path for key, path in files.items() if key not in done}, target.bucket, progress)
        _replace_database(chosen, target)
    return RestoreResult(chosen.manifest, chosen.files, tuple(damaged))


def restore_database(
    folder: Path, target: RestoreTarget, bucket: BucketIdentity | None, aside: Path, number: int | None = None
) -> RestoreResult:
    """Replace only the database and the keys. The current database is saved in the folder ``aside``.

    ``bucket`` is the identity of the target's bucket. Raises BackupError, BucketError and OSError.
    """
    mark = target.data_dir / RESTORE_MARK
    if mark.exists() and mark.read_text() == _BUCKET_WAS_EMPTY:
        raise BackupError(
            "An earlier full restore has not finished, so the bucket may lack blocks. Repeat the restore "
            "without --database-only."
        )
    with _open_backup(folder) as contents:
        generation, chosen = _choose(folder, contents, number, target.database)
        if generation is not None and generation.bucket_id:
            is_its_bucket = bucket is not None and bucket.bucket_id == generation.bucket_id
        else:
            # A worker writes the metadata to a new, empty bucket too.
            has_data = any(not key.startswith(f"{METADATA_FOLDER}/") for key in target.bucket.list(""))
            is_its_bucket = not chosen.manifest.blocks or has_data
        if not is_its_bucket:
            raise BackupError(
                "The configured bucket is not the one that was backed up. Correct PHLARE_BUCKET_DIR, PHLARE_S3_* or "
                "PHLARE_AZURE_*, or restore everything into an empty installation."
            )
        target.database.quarantine(aside)
        mark.touch()
        _replace_database(chosen, target)
    return chosen


@contextmanager
def _open_backup(folder: Path) -> Iterator[BackupContents]:
    if not folder.is_dir():
        raise BackupError(f"There is no backup in {folder}.")
    with locked(folder):
        yield read_contents(folder)


def _choose(
    folder: Path, contents: BackupContents, number: int | None, database: TargetDatabase
) -> tuple[Generation | None, RestoreResult]:
    """Choose the generation to restore, and return it together with its verified files.

    The generation is None if the last backup run has no generation.
    """
    by_number = {generation.number: generation for generation in contents.generations}
    listed = (
        ", ".join(f"{generation.number} ({generation.manifest.began_at})" for generation in contents.generations)
        or "none"
    )
    if contents.manifest is None:
        raise BackupError(f"There is no backup in {folder}.")
    if number is not None and number not in by_number:
        raise BackupError(f"{folder} has no generation {number}. Its generations: {listed}.")
    if number is None and contents.unindexed is not None:
        generation, chosen = None, RestoreResult(contents.unindexed, folder)
    elif by_number:
        generation = by_number[max(by_number) if number is None else number]
        chosen = RestoreResult(generation.manifest, generation.path(folder))
    else:
        raise BackupError(
            f"The backup in {folder} was never finished. Run `phlareweb backup` again on the original installation."
        )
    for name in (chosen.database_file.name, *KEY_FILES):
        path = chosen.files / name
        if not (matches(path, generation.files.get(name, "")) if generation else path.is_file()):
            raise BackupError(f"{path} is damaged or missing. Choose another generation with --generation: {listed}.")
    database.check_copy(chosen.database_file)
    return generation, chosen


def _locate_objects(
    folder: Path, contents: BackupContents, generation: Generation | None, progress: Progress
) -> tuple[Mapping[str, Path], list[str]]:
    """Return the backup file for each object key, and the list of folders that are skipped because they are damaged."""
    store = ObjectStore(folder)
    if generation is None:
        index = store.index_mirror(progress)
        return {key: store.mirror / key for key in index.checksums}, sorted(index.problems)
    # Profiles that were deleted since an earlier generation stay deleted, and revoked access stays revoked.
    last = contents.generations[-1].objects
    deletions = {key: value for key, value in last.items() if key.startswith((f"{DELETIONS_FOLDER}/", GRANTS_KEY))}
    located = store.locate(generation.objects | deletions, progress)
    # The other metadata is written again from the database.
    lost = [key for key, path in located.items() if path is None]
    damaged = {key.rpartition("/")[0] for key in lost if not key.startswith(METADATA_FOLDER) or key in deletions}
    files = {
        key: path
        for key, path in located.items()
        if path is not None and (key in deletions or key.rpartition("/")[0] not in damaged)
    }
    return files, sorted(folder for folder in damaged if not is_sum_block(folder))  # sums are computed again


def _replace_database(chosen: RestoreResult, target: RestoreTarget) -> None:
    for name in KEY_FILES:
        shutil.copy(chosen.files / name, target.data_dir / name)
    target.database.restore(chosen.database_file)
    target.finish()
    (target.data_dir / RESTORE_MARK).unlink()
