"""Parses uploaded files. Large files are parsed in a subprocess, so that parsing does not block other requests."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from django.conf import settings

from ingest.adapters.files.reader_processes import ReaderLimits, ReaderProcesses
from ingest.adapters.files.upload_limiter import InflightUploadLimiter
from ingest.adapters.write_path.upload_times import RedisUploadTimes
from ingest.profiles.formats.python_sampler import BYTE_ORDERS
from ingest.profiles.reasons import Reason, Rejection
from ingest.wiring.processes import get_redis
from ingest.wiring.singleton import singleton

#: Text of this size parses in about 20 ms, roughly the cost of passing it to a subprocess.
LARGE_BYTES = 512 << 10
#: Typical gzip compression ratio of text.
_GZIP_RATIO = 12
#: gzip, and the binary format of Python's profiler, which compresses its samples.
_COMPRESSED_MAGIC = (b"\x1f\x8b", *BYTE_ORDERS)
#: Smaller bodies bypass the limiter, so that unusually large pushes from agents never wait.
_WITHOUT_ROOM_BYTES = 4 << 20
#: Budget for large request bodies per web process. A body takes twice its size while it is received.
_ROOM_BYTES = 64 << 20
#: The size assumed for a body without a Content-Length.
UNANNOUNCED_BYTES = _ROOM_BYTES


@singleton
def get_readers() -> ReaderProcesses:
    """Return the pool of subprocesses that parse large files."""
    return ReaderProcesses(Path(settings.BASE_DIR), ReaderLimits())


@singleton
def get_upload_times() -> RedisUploadTimes:
    """Return the store that records the first arrival time of each recent upload."""
    return RedisUploadTimes(get_redis())


def read_file[T](function: Callable[..., T | Rejection], data: bytes, *arguments: Any) -> T | Rejection:
    """Return ``function(data, *arguments)``.

    `function` must be one of the functions listed in :mod:`ingest.adapters.files.file_reader`.
    """
    if len(data) * (_GZIP_RATIO if data.startswith(_COMPRESSED_MAGIC) else 1) < LARGE_BYTES:
        return function(data, *arguments)
    return get_readers().call(function, data, *arguments)


@contextmanager
def reserve_upload(body_bytes: int) -> Iterator[Rejection | None]:
    """Reserve memory for a request body for the duration of the ``with`` block.

    Yields a Rejection if no memory becomes available in time.
    """
    if body_bytes < _WITHOUT_ROOM_BYTES:
        yield None
        return
    with _get_limiter().reserve(body_bytes) as is_admitted:
        yield (
            None
            if is_admitted
            else Rejection(Reason.DEADLINE, "The server is busy parsing other large files. Try again later.")
        )


@singleton
def _get_limiter() -> InflightUploadLimiter:
    # Leave at least half of the threads for other pushes.
    most = max(1, settings.WEB_SERVER.threads // 2)
    return InflightUploadLimiter(_ROOM_BYTES, most, ReaderLimits().wait_seconds)
