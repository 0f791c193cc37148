"""The files in which an ingester stores its copy of the roster and its commit count. See :mod:`ring.replica`.

They are in the WAL's folder, so that they are lost or restored together with the data that they vouch for.
"""

import os
from contextlib import suppress
from pathlib import Path

from ingest.storage.files.fs import write_file_durably
from ring.core.roster import NO_ROSTER, Roster
from ring.entry import decode_roster, encode_roster


class ReplicaFiles:
    """Implements :class:`ring.replica.ReplicaDisk`. After a failed write, the next start reports a loss."""

    def __init__(self, ingester_directory: Path) -> None:
        self._roster_path = ingester_directory / "wal" / "roster.json"
        self._commits_path = ingester_directory / "wal" / "commits"

    def has_wal(self) -> bool:
        return self._roster_path.parent.is_dir()

    def has_left(self) -> bool:
        """Return whether the last process left the roster, which it does only with everything uploaded."""
        with suppress(OSError):
            return self._roster_path.read_bytes() == encode_roster(NO_ROSTER)
        return False

    def load(self) -> tuple[Roster, int]:
        roster, commits = NO_ROSTER, 0
        with suppress(OSError):
            roster = decode_roster(self._roster_path.read_bytes())
        with suppress(OSError, ValueError):
            commits = int(self._commits_path.read_bytes())
        return roster, commits

    def save_roster(self, roster: Roster) -> None:
        with suppress(OSError):
            self._roster_path.parent.mkdir(exist_ok=True)
            write_file_durably(self._roster_path, encode_roster(roster))

    def save_commits(self, commits: int) -> None:
        """Overwrite the count without an fsync. A power cut may then look like a loss, which is safe."""
        with suppress(OSError):
            fd = os.open(self._commits_path, os.O_WRONLY | os.O_CREAT, 0o600)
            try:
                os.write(fd, b"%020d\n" % commits)
            finally:
                os.close(fd)
