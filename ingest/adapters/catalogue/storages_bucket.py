"""Adapts Django storage backends to the Bucket interface, so that any django-storages backend can store blocks."""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any

import structlog
from django.core.files.base import ContentFile, File
from django.core.files.storage import FileSystemStorage, Storage, storages

from ingest.storage.files.bucket import Bucket, LocalBucket, check_key
from ingest.storage.files.errors import AccessDeniedError, BucketError, ObjectNotFoundError, ThrottledError

log = structlog.get_logger(__name__)


#: Alias in ``STORAGES`` of the backend that holds blocks.
BLOCKS_ALIAS = "blocks"
COPY_BYTES = 1 << 20
#: With the defaults of the stores' clients, a hung server would block uploads and queries for five minutes or more.
CONNECT_TIMEOUT_SECONDS = 5
READ_TIMEOUT_SECONDS = 20
#: Maximum attempts per request. Some callers retry on top of this; for example, uploads are retried indefinitely.
ATTEMPTS = 2

#: The errors with which backends report a missing object. An object also counts as missing if its key names a folder,
#: or if a parent in its path is a file.
_MISSING = (FileNotFoundError, IsADirectoryError, NotADirectoryError, FileExistsError)


class StorageBucket(Bucket):
    """A bucket backed by a Django storage backend.

    The backend must overwrite an existing file instead of saving under a new name. Writes to an object store are
    atomic, so readers never see a partial object.
    """

    def __init__(self, storage: Storage) -> None:
        self._storage = storage

    def put(self, key: str, source: bytes | Path) -> int:
        """Store bytes or a local file, and return the size in bytes."""
        check_key(key)
        if isinstance(source, bytes):
            stored, size_bytes = self._save(key, ContentFile(source)), len(source)
        else:
            try:
                opened = source.open("rb")
            except OSError as error:
                raise BucketError(f"cannot read {source}: {error.strerror or error}", transient=False) from error
            with opened:
                size_bytes = source.stat().st_size
                stored = self._save(key, File(opened))
        if stored != key:
            with suppress(BucketError):
                self.delete(stored)
            raise BucketError(
                f"the storage renamed {key!r} to {stored!r}; configure the storage to overwrite existing objects",
                transient=False,
            )
        return size_bytes

    def get(self, key: str) -> bytes:
        """Return the whole object."""
        return self._read(key, lambda opened: bytes(opened.read()))

    def read(self, key: str, start: int, size: int) -> bytes:
        """Return part of the object."""

        def part(opened: File) -> bytes:
            opened.seek(start)
            return bytes(opened.read(size))

        return self._read(key, part)

    def download(self, key: str, target: Path) -> None:
        """Write the object to a local file."""

        def copy(opened: File) -> None:
            chunks = opened.chunks(COPY_BYTES)
            first = next(chunks, b"")  # read first, so that a failure creates no target file
            with target.open("wb") as sink:
                sink.write(first)
                for chunk in chunks:
                    sink.write(chunk)

        self._read(key, copy)

    def exists(self, key: str) -> bool:
        """Return whether the object exists."""
        try:
            return self._read(key, lambda opened: True)
        except ObjectNotFoundError:
            return False

    def size(self, key: str) -> int:
        """Return the object's size in bytes."""
        return self._read(key, lambda opened: int(opened.size))

    def list(self, prefix: str, after: str = "") -> Iterator[str]:
        """Yield the keys that begin with ``prefix`` and are greater than ``after``, ascending."""
        folder = prefix.rpartition("/")[0]
        if folder:
            check_key(folder)
        found = self._call(prefix, lambda: sorted(self._walk(folder)))
        return (key for key in found if key.startswith(prefix) and key > after)

    def delete(self, key: str) -> None:
        """Remove the object."""
        check_key(key)
        with suppress(ObjectNotFoundError):
            self._call(key, lambda: self._storage.delete(key))

    def _walk(self, folder: str) -> Iterator[str]:
        try:
            folders, files = self._storage.listdir(folder)
        except (*_MISSING, PermissionError):
            return
        base = f"{folder}/" if folder else ""
        for name in files:
            yield base + name
        for name in folders:
            yield from self._walk(base + name)

    def _save(self, key: str, content: File) -> str:
        return str(self._call(key, lambda: self._storage.save(key, content), missing_is_not_found=False))

    def _read[T](self, key: str, read: Callable[[File], T]) -> T:
        """Open an object and pass the open file to the function ``read``.

        On object stores, opening fetches only metadata.
        """
        check_key(key)

        def opened_and_read() -> T:
            with self._storage.open(key, "rb") as opened:
                return read(opened)

        return self._call(key, opened_and_read)

    def _call[T](self, key: str, call: Callable[[], T], missing_is_not_found: bool = True) -> T:
        try:
            return call()
        except BucketError:
            raise
        except Exception as error:  # each backend has its own exception types
            if isinstance(error, _MISSING) and missing_is_not_found:
                raise ObjectNotFoundError(key) from error
            if isinstance(error, PermissionError) or _status(error) == HTTPStatus.FORBIDDEN:
                raise AccessDeniedError(f"{key!r}: {error}") from error
            if _status(error) in (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE):
                raise ThrottledError(f"{key!r}: {error}") from error
            raise BucketError(f"{key!r}: {error}", transient=_is_transient(error)) from error


def _status(error: Exception) -> int:
    """Return the HTTP status of an error of botocore or of Azure's client, or 500 for any other error."""
    if isinstance(status := getattr(error, "status_code", None), int):
        return status
    response: Any = getattr(error, "response", None)
    metadata = response.get("ResponseMetadata", {}) if isinstance(response, dict) else {}
    return int(metadata.get("HTTPStatusCode", HTTPStatus.INTERNAL_SERVER_ERROR))


def _is_transient(error: Exception) -> bool:
    """Return whether the same call may succeed later."""
    status = _status(error)
    return not 400 <= status < 500 or status == HTTPStatus.REQUEST_TIMEOUT


def blocks_bucket() -> Bucket:
    """Return the bucket for Django's ``blocks`` storage alias.

    For a local folder, the result is a :class:`~ingest.storage.files.bucket.LocalBucket`. Unlike ``FileSystemStorage``,
    that class flushes its writes and never exposes a half-written object.
    """
    storage = storages[BLOCKS_ALIAS]
    if isinstance(storage, FileSystemStorage):
        return LocalBucket(Path(storage.location))
    as_bucket: Callable[[], Bucket] | None = getattr(storage, "as_bucket", None)  # their modules import slowly
    return as_bucket() if as_bucket else StorageBucket(storage)


def check_block_storage() -> str:
    """Check the block storage and return a short description of it. Raises if it is not usable."""
    storage = storages[BLOCKS_ALIAS]
    if isinstance(storage, FileSystemStorage):
        location = storage.location
        if os.path.exists(location) and not os.access(location, os.R_OK | os.W_OK | os.X_OK):
            raise PermissionError(f"{location} cannot be written")
        return "folder"
    storage.check_access()
    return str(storage.description)


def warn_of_blocks() -> None:
    """Check the bucket once and log any problem. Runs in a background thread, so that it does not delay startup."""

    def poll() -> None:
        try:
            check_block_storage()
        except Exception as error:  # any error means that the bucket is unusable
            log.warning("bucket_unusable", problem=str(error))

    threading.Thread(target=poll, name="bucket", daemon=True).start()
