"""Receives request bodies without occupying a thread, subject to a deadline and to limits on memory and disk use."""

import asyncio
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from io import BytesIO
from typing import IO, Any, Final

from granian.rsgi import RSGIReadError

#: Bodies up to this size are received before the application sees the request.
SMALL_BODY_BYTES: Final = 256 << 10
#: Minimum upload rate. Each received byte extends the deadline by 1 / rate seconds, up to the full timeout.
MIN_BYTES_PER_SECOND: Final = 8 << 10
#: Memory budget per process for the bodies that are arriving or waiting for a thread.
MEMORY_BYTES: Final = 64 << 20
DISK_BYTES: Final = 2 << 30
#: Larger bodies go to a temporary file. A file counts as at least this size, which bounds the number of open files.
_SPOOL_BYTES: Final = 4 << 20


class BodyError(Exception):
    """A request body could not be received. The request is rejected with the HTTP status in ``status``."""

    def __init__(self, status: HTTPStatus, message: str) -> None:
        super().__init__(message)
        self.status = status


class BodyBuffer:
    """Tracks the total size of the request bodies in memory or on disk. Thread-safe.

    When the buffer is full, it evicts the incomplete bodies that have been stalled longest, so stalled clients cannot
    block other clients. A body that is alone in the buffer may exceed the capacity, because its endpoint has already
    allowed that size.
    """

    def __init__(self, capacity_bytes: int) -> None:
        self.capacity_bytes = capacity_bytes
        self.used_bytes = 0
        self._lock = threading.Lock()
        self._sizes: dict[RequestBody, int] = {}  #: ordered by last progress, oldest first

    def reserve(self, body: RequestBody, size_bytes: int) -> None:
        """Reserve space for ``body``. Raises BodyError if evicting other bodies does not free enough space."""
        with self._lock:
            self.used_bytes += size_bytes - self._sizes.pop(body, 0)
            self._sizes[body] = size_bytes
        while self.used_bytes > max(self.capacity_bytes, size_bytes):
            with self._lock:
                stalled = next((other for other in self._sizes if other.is_waiting), None)
            if stalled is None:
                raise _overload_error()
            stalled.abort(_overload_error())
            self.release(stalled)

    def release(self, body: RequestBody) -> None:
        """Release the space that ``body`` has reserved, if any."""
        with self._lock:
            self.used_bytes -= self._sizes.pop(body, 0)

    def bodies(self) -> list[RequestBody]:
        """Return a list of the request bodies that are currently in the buffer."""
        with self._lock:
            return list(self._sizes)


class BodyReceiver:
    """The buffers and the read timeout that all request bodies of a process share."""

    def __init__(self, timeout_seconds: float, clock_seconds: Callable[[], float]) -> None:
        self.timeout_seconds = timeout_seconds
        self.clock_seconds = clock_seconds
        self.memory = BodyBuffer(MEMORY_BYTES)
        self.disk = BodyBuffer(DISK_BYTES)

    def abort_overdue(self) -> None:
        """Abort the bodies that are past their deadline."""
        now_seconds = self.clock_seconds()
        message = (
            f"The request body stalled for {self.timeout_seconds:g} s (PHLARE_READ_TIMEOUT_SECONDS), or arrived at "
            f"less than {MIN_BYTES_PER_SECOND} bytes per second. Check the network, and send the request again."
        )
        for body in (*self.memory.bodies(), *self.disk.bodies()):
            if body.is_waiting and body.deadline_seconds <= now_seconds:
                body.abort(BodyError(HTTPStatus.REQUEST_TIMEOUT, message))


class RequestBody:
    """The body of one request. All methods except :meth:`abort` must be called from that request's coroutine."""

    __slots__ = (
        "_buffer", "_error", "_future", "_length", "_protocol", "_reader", "_receiver",
        "deadline_seconds", "file", "is_complete", "size_bytes",
    )  # fmt: skip

    def __init__(self, receiver: BodyReceiver, protocol: Any, length: int | None) -> None:
        """``length`` is the Content-Length, if known. ``protocol`` is Granian's object for the request."""
        self._receiver = receiver
        self._protocol = protocol
        self._length = length
        self._buffer = receiver.memory
        self._reader: Any = None
        self._future: Any = None
        self._error: BodyError | None = None
        self.deadline_seconds = 0.0
        self.file: IO[bytes] = BytesIO()
        self.size_bytes = 0
        self.is_complete = length == 0

    @property
    def is_waiting(self) -> bool:
        """Whether the body is waiting for more data from the client."""
        return self._future is not None and self._error is None

    async def receive_if_small(self) -> None:
        """Receive the body if it is small. Raises BodyError.

        If the length is unknown, receiving stops as soon as the body turns out to be large.
        """
        if self._length is None:
            await self.receive(SMALL_BODY_BYTES)
        elif 0 < self._length <= SMALL_BODY_BYTES:
            self._buffer.reserve(self, self._length)
            self.deadline_seconds = self._receiver.clock_seconds() + self._receiver.timeout_seconds
            self.file = BytesIO(await self._wait(self._protocol.read()))
            self.size_bytes, self.is_complete = self._length, True

    async def receive(self, max_bytes: int) -> None:
        """Receive chunks until the body is complete or larger than ``max_bytes``. Raises BodyError."""
        clock_seconds, timeout_seconds = self._receiver.clock_seconds, self._receiver.timeout_seconds
        self._reader = self._reader or self._protocol.reader()
        self._buffer.reserve(self, self.size_bytes)
        self.deadline_seconds = clock_seconds() + timeout_seconds
        while self.size_bytes <= max_bytes and not self.is_complete:
            chunk, has_ended = await self._wait(self._reader.read())
            self._append(chunk)
            self.is_complete = has_ended if self._length is None else self.size_bytes == self._length
            if has_ended and not self.is_complete:
                raise _truncation_error()
            extended_seconds = self.deadline_seconds + len(chunk) / MIN_BYTES_PER_SECOND
            self.deadline_seconds = min(extended_seconds, clock_seconds() + timeout_seconds)

    def abort(self, error: BodyError) -> None:
        """Abort receiving the body. The current or next wait for data raises ``error``."""
        self._error = error
        if (future := self._future) is not None:
            future.cancel()

    def release(self) -> None:
        """Release the body's space in its buffer, once the application starts processing the request.

        From then on, the number of request threads limits how many bodies are in memory.
        """
        self._buffer.release(self)

    def close(self) -> None:
        """Free the body's resources at the end of the request."""
        self.release()
        # The error's traceback refers back to this object. That cycle would keep Granian's request alive, and so the
        # connection open, until the next garbage collection.
        self._error = None
        with suppress(OSError):  # the disk is full, which has already been reported
            self.file.close()

    async def _wait(self, future: Any) -> Any:
        self._future = future
        try:
            if self._error is not None:
                future.cancel()
            return await future
        except asyncio.CancelledError:
            raise self._error or _truncation_error() from None
        except RSGIReadError:  # the connection was closed or reset
            raise _truncation_error() from None
        finally:
            self._future = None

    def _append(self, chunk: bytes) -> None:
        self.size_bytes += len(chunk)
        memory = self._receiver.memory
        try:
            # Half of the memory is left to small bodies, which are never written to disk.
            is_large = max(self._length or 0, self.size_bytes) > _SPOOL_BYTES
            is_crowded = memory.used_bytes > memory.capacity_bytes // 2
            if self._buffer is memory and self.size_bytes > SMALL_BODY_BYTES and (is_large or is_crowded):
                self._move_to_disk()
            self._buffer.reserve(self, max(self.size_bytes, 0 if self._buffer is memory else _SPOOL_BYTES))
            self.file.write(chunk)
            self.file.flush()
        except OSError as error:
            message = f"The request body cannot be written to the temporary folder: {error.strerror}. Try again later."
            raise BodyError(HTTPStatus.SERVICE_UNAVAILABLE, message) from None

    def _move_to_disk(self) -> None:
        self.file.seek(0)
        received = self.file.read()
        self.file = tempfile.TemporaryFile(prefix="request-body-")  # noqa: SIM115 (closed at the end of the request)
        self.file.write(received)
        self._buffer.release(self)
        self._buffer = self._receiver.disk


def _overload_error() -> BodyError:
    return BodyError(HTTPStatus.SERVICE_UNAVAILABLE, "Too many request bodies are in progress. Try again later.")


def _truncation_error() -> BodyError:
    return BodyError(HTTPStatus.BAD_REQUEST, "The connection ended before the request body was complete.")
