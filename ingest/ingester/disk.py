"""Checks that an ingester's disk is writable and has enough free space."""

from collections.abc import Callable
from pathlib import Path

from ingest.storage.files.fs import Files, write_file_durably

#: This file is written to test whether a failed disk is writable again. Its suffix marks it as temporary, so it is
#: removed after a crash.
PROBE_FILE = "probe.tmp"
PROBE_BYTES = 4096


class ReadOnly:
    """Records that writes are being rejected because of a disk problem, with the reason and the start time."""

    def __init__(self, now_ns: Callable[[], int]) -> None:
        self._now_ns = now_ns
        self.reason = ""  #: empty while writes are accepted
        self.since_ms: int | None = None

    def note(self, reason: str) -> None:
        """Set the reason for rejecting writes. An empty reason means that writes are accepted again."""
        if not reason:
            self.since_ms = None
        elif not self.reason:
            self.since_ms = self._now_ns() // 1_000_000
        self.reason = reason


def shortage(directory: Path, wanted_bytes: int, files: Files) -> str:
    """Return a message if less than ``wanted_bytes`` are free, otherwise an empty string."""
    try:
        free = files.free_bytes(directory)
    except OSError as error:
        return f"Cannot use {directory}: {error.strerror or error}."
    if free >= wanted_bytes:
        return ""
    return f"{directory} has {free >> 20} MiB free, less than the {wanted_bytes >> 20} MiB that must stay free."


def usable_bytes(directory: Path, reserved_bytes: int, files: Files) -> int | None:
    """Return the free bytes beyond those that must stay free, or None if the disk cannot be examined."""
    try:
        return max(0, files.free_bytes(directory) - reserved_bytes)
    except OSError:
        return None


def probe(directory: Path, files: Files) -> str:
    """Write a small file. Return an error message if that fails, otherwise an empty string."""
    path = directory / PROBE_FILE
    try:
        write_file_durably(path, bytes(PROBE_BYTES), files)
        files.unlink(path)
    except OSError as error:
        return f"Cannot write to the disk: {error.strerror or error}."
    return ""
