"""Backup generations. Each complete backup run creates one generation, in its own folder.

The folder contains the database, the keys, the settings and an index of the bucket objects. A generation is written
under a temporary name and renamed when it is complete. It never changes afterwards.
"""

import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Final

import msgspec

from ingest.maintenance.backup.manifest import Manifest
from ingest.storage.files.fs import rename_durably, write_file_durably

GENERATIONS_FOLDER: Final = "generations"
_INDEX_FILE: Final = "generation.json"
#: How many generations are retained: the most recent runs, plus the last run of each of the most recent days with a
#: backup.
RETAINED_RUNS: Final = 3
RETAINED_DAYS: Final = 7


@dataclass(frozen=True, slots=True)
class Generation:
    """The index of one generation, which is the result of one complete backup run."""

    number: int  #: increases with each run, even if the clock is set back
    manifest: Manifest
    bucket_id: str  #: empty if the server had no identities yet
    database_id: str
    files: dict[str, str]  #: checksums of the files in the generation's folder, by name
    objects: dict[str, str]  #: checksums of the bucket's objects, by key

    def path(self, backup: Path) -> Path:
        """Return the generation's folder within a backup."""
        return backup / GENERATIONS_FOLDER / str(self.number)


def read_generations(backup: Path) -> list[Generation]:
    """Return the generations whose index can be read, oldest first."""
    found = []
    for path in _folders(backup):
        try:
            generation = msgspec.json.decode((path / _INDEX_FILE).read_bytes(), type=Generation)
        except FileNotFoundError, msgspec.DecodeError, UnicodeDecodeError:
            continue
        if generation.path(backup) == path:
            found.append(generation)
    return sorted(found, key=lambda generation: generation.number)


def next_number(backup: Path) -> int:
    """Return the number of the next generation."""
    return max((int(path.name) for path in _folders(backup)), default=0) + 1


def commit(backup: Path, generation: Generation, draft: Path) -> None:
    """Turn the folder ``draft`` into a permanent generation. The folder's files must already be flushed to disk."""
    write_file_durably(draft / _INDEX_FILE, msgspec.json.encode(generation))
    (backup / GENERATIONS_FOLDER).mkdir(mode=0o700, exist_ok=True)
    rename_durably(draft, generation.path(backup))


def retained_generations(generations: Sequence[Generation]) -> list[Generation]:
    """Return the generations to retain. Both the argument and the result are ordered oldest first.

    If the installation's database was replaced, the last generation with the old database never expires, because no
    later generation has that database's tenants, tokens and rules.
    """
    last_of_day = {
        datetime.fromisoformat(generation.manifest.began_at).date(): generation.number for generation in generations
    }
    numbers = {
        *(generation.number for generation in generations[-RETAINED_RUNS:]),
        *sorted(last_of_day.values())[-RETAINED_DAYS:],
        *{generation.database_id: generation.number for generation in generations}.values(),
    }
    return [generation for generation in generations if generation.number in numbers]


def remove(backup: Path, generation: Generation, trash: Path) -> None:
    """Remove a generation.

    Its folder is first moved into ``trash``, so that an interruption cannot leave a partial generation in the backup.
    """
    shutil.rmtree(generation.path(backup).rename(trash / f"expired-{generation.number}"))


def _folders(backup: Path) -> list[Path]:
    return [path for path in (backup / GENERATIONS_FOLDER).glob("[0-9]*") if path.name.isdecimal()]
