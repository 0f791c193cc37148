"""Makes a backup. Each run adds a generation.

Expired generations are removed only after the new generation is complete and flushed to disk.

Backups are copies; hard links would share the bucket's damage.
"""

import hashlib
import os
import shutil
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Final, Protocol

from ingest.maintenance.backup import generations
from ingest.maintenance.backup.checksums import checksum
from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.folder import (
    DATABASE_FILES,
    KEY_FILES,
    SECRET_KEY,
    SETTINGS_FILE,
    BackupContents,
    locked,
    read_contents,
)
from ingest.maintenance.backup.generations import Generation
from ingest.maintenance.backup.manifest import Manifest
from ingest.maintenance.backup.objects import MirrorUpdate, ObjectIndex, ObjectStore, Progress
from ingest.operations.identity import DatabaseIdentity
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.fs import rename_durably
from ingest.storage.files.private_folders import close_folder

_SCRATCH_FOLDER: Final = ".scratch"


class SourceDatabase(Protocol):
    """The database that is backed up. All methods raise BackupError."""

    kind: str  #: ``sqlite`` or ``postgresql``

    def copy(self, target: Path) -> None:
        """Write a consistent snapshot to a new file, and check that it can be read."""

    def blocks(self) -> Mapping[str, bool]:
        """Return the folder of every block in the catalogue, each with a flag for whether queries may read
        the block.
        """

    def stored_profiles(self) -> int:
        """Return the number of profiles in the readable blocks. Replicas are counted separately until they are
        compacted.
        """


@dataclass(frozen=True, slots=True)
class BackupSource:
    """The installation that is backed up."""

    database: SourceDatabase
    bucket: Bucket
    identity: DatabaseIdentity
    #: Uploads everything that was acknowledged, except for the tenants that it returns, or raises BackupError.
    flush: Callable[[], Collection[str]]
    files: Mapping[str, bytes]  #: keys and settings, by file name
    version: str  #: of the server

    @property
    def key_hash(self) -> str:
        """A hash of the secret key.

        A backup without a bucket or database id identifies its installation by this hash instead.
        """
        return hashlib.sha256(self.files[SECRET_KEY]).hexdigest()[:16]


@dataclass(frozen=True, slots=True)
class BackupResult:
    """The result of a run."""

    objects: ObjectIndex
    generation: Generation | None  #: None if ``objects`` has problems
    failing_tenants: Collection[str] = ()  #: their recent data could not be uploaded, so the generation lacks it


def back_up(folder: Path, source: BackupSource, now: Callable[[], datetime], progress: Progress) -> BackupResult:
    """Add a generation to the backup in a folder.

    Raises BackupError, BucketError and OSError. An error leaves the earlier generations unchanged.
    """
    began_at = now().isoformat(timespec="seconds")
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with locked(folder):
        contents = read_contents(folder)
        _check_same_installation(folder, contents, source)
        close_folder(folder)
        manifest = Manifest(source.key_hash, source.version, source.database.kind)
        if contents.manifest is None:
            manifest.write(folder)
        with _scratch(folder) as scratch:
            failing_tenants = source.flush()
            profiles = source.database.stored_profiles()
            _check_not_emptied(folder, contents, profiles)
            earlier = [*contents.generations]
            if contents.unindexed is not None:
                earlier.append(_index_last_run(folder, contents.unindexed, source.identity, scratch, progress))

            draft = scratch / "generation"
            draft.mkdir(mode=0o700)
            source.database.copy(draft / DATABASE_FILES[source.database.kind])
            for name, content in source.files.items():
                (draft / name).write_bytes(content)
            update = MirrorUpdate(
                ObjectStore(folder), source.bucket, [generation.objects for generation in earlier], scratch
            )
            objects = update.copy(source.database.blocks, progress)
            if objects.problems:
                return BackupResult(objects, None)

            blocks = sum(source.database.blocks().values())
            manifest = replace(manifest, began_at=began_at, blocks=blocks, profiles=profiles)
            identity = source.identity
            generation = _commit(folder, draft, manifest, identity.bucket_id, identity.database_id, objects)
            _publish(folder, generation, scratch)
            retained = generations.retained_generations([*earlier, generation])
            for expired in (
                generation for generation in earlier if generation.number not in {kept.number for kept in retained}
            ):
                generations.remove(folder, expired, scratch)
            update.prune([generation.objects for generation in retained])
    return BackupResult(objects, generation, failing_tenants)


def _check_same_installation(folder: Path, contents: BackupContents, source: BackupSource) -> None:
    bucket_id = contents.generations[-1].bucket_id if contents.generations else ""
    if bucket_id and source.identity.bucket_id:
        is_same = bucket_id == source.identity.bucket_id
    else:
        is_same = contents.manifest is None or contents.manifest.installation == source.key_hash
    if not is_same:
        raise BackupError(
            f"{folder} is the backup of another installation, or of an earlier bucket that has since been "
            "lost. Choose an empty folder."
        )


def _check_not_emptied(folder: Path, contents: BackupContents, profiles: int) -> None:
    """Raise BackupError if an installation without profiles would overwrite an old-format backup that has profiles.

    An old-format backup records no bucket id. Without this check, a new installation with the same secret key would be
    mistaken for the installation that made the backup.
    """
    has_identity = any(generation.bucket_id for generation in contents.generations)
    if not has_identity and contents.manifest is not None and contents.manifest.profiles and not profiles:
        raise BackupError(
            f"The backup in {folder} has {contents.manifest.profiles} profiles, but this server has none. "
            "Restore that backup, or choose an empty folder for a new backup."
        )


def _index_last_run(
    folder: Path, manifest: Manifest, identity: DatabaseIdentity, scratch: Path, progress: Progress
) -> Generation:
    """Create a generation from the last backup run. This is needed if that run has no generation.

    The new generation then expires like any other.
    """
    draft = scratch / "last-run"
    draft.mkdir(mode=0o700)
    for name in (DATABASE_FILES[manifest.database], *KEY_FILES, SETTINGS_FILE):
        if (folder / name).exists():
            shutil.copyfile(folder / name, draft / name)
    database_id = "" if identity.is_replacement else identity.database_id
    return _commit(folder, draft, manifest, "", database_id, ObjectStore(folder).index_mirror(progress))


def _commit(
    folder: Path, draft: Path, manifest: Manifest, bucket_id: str, database_id: str, objects: ObjectIndex
) -> Generation:
    paths: Sequence[Path] = sorted(draft.iterdir())
    for path in paths:
        path.chmod(0o600)
    files = {path.name: checksum(path) for path in paths}
    generation = Generation(generations.next_number(folder), manifest, bucket_id, database_id, files, objects.checksums)
    os.sync()  # flushing each object separately would take minutes
    generations.commit(folder, generation, draft)
    return generation


def _publish(folder: Path, generation: Generation, scratch: Path) -> None:
    """Copy the generation's files to the top level of the backup folder."""
    for name in generation.files:
        shutil.copy(generation.path(folder) / name, scratch / name)
        with (scratch / name).open("rb") as file:
            os.fsync(file.fileno())
        rename_durably(scratch / name, folder / name)
    generation.manifest.write(folder)


@contextmanager
def _scratch(folder: Path) -> Iterator[Path]:
    path = folder / _SCRATCH_FOLDER
    shutil.rmtree(path, ignore_errors=True)  # of a run that was killed
    path.mkdir(mode=0o700)
    try:
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)
