"""The object store interface, and its implementation on a local directory.

Writing an object is atomic. Objects are immutable: if a caller writes the same key again, it must write the same bytes.
Writes are therefore idempotent, and readers never see two versions of an object.
"""

import errno
import os
import shutil
import stat
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import takewhile
from pathlib import Path
from typing import Final, Protocol

from ingest.storage.files.errors import AccessDeniedError, BucketError, InvalidKeyError, ObjectNotFoundError
from ingest.storage.files.fs import TMP_SUFFIX, fsync_dir

#: Errors that a retry will not fix.
_PERMANENT: Final = frozenset({errno.EROFS, errno.ENAMETOOLONG, errno.ENOTDIR, errno.EISDIR, errno.EEXIST})

#: A path that leads through a file, or that names a directory, also counts as a missing object.
_MISSING: Final = (FileNotFoundError, NotADirectoryError, IsADirectoryError)

#: How many times a put recreates its directory if concurrent deletes remove it. The race window lasts microseconds.
_FOLDER_ATTEMPTS: Final = 32

_COPY_BYTES: Final = 1 << 20


class Bucket(Protocol):
    """An object store. Keys are ``/``-separated, see ``check_key``.

    All methods raise BucketError. For an object that the process may not read, that is an AccessDeniedError.
    """

    def put(self, key: str, source: bytes | Path) -> int:
        """Store bytes or the content of a local file, and return its size in bytes. The object is durable on return."""

    def get(self, key: str) -> bytes:
        """Return the whole object. Raises ObjectNotFoundError."""

    def read(self, key: str, start: int, size: int) -> bytes:
        """Return ``size`` bytes from offset ``start``. The range must exist. Raises ObjectNotFoundError."""

    def download(self, key: str, target: Path) -> None:
        """Write the object to a local file, whose parent directory must exist.

        The file is not fsynced, and may be incomplete after an error. Raises ObjectNotFoundError.
        """

    def exists(self, key: str) -> bool: ...

    def size(self, key: str) -> int:
        """Return the object's size in bytes. Raises ObjectNotFoundError."""

    def list(self, prefix: str, after: str = "") -> Iterator[str]:
        """Yield the keys that start with ``prefix`` and come after the key ``after``.

        The keys of a top-level folder are consecutive and ascending. The order of the folders depends on the store:
        S3 lists ``a-b/`` before ``a/``, and SeaweedFS after it. A folder that the process may not read may be omitted.

        The prefix need not end at a ``/``. Keys are fetched as they are consumed, so a caller may stop early.
        """

    def delete(self, key: str) -> None:
        """Delete the object, if it exists."""


def check_key(key: str) -> str:
    """Return ``key`` if it is a valid relative path; otherwise raise InvalidKeyError.

    No path component may be empty or start with a dot. A leading dot is reserved for ``.``, ``..``, hidden files and
    unfinished uploads.
    """
    if any(not part or part.startswith(".") for part in key.split("/")) or "\0" in key or "\\" in key:
        raise InvalidKeyError(key)
    return key


class LocalBucket:
    """A bucket in a local directory, which several processes may share.

    If the directory is on a network mount, the file system must support atomic renames.
    """

    def __init__(self, root: Path) -> None:
        self._root = root

    def put(self, key: str, source: bytes | Path) -> int:
        path = self._path(key)
        with _reporting(key, missing_is_not_found=False):
            tmp = self._fill_tmp(path.parent, source)
            try:
                size_bytes = tmp.stat().st_size
                tmp.replace(path)
            except OSError:
                with suppress(OSError):
                    tmp.unlink()
                raise
            fsync_dir(path.parent)
        return size_bytes

    def get(self, key: str) -> bytes:
        with _reporting(key):
            return self._path(key).read_bytes()

    def read(self, key: str, start: int, size: int) -> bytes:
        with _reporting(key), self._path(key).open("rb") as opened:
            opened.seek(start)
            return opened.read(size)

    def download(self, key: str, target: Path) -> None:
        with _reporting(key):
            source = self._path(key).open("rb")
        with _reporting(key, missing_is_not_found=False), source, target.open("wb") as sink:
            shutil.copyfileobj(source, sink, _COPY_BYTES)

    def exists(self, key: str) -> bool:
        # Not `Path.is_file`, which since Python 3.14 takes every error for a missing file.
        try:
            self.size(key)
        except ObjectNotFoundError:
            return False
        return True

    def size(self, key: str) -> int:
        with _reporting(key):
            status = self._path(key).stat()
        if not stat.S_ISREG(status.st_mode):
            raise ObjectNotFoundError(key)
        return status.st_size

    def list(self, prefix: str, after: str = "") -> Iterator[str]:
        folder = prefix.rpartition("/")[0]
        if folder:
            check_key(folder)
        with _reporting(prefix):
            for key in _walk(self._root, f"{folder}/" if folder else "", prefix, after):
                if not key.rpartition("/")[2].startswith("."):
                    yield key

    def delete(self, key: str) -> None:
        path = self._path(key)
        with _reporting(key):
            try:
                path.unlink()
            except FileNotFoundError:
                return
            with suppress(FileNotFoundError):  # a concurrent delete removed the empty directory
                fsync_dir(path.parent)
            self._remove_empty(path.parent)

    def clear_folder(self, folder: str) -> None:
        """Delete all files below a folder, also the temporary ones that a listing omits.

        Unlike a listing, this raises AccessDeniedError for a folder that the process may not read.
        """

        def raise_unless_missing(error: OSError) -> None:
            if not isinstance(error, _MISSING):
                raise error

        with _reporting(folder):
            for parent, _, names in os.walk(self._path(folder), topdown=False, onerror=raise_unless_missing):
                for name in names:
                    Path(parent, name).unlink(missing_ok=True)
                self._remove_empty(Path(parent))

    def remove_stale_uploads(self, now_ns: int, min_age_ns: int, after: str = "", until: str | None = None) -> int:
        """Delete the temporary files of interrupted uploads between two keys, and return how many were deleted.

        Files younger than ``min_age_ns`` are skipped, because their upload may still be running.
        """
        removed = 0
        with _reporting(""):
            for key in takewhile(lambda key: until is None or key <= until, _walk(self._root, "", "", after)):
                if key.endswith(TMP_SUFFIX) and (path := self._root / key).name.startswith("."):
                    with suppress(FileNotFoundError, PermissionError):
                        if now_ns - path.stat().st_mtime_ns >= min_age_ns:
                            path.unlink()
                            removed += 1
        return removed

    def _path(self, key: str) -> Path:
        return self._root / check_key(key)

    def _fill_tmp(self, folder: Path, source: bytes | Path) -> Path:
        """Write the source to a hidden file in ``folder`` and fsync it. On OSError the file is removed."""
        fd, name = self._create_tmp(folder)
        tmp = Path(name)
        try:
            with open(fd, "wb") as sink:
                if isinstance(source, bytes):
                    sink.write(source)
                else:
                    with source.open("rb") as given:
                        shutil.copyfileobj(given, sink, _COPY_BYTES)
                sink.flush()
                os.fsync(sink.fileno())
        except FileNotFoundError as error:
            # The local source file is missing, which must not be reported as a missing object.
            tmp.unlink(missing_ok=True)
            raise BucketError(f"cannot read {source!s}", transient=False) from error
        except OSError:
            with suppress(OSError):
                tmp.unlink()
            raise
        return tmp

    def _create_tmp(self, folder: Path) -> tuple[int, str]:
        # A concurrent delete may remove the empty directory between any two of these calls, or during mkdir.
        attempts_left = _FOLDER_ATTEMPTS
        while True:
            try:
                self._make_folders(folder)
                return tempfile.mkstemp(prefix=".", suffix=TMP_SUFFIX, dir=folder)
            except FileNotFoundError, FileExistsError:
                attempts_left -= 1
                if not attempts_left:
                    raise

    def _make_folders(self, folder: Path) -> None:
        """Create the directory and its parents, and fsync their entries so that a crash cannot lose the object."""
        missing = []
        place = folder
        while not place.is_dir():
            missing.append(place)
            place = place.parent
        self._check_writable()  # after the loop: a folder may be missing because its volume was just lost
        for each in reversed(missing):
            each.mkdir(exist_ok=True, parents=True)
            fsync_dir(each.parent)

    def _check_writable(self) -> None:
        """Let a subclass reject a write by raising BucketError."""

    def _remove_empty(self, folder: Path) -> None:
        with suppress(OSError):
            while folder != self._root:
                folder.rmdir()
                folder = folder.parent


def _walk(root: Path, folder: str, prefix: str, after: str) -> Iterator[str]:
    """Yield the files below ``folder`` in the order of their keys, including hidden ones.

    ``folder`` is empty or ends with ``/``. Subfolders that cannot contain a wanted key are not opened.
    """
    try:
        with os.scandir(root / folder) as entries:
            # Links to folders are neither objects nor followed.
            keys = [
                f"{folder}{entry.name}/" if entry.is_dir() else folder + entry.name
                for entry in entries
                if not (entry.is_symlink() and entry.is_dir())
            ]
    except (*_MISSING, PermissionError):  # lost+found, for example
        return
    for key in sorted(key for key in keys if key.startswith(prefix) and (key > after or after.startswith(key))):
        if key.endswith("/"):
            yield from _walk(root, key, prefix, after)
        elif key > after:
            yield key


@contextmanager
def _reporting(key: str, missing_is_not_found: bool = True) -> Iterator[None]:
    """Turn OSError into BucketError."""
    try:
        yield
    except OSError as error:
        if isinstance(error, _MISSING) and missing_is_not_found:
            raise ObjectNotFoundError(key) from error
        message = f"{key!r}: {error.strerror or error}"
        if isinstance(error, PermissionError):
            raise AccessDeniedError(message) from error
        raise BucketError(message, transient=error.errno not in _PERMANENT) from error
