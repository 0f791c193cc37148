"""Appends records to the WAL.

The writer never reopens an old segment, so a crash can only damage the tail of the newest segment. A batch is written
to a single segment. If the write fails, the segment is truncated to remove the partial batch. A batch is durable once
``sync`` has returned.

A failed fsync is never retried on the same file: the kernel marks the pages clean and drops the error, so a second
fsync would succeed without writing anything (the PostgreSQL "fsyncgate" of 2018). Instead, the segment is abandoned,
the next append starts a new segment, and all unsynced records count as lost.
"""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ingest.storage.files.errors import WalError, WalFullError, WalWriteError
from ingest.storage.files.fs import DISK, Buffer, Files, fsync_dir, is_full, write_all
from ingest.storage.wal.format import (
    DEFAULT_SEGMENT_BYTES,
    MAX_PAYLOAD_BYTES,
    RECORD_HEADER_BYTES,
    SALT_BYTES,
    SEGMENT_HEADER_BYTES,
    encode_record_header,
    encode_segment_header,
    segment_name,
    segment_number,
)


@dataclass(frozen=True, slots=True, order=True)
class Position:
    """The segment number and byte offset at which a batch starts."""

    segment: int
    offset: int


@dataclass(slots=True)
class _OpenSegment:
    number: int
    fd: int
    salt: bytes
    end: int  #: offset after the last complete record
    sequence: int = 0  #: sequence number of the last record
    dirty: bool = True  #: has unsynced bytes


def list_segments(directory: Path) -> list[int]:
    """Return the segment numbers in ascending order. Other files are ignored, and ``directory`` need not exist."""
    if not directory.is_dir():
        return []
    numbers = (segment_number(entry.name) for entry in directory.iterdir() if entry.is_file())
    return sorted(number for number in numbers if number is not None)


class WalWriter:
    """Appends records to segments. Not thread-safe: the group commit calls it from one thread at a time.

    A segment file is created by the first append that needs it, so a WAL can be opened on a full disk.
    """

    def __init__(
        self,
        directory: Path,
        segment_bytes: int = DEFAULT_SEGMENT_BYTES,
        files: Files = DISK,
        random_bytes: Callable[[int], bytes] = os.urandom,
        after: int = 0,
    ) -> None:
        """Open the WAL in ``directory``, creating the directory if needed.

        A segment grows beyond ``segment_bytes`` only if a single batch is larger than that. New segments get numbers
        greater than ``after``, even if the directory has no segments.
        """
        directory.mkdir(parents=True, exist_ok=True)
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._files = files
        self._random_bytes = random_bytes
        self._segments = list_segments(directory)
        self._next = max(self._segments[-1] if self._segments else 0, after) + 1
        self._open: _OpenSegment | None = None
        self._lost: OSError | None = None

    @property
    def first_segment(self) -> int:
        """The number of the oldest segment.

        If there are no segments, this is the number of the segment that the next append will create.
        """
        return self._segments[0] if self._segments else self._next

    @property
    def last_segment(self) -> int:
        """The number of the open segment.

        If no segment is open, this is the number of the segment that the next append will create.
        """
        return self._open.number if self._open else self._next

    @property
    def finished_segments(self) -> list[int]:
        """The numbers of the segments that are closed for writing, in ascending order."""
        return [number for number in self._segments if self._open is None or number != self._open.number]

    @property
    def size_bytes(self) -> int:
        """Total size of all segments on disk."""
        return self.bytes_up_to(self._next)

    def bytes_up_to(self, segment: int) -> int:
        """Return the total size of the segments up to and including ``segment``. Thread-safe."""
        total = 0
        for number in list(self._segments):
            with suppress(FileNotFoundError):
                total += self._path(number).stat().st_size if number <= segment else 0
        return total

    def forget_missing_segments(self) -> bool:
        """Return whether another program has deleted segments. If so, the next append starts a new one."""
        present = [number for number in self._segments if self._path(number).exists()]
        if present == self._segments:
            return False
        self._segments = present
        self._retire()
        return True

    def append(self, records: Sequence[tuple[int, Buffer]]) -> Position:
        """Write a batch of (kind, payload) records and return its position. The batch is not durable until ``sync``.

        After a WalFullError or WalWriteError no record of the batch may be acknowledged, although some may be replayed
        after a crash. Raises ValueError for a kind outside 0..255 or a payload of 4 GiB or more.
        """
        payloads = [(kind, memoryview(payload).cast("B")) for kind, payload in records]
        batch_bytes = sum(RECORD_HEADER_BYTES + len(payload) for _, payload in payloads)
        for kind, payload in payloads:
            if not 0 <= kind <= 255 or len(payload) > MAX_PAYLOAD_BYTES:
                raise ValueError(f"a record of kind {kind} with {len(payload)} bytes cannot be written to the WAL")
        segment = self._segment_for(batch_bytes)
        start, sequence = segment.end, segment.sequence
        buffers: list[Buffer] = []
        for kind, payload in payloads:
            sequence += 1
            buffers += (encode_record_header(segment.salt, kind, sequence, payload), payload)
        self._write(segment, buffers)
        segment.end, segment.sequence = start + batch_bytes, sequence
        return Position(segment.number, start)

    def sync(self) -> None:
        """Make all appended records durable.

        Raises WalFullError or WalWriteError if any record appended since the last ``sync`` may not be durable. That
        includes records in the previous segment, if its fsync failed when the writer switched to a new segment. Such a
        failure is raised once, even if the new segment was synced successfully.
        """
        self._flush()
        lost, self._lost = self._lost, None
        if lost is not None:
            raise self._error("flush of the log failed", lost) from lost

    def cut(self) -> int:
        """Finish the current segment, and return the next segment's number.

        Later records have at least that segment number. If the fsync of the finished segment fails, the next call of
        ``sync`` raises the error.
        """
        self._retire()
        return self._next

    def truncate_before(self, segment: int) -> int:
        """Delete the segments below ``segment``, oldest first, and return how many were deleted.

        The current segment is never deleted. After a WalWriteError, the call can be repeated to continue.
        """
        limit = min(segment, self.last_segment)
        doomed = [number for number in self._segments if number < limit]
        try:
            for number in doomed:
                with suppress(FileNotFoundError):
                    self._files.unlink(self._path(number))
                self._segments.remove(number)
            if doomed:
                fsync_dir(self._directory, self._files)
        except OSError as error:
            raise self._error(f"cannot delete segments before {limit}", error) from error
        return len(doomed)

    def close(self) -> None:
        """Fsync and close the current segment.

        Raises the same errors as ``sync``. A later append starts a new segment.
        """
        self._retire()
        self.sync()

    def _segment_for(self, batch_bytes: int) -> _OpenSegment:
        segment = self._open
        if segment is not None and segment.sequence and segment.end + batch_bytes > self._segment_bytes:
            self._retire()
        return self._open or self._create()

    def _create(self) -> _OpenSegment:
        number, salt = self._next, self._random_bytes(SALT_BYTES)
        path = self._path(number)
        try:
            if not self._directory.exists():  # deleted while the WAL was open
                self._directory.mkdir()
                fsync_dir(self._directory.parent, self._files)
            fd = self._files.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_APPEND)
        except OSError as error:
            raise self._error(f"cannot create segment {number}", error) from error
        try:
            write_all(self._files, fd, [encode_segment_header(salt)])
            # The directory entry must be durable before any record is durable. The header is synced with the first
            # record.
            fsync_dir(self._directory, self._files)
        except OSError as error:
            self._abandon(number, fd)
            raise self._error(f"cannot begin segment {number}", error) from error
        self._segments.append(number)
        self._next = number + 1
        self._open = _OpenSegment(number, fd, salt, SEGMENT_HEADER_BYTES)
        return self._open

    def _abandon(self, number: int, fd: int) -> None:
        """Delete a segment whose creation failed, so that the next attempt can reuse its number."""
        with suppress(OSError):
            self._files.close(fd)
        try:
            self._files.unlink(self._path(number))
        except OSError:
            self._segments.append(number)
            self._next = number + 1

    def _write(self, segment: _OpenSegment, buffers: Sequence[Buffer]) -> None:
        segment.dirty = True
        try:
            write_all(self._files, segment.fd, buffers)
        except OSError as error:
            try:
                self._files.truncate(segment.fd, segment.end)
                usable = is_full(error)
            except OSError:
                usable = False
            if not usable:
                # After any error other than a full disk, do not append to this file again.
                self._retire()
            raise self._error(f"append to segment {segment.number} failed", error) from error

    def _flush(self) -> None:
        """Fsync the open segment. On failure, abandon it and save the error for ``sync`` to raise."""
        segment = self._open
        if segment is None or not segment.dirty:
            return
        try:
            self._files.sync_data(segment.fd)
            segment.dirty = False
        except OSError as error:
            self._lost = self._lost or error
            self._drop()

    def _retire(self) -> None:
        self._flush()
        self._drop()

    def _drop(self) -> None:
        if self._open is not None:
            with suppress(OSError):
                self._files.close(self._open.fd)
            self._open = None

    def _path(self, number: int) -> Path:
        return self._directory / segment_name(number)

    def _error(self, what: str, error: OSError) -> WalError:
        kind = WalFullError if is_full(error) else WalWriteError
        return kind(f"{what}: {error.strerror or error}")
