"""The folder of a backup.

- ``backup.json``: see :mod:`.manifest`
- ``generations/<number>/``: see :mod:`.generations`
- ``bucket/``, ``retired/``: see :mod:`.objects`
- the database, ``secret_key``, ``admin_token``, ``settings.env``: copies of the last generation's files

The top-level copies give the folder the layout of a data directory. A backup without generations has only that
layout.
"""

import fcntl
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.generations import Generation, read_generations
from ingest.maintenance.backup.manifest import Manifest, read_manifest

SECRET_KEY: Final = "secret_key"
KEY_FILES: Final = (SECRET_KEY, "admin_token")
SETTINGS_FILE: Final = "settings.env"
#: The file name of the database copy, for each kind of database.
DATABASE_FILES: Final = {"sqlite": "phlareweb.sqlite3", "postgresql": "database.pgdump"}


@dataclass(frozen=True, slots=True)
class BackupContents:
    """The contents of a backup folder."""

    manifest: Manifest | None  #: None if the folder is empty
    generations: Sequence[Generation]  #: oldest first

    @property
    def unindexed(self) -> Manifest | None:
        """The manifest of the last complete backup run, if that run is not recorded as a generation. Otherwise None.

        A run is not recorded as a generation if the backup has no generations, or if the generation's
        index is damaged.
        """
        manifest = self.manifest
        if manifest is None or not manifest.began_at:
            return None
        return None if any(generation.manifest == manifest for generation in self.generations) else manifest


def read_contents(folder: Path) -> BackupContents:
    """Read a backup folder. Raises BackupError if the folder is neither empty nor a backup."""
    generations = read_generations(folder)
    try:
        return BackupContents(read_manifest(folder), generations)
    except BackupError:
        if not generations:
            raise
        return BackupContents(generations[-1].manifest, generations)


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Lock a folder against concurrent backups and restores. The kernel releases the lock when the process exits."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise BackupError(f"Another backup or restore is using {folder}.") from error
        yield
    finally:
        os.close(descriptor)
