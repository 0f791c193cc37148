"""Decides what an ingester does at shutdown, from its settings, an operator's override and the shutdown marker.

The marker is an empty file named ``prepare-shutdown`` in the ingester's directory. The marker is fsynced, so it
survives restarts until a shutdown has uploaded everything.
"""

from dataclasses import dataclass, replace
from pathlib import Path

from ingest.storage.files.fs import DISK, Files, fsync_dir, write_file_durably

MARKER_FILE = "prepare-shutdown"


@dataclass(frozen=True, slots=True)
class ShutdownPlan:
    """What a shutdown does after it stops accepting pushes."""

    flush: bool  #: write heads as blocks and upload everything
    unregister: bool  #: leave the ring; only if everything is uploaded
    clear_tokens: bool  #: restart with new tokens; only if it unregistered


#: The plan of a prepared shutdown and of the shutdown action.
HAND_OVER = ShutdownPlan(flush=True, unregister=True, clear_tokens=True)


def shutdown_plan(configured: ShutdownPlan, is_prepared: bool, unregister: bool | None) -> ShutdownPlan:
    """Return the plan for a shutdown.

    The shutdown marker overrides the operator's ``unregister`` option, which in turn overrides the settings.
    """
    if is_prepared:
        return HAND_OVER
    return configured if unregister is None else replace(configured, unregister=unregister)


class ShutdownMarker:
    """The marker file that makes the next shutdown upload everything and unregister from the ring.

    Creating and removing the marker are idempotent.
    """

    def __init__(self, directory: Path, files: Files = DISK) -> None:
        self._path = directory / MARKER_FILE
        self._files = files

    @property
    def is_set(self) -> bool:
        return self._path.exists()

    def set(self) -> bool:
        """Create the marker file durably. Return False if it already existed. Raises OSError or StorageError."""
        if self.is_set:
            return False
        write_file_durably(self._path, b"", self._files)
        return True

    def unset(self) -> bool:
        """Remove the marker file durably. Return whether it existed. Raises OSError."""
        if not self.is_set:
            return False
        self._files.unlink(self._path)
        fsync_dir(self._path.parent, self._files)
        return True
