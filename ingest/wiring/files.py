"""Chooses where to read a file: small ones at once, large ones where they hold up nobody."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

from django.conf import settings

from ingest.adapters.files.reader_processes import ReaderLimits, ReaderProcesses
from ingest.adapters.files.upload_limiter import InflightUploadLimiter
from ingest.adapters.write_path.upload_times import RedisUploadTimes
from ingest.profiles.formats.python_sampler import BYTE_ORDERS
from ingest.profiles.reasons import Reason, Rejection
from ingest.wiring.once import once
from ingest.wiring.processes import get_redis

T = TypeVar("T")

#: Text that is read in some 20 ms, about as long as it takes to hand it to another process.
LARGE_BYTES = 512 << 10
#: Text is about so many times as long as its gzip.
_GZIP_RATIO = 12
#: gzip, and the binary format of Python's profiler, which compresses its samples.
_COMPRESSED_MAGIC = (b"\x1f\x8b", *BYTE_ORDERS)
#: Bodies below this never wait: agents send some that are larger than most.
_WITHOUT_ROOM_BYTES = 4 << 20
#: Of large bodies in a web process at once; each is there twice while it is received.
_ROOM_BYTES = 64 << 20
#: What a file takes whose length is not announced.
UNANNOUNCED_BYTES = _ROOM_BYTES


def get_readers() -> ReaderProcesses:
    """Return the processes that read large files."""
    return once("readers", lambda: ReaderProcesses(Path(settings.BASE_DIR), ReaderLimits()))


def get_upload_times() -> RedisUploadTimes:
    """Return the record of when recent uploads first arrived."""
    return once("upload_times", lambda: RedisUploadTimes(get_redis()))


def read_file(function: Callable[..., T | Rejection], data: bytes, *arguments: Any) -> T | Rejection:
    """Return ``function(data, *arguments)``, for those that :mod:`ingest.adapters.files.file_reader` answers."""
    if len(data) * (_GZIP_RATIO if data.startswith(_COMPRESSED_MAGIC) else 1) < LARGE_BYTES:
        return function(data, *arguments)
    return get_readers().call(function, data, *arguments)


@contextmanager
def room_for(body_bytes: int) -> Iterator[Rejection | None]:
    """Wait until a body of this size may be received; the room is taken until the end of the block."""
    if body_bytes < _WITHOUT_ROOM_BYTES:
        yield None
        return
    with _get_room().take(body_bytes) as has_room:
        yield None if has_room else Rejection(Reason.DEADLINE, "Other large files are being read. Try again later.")


def _get_room() -> InflightUploadLimiter:
    # Others' pushes keep at least half of the threads.
    most = max(1, settings.WEB_SERVER.threads // 2)
    return once("body_room", lambda: InflightUploadLimiter(_ROOM_BYTES, most, ReaderLimits().wait_seconds))
