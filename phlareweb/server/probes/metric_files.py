"""Lets processes survive a full disk under ``PROMETHEUS_MULTIPROC_DIR``.

The Prometheus client writes each process's metrics to sparse, memory-mapped files. If the disk has no block for a page
that is touched for the first time, the kernel kills the process with SIGBUS. Here, blocks are allocated before they are
touched. This replaces a class of the pinned client that is not part of its documented API.

Metric files get their disk blocks before they are mapped, because writing to a sparse mapping on a full disk raises
SIGBUS. This replaces ``MmapedDict`` in the pinned Prometheus client, which is not public API. Files in ``/dev/shm``
would have the same fault there, and a system call per update would slow pushes.
"""

import os
from contextlib import suppress
from typing import Any, Final

from prometheus_client import mmap_dict, values

from ingest.storage.files.fs import is_full

#: The client's initial file size, and a multiple of every page size.
_CHUNK_BYTES: Final = 64 << 10
#: An upper bound for the file's header, and for what an entry needs beside its key.
_OVERHEAD_BYTES: Final = 32


def install() -> None:
    """Use :class:`MetricFile` for all files that this process and its forks open from now on."""
    vars(values)["MmapedDict"] = MetricFile


class MetricFile:
    """One file of metric values. Not thread-safe; the client holds a lock.

    A series that finds no space is missing from ``/metrics`` until it changes after space has been freed. Nothing is
    lost then, because the client writes the whole value each time.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._file: Any = None  # an MmapedDict, which has no types
        #: For allocations. It stays open, so that a new series cannot fail at the limit of open files.
        self._descriptor = -1
        self._keys: set[str] = set()  #: those whose entries have their blocks
        self._used_bytes = _OVERHEAD_BYTES

    def read_value(self, key: str) -> tuple[float, float]:
        """Return the value and its timestamp."""
        file = self._file if key in self._keys else self._file_with_room(key)
        return (0.0, 0.0) if file is None else file.read_value(key)

    def write_value(self, key: str, value: float, timestamp: float) -> None:
        file = self._file if key in self._keys else self._file_with_room(key)
        if file is not None:
            file.write_value(key, value, timestamp)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            os.close(self._descriptor)
            self._file = None

    def _file_with_room(self, key: str) -> Any:
        """Return the file once it has the blocks for another entry, or None if the disk is full."""
        try:
            if self._file is None:
                self._open()
            used_bytes = self._used_bytes + _entry_bytes(key)
            _allocate(self._descriptor, used_bytes)
        except OSError as error:
            if is_full(error):
                return None
            raise
        self._used_bytes = used_bytes
        self._keys.add(key)
        return self._file

    def _open(self) -> None:
        if not os.path.exists(self._path):
            draft = f"{self._path}.new"  # an empty file under the final name would fail every scrape
            try:
                with open(draft, "wb") as new_file:
                    _allocate(new_file.fileno(), _CHUNK_BYTES)
                os.rename(draft, self._path)
            finally:
                with suppress(FileNotFoundError):
                    os.unlink(draft)
        file: Any = mmap_dict.MmapedDict(self._path)  # type: ignore[no-untyped-call]
        self._descriptor = os.open(self._path, os.O_RDWR | os.O_CLOEXEC)
        # An earlier process with the same id may have left entries.
        self._used_bytes += sum(_entry_bytes(key) for key, _, _ in file.read_all_values())
        self._file = file


def _entry_bytes(key: str) -> int:
    return len(key.encode()) + _OVERHEAD_BYTES


def _allocate(descriptor: int, size_bytes: int) -> None:
    """Give a file the blocks for its first bytes. Raises OSError if the disk is full."""
    try:
        if hasattr(os, "posix_fallocate"):  # not on macOS
            os.posix_fallocate(descriptor, 0, -(-size_bytes // _CHUNK_BYTES) * _CHUNK_BYTES)
    except OSError as error:
        if is_full(error):  # any other error means that the file system cannot allocate in advance
            raise
