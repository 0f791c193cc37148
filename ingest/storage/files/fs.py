"""File operations for data that must survive a crash.

A file or directory gets its final name only after its content is on disk, so a name without the temporary suffix
implies complete content. Tests inject disk failures through ``Files``; production code passes ``DISK``.
"""

import errno
import os
import re
import shutil
from collections.abc import Iterable, Sequence
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from typing import Final, Protocol

Buffer = bytes | bytearray | memoryview

#: Suffix of a file or directory that is being written. Leftovers from a crash are removed at startup.
TMP_SUFFIX: Final = ".tmp"

#: Maximum length of an escaped component. NAME_MAX is 255 on common file systems; the rest is reserved for suffixes.
MAX_COMPONENT_BYTES: Final = 200

#: Linux rejects a writev with more buffers than this (UIO_MAXIOV in linux/uio.h).
_MAX_WRITEV_BUFFERS: Final = 1024

_EMPTY: Final = "%empty"
_HASH_MARK: Final = "%~"
_HASH_CHARS: Final = 32
_PLAIN: Final = frozenset(b"abcdefghijklmnopqrstuvwxyz0123456789_-")
_ESCAPED: Final = re.compile(r"(?:[a-z0-9_-]|%[0-9a-f]{2})+")
_HASHED: Final = re.compile(r"(?:[a-z0-9_-]|%[0-9a-f]{2})*%~[0-9a-f]{32}")


class Files(Protocol):
    """The ``os`` calls that the engine uses for durable files. Any method may raise OSError."""

    def open(self, path: Path, flags: int) -> int:
        """Open with O_CLOEXEC and mode 0o600."""

    def close(self, fd: int) -> None: ...

    def size(self, fd: int) -> int:
        """Return the file's size in bytes."""

    def writev(self, fd: int, buffers: Sequence[Buffer]) -> int:
        """Write the buffers and return the number of bytes written. The write may be short."""

    def pread(self, fd: int, count: int, offset: int) -> bytes:
        """Read up to ``count`` bytes; fewer at the end of the file."""

    def truncate(self, fd: int, size_bytes: int) -> None: ...

    def sync_data(self, fd: int) -> None:
        """Flush content and size."""

    def sync(self, fd: int) -> None:
        """Flush content and all metadata."""

    def replace(self, source: Path, target: Path) -> None: ...

    def unlink(self, path: Path) -> None: ...

    def free_bytes(self, path: Path) -> int:
        """Return the bytes available to unprivileged processes on the file system of ``path``, which must exist."""


class OsFiles:
    """The real implementation of ``Files``."""

    def open(self, path: Path, flags: int) -> int:
        return os.open(path, flags | os.O_CLOEXEC, 0o600)

    def close(self, fd: int) -> None:
        os.close(fd)

    def size(self, fd: int) -> int:
        return os.fstat(fd).st_size

    def writev(self, fd: int, buffers: Sequence[Buffer]) -> int:
        return os.writev(fd, buffers)

    def pread(self, fd: int, count: int, offset: int) -> bytes:
        return os.pread(fd, count, offset)

    def truncate(self, fd: int, size_bytes: int) -> None:
        os.ftruncate(fd, size_bytes)

    def sync_data(self, fd: int) -> None:
        # macOS has no fdatasync.
        getattr(os, "fdatasync", os.fsync)(fd)

    def sync(self, fd: int) -> None:
        os.fsync(fd)

    def replace(self, source: Path, target: Path) -> None:
        source.replace(target)

    def unlink(self, path: Path) -> None:
        path.unlink()

    def free_bytes(self, path: Path) -> int:
        return free_bytes(path)


DISK: Final[Files] = OsFiles()


def is_full(error: OSError) -> bool:
    """Return whether the error means that the disk is full or the quota is exhausted."""
    return error.errno in (errno.ENOSPC, errno.EDQUOT)


def write_all(files: Files, fd: int, buffers: Sequence[Buffer]) -> None:
    """Write all buffers in order, continuing after short writes.

    If OSError is raised, part of the data may already have been written.
    """
    pending = [view for view in (memoryview(buffer).cast("B") for buffer in buffers) if len(view)]
    start = 0
    while start < len(pending):
        taken = files.writev(fd, pending[start : start + _MAX_WRITEV_BUFFERS])
        if taken <= 0:
            raise OSError(errno.EIO, "the write to the file stored 0 bytes")
        while start < len(pending) and taken >= len(pending[start]):
            taken -= len(pending[start])
            start += 1
        if taken:
            pending[start] = pending[start][taken:]


def write_file_durably(path: Path, data: Buffer | Iterable[Buffer], files: Files = DISK) -> None:
    """Atomically replace ``path`` with ``data``: after a crash the file has either the old or the new content.

    If ``data`` is an iterable, it is streamed, so the content may be larger than memory. The parent directory must
    exist. An OSError normally leaves ``path`` unchanged. The exception is a failure of the final fsync of the parent
    directory.
    """
    buffers = [data] if isinstance(data, (bytes, bytearray, memoryview)) else data
    tmp = path.with_name(path.name + TMP_SUFFIX)
    try:
        fd = files.open(tmp, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        try:
            for buffer in buffers:
                write_all(files, fd, [buffer])
            files.sync(fd)
        finally:
            files.close(fd)
        rename_durably(tmp, path, files)
    except OSError:
        with suppress(OSError):
            files.unlink(tmp)
        raise


def rename_durably(source: Path, target: Path, files: Files = DISK) -> None:
    """Rename an already fsynced file or directory within its parent directory, and fsync the parent."""
    files.replace(source, target)
    fsync_dir(target.parent, files)


def fsync_dir(directory: Path, files: Files = DISK) -> None:
    """Fsync a directory, so that creations, renames and deletions in it survive a power loss."""
    fd = files.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        files.sync(fd)
    finally:
        files.close(fd)


def fsync_file(path: Path, files: Files = DISK) -> None:
    """Fsync a file that was written by other code, such as a Parquet writer."""
    fd = files.open(path, os.O_RDONLY)
    try:
        files.sync(fd)
    finally:
        files.close(fd)


def remove_leftovers(directory: Path, suffix: str = TMP_SUFFIX, files: Files = DISK) -> tuple[str, ...]:
    """Remove the files and directories whose name ends with ``suffix``, and return their names.

    Call this only at startup, because files that are being written have the same suffix. ``directory`` need not exist.
    """
    if not directory.is_dir():
        return ()
    removed = []
    for entry in sorted(directory.iterdir()):
        if not entry.name.endswith(suffix):
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            files.unlink(entry)
        removed.append(entry.name)
    if removed:
        fsync_dir(directory, files)
    return tuple(removed)


def directory_bytes(directory: Path) -> int:
    """Return the total size of the files below ``directory``. Files deleted during the scan count as 0."""
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                total += os.lstat(os.path.join(parent, name)).st_size
    return total


def free_bytes(path: Path) -> int:
    """Return the bytes available to unprivileged processes on the file system of ``path``, which must exist."""
    status = os.statvfs(path)
    return status.f_bavail * status.f_frsize


def escape_component(text: str) -> str:
    """Map a string to a unique path component of at most ``MAX_COMPONENT_BYTES`` characters.

    Every UTF-8 byte except lower-case ASCII letters, digits, ``_`` and ``-`` becomes ``%xx``. Capitals are escaped so
    that two tenants never share a directory on a case-insensitive file system. Dots are escaped so that no result is
    ``.`` or ``..``, is hidden, or ends with a meaningful suffix. A long string is truncated and gets a 128-bit hash of
    the full string.
    """
    if not text:
        return _EMPTY
    raw = text.encode("utf-8", "surrogatepass")
    pieces = [chr(byte) if byte in _PLAIN else f"%{byte:02x}" for byte in raw]
    escaped = "".join(pieces)
    if len(escaped) <= MAX_COMPONENT_BYTES:
        return escaped
    budget = MAX_COMPONENT_BYTES - len(_HASH_MARK) - _HASH_CHARS
    return _leading(pieces, budget) + _HASH_MARK + blake2b(raw, digest_size=_HASH_CHARS // 2).hexdigest()


def unescape_component(component: str) -> str | None:
    """Reverse ``escape_component``. Return None if the component was truncated and hashed.

    Raises ValueError for a string that ``escape_component`` cannot produce.
    """
    if component == _EMPTY:
        return ""
    if _HASHED.fullmatch(component) and len(component) <= MAX_COMPONENT_BYTES:
        return None
    if _ESCAPED.fullmatch(component):
        raw = re.sub(rb"%(..)", lambda found: bytes.fromhex(found[1].decode()), component.encode())
        with suppress(UnicodeDecodeError):
            text = raw.decode("utf-8", "surrogatepass")
            if escape_component(text) == component:
                return text
    raise ValueError(f"not an escaped path component: {component!r}")


def _leading(pieces: Iterable[str], budget: int) -> str:
    """Join as many whole pieces as fit into ``budget`` characters, starting with the first piece."""
    fitting: list[str] = []
    for piece in pieces:
        budget -= len(piece)
        if budget < 0:
            break
        fitting.append(piece)
    return "".join(fitting)
