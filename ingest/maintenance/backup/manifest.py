"""``backup.json``: marks a folder as the backup of one installation, and summarizes its last complete run."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

import msgspec

from ingest.maintenance.backup.errors import BackupError
from ingest.storage.files.fs import TMP_SUFFIX, write_file_durably

MANIFEST_FILE: Final = "backup.json"
_FORMAT: Final = 1
#: A folder with nothing else is empty: the root of a file system, or a first run that was killed at once.
_IGNORED: Final = frozenset({"lost+found", MANIFEST_FILE + TMP_SUFFIX})


@dataclass(frozen=True, slots=True)
class Manifest:
    """The summary of a backup."""

    installation: str  #: a hash of the secret key
    version: str  #: of the server that was backed up
    database: str  #: ``sqlite`` or ``postgresql``
    began_at: str = ""  #: ISO 8601; everything acknowledged by then is in the backup. Empty if no run has finished
    blocks: int = 0
    profiles: int = 0  #: replicas count until they are compacted

    def write(self, folder: Path) -> None:
        """Replace the folder's manifest."""
        content = json.dumps({"format": _FORMAT, **asdict(self)}, indent=2) + "\n"
        write_file_durably(folder / MANIFEST_FILE, content.encode())


def read_manifest(folder: Path) -> Manifest | None:
    """Return the manifest, or None if the folder is empty or missing. Raises BackupError if the folder is
    not a backup.
    """
    try:
        fields = json.loads((folder / MANIFEST_FILE).read_bytes())
        if isinstance(fields, dict) and fields.get("format") != _FORMAT:
            raise BackupError(
                f"{folder / MANIFEST_FILE} was written by a later version of phlareweb. Use that version."
            )
        return msgspec.convert(fields, Manifest)
    except FileNotFoundError:
        if folder.is_dir() and any(path.name not in _IGNORED for path in folder.iterdir()):
            raise BackupError(
                f"{folder} has files but no {MANIFEST_FILE}, so it is not a backup. Choose an empty folder."
            ) from None
        return None
    except (OSError, ValueError, msgspec.ValidationError) as error:
        raise BackupError(f"{folder / MANIFEST_FILE} cannot be read: {error}.") from error
