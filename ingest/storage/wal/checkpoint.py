"""WAL checkpoints. A checkpoint replaces the oldest segments, and contains only the records that are still needed.

The directory ``checkpoint.<N>`` has the layout of a WAL and replaces the segments up to N. The directory gets that name
once it is complete and fsynced. Only then are the replaced segments and older checkpoints deleted. So the newest
checkpoint plus the segments after N always contain all data. A crash can only leave extra files, which the next startup
removes.
"""

import re
import shutil
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

from ingest.storage.files.errors import WalError
from ingest.storage.files.fs import TMP_SUFFIX, Buffer, Files, fsync_dir, remove_leftovers, rename_durably
from ingest.storage.wal.format import segment_name
from ingest.storage.wal.reader import QUARANTINE, Replay, ReplayReport, WalRecord, replay
from ingest.storage.wal.writer import WalWriter, list_segments

#: Records per append. A batch is never split between segments.
_BATCH_RECORDS: Final = 32
_NAME: Final = re.compile(r"checkpoint\.([0-9]{8})")
#: Segment number reported for the records of a checkpoint. It sorts before all real segments.
CHECKPOINT_SEGMENT: Final = 0


def checkpoint_name(number: int) -> str:
    """Return the directory name of the checkpoint that replaces the segments up to ``number``."""
    return f"checkpoint.{number:08d}"


def list_checkpoints(directory: Path) -> list[int]:
    """Return the numbers of the complete checkpoints, in ascending order."""
    if not directory.is_dir():
        return []
    found = (_NAME.fullmatch(entry.name) for entry in directory.iterdir() if entry.is_dir())
    return sorted(int(match[1]) for match in found if match is not None)


def last_replaced(finished: list[int]) -> int | None:
    """Return the last segment that the next checkpoint should replace, or None if there are too few segments.

    As in Prometheus, a checkpoint covers the oldest two thirds of the finished segments. Most records in the newest
    third are still needed.
    """
    if not finished:
        return None
    first, last = finished[0], finished[-1]
    number = first + (last - first) * 2 // 3
    return number if number > first else None


def write_checkpoint(
    directory: Path, number: int, records: Iterable[tuple[int, Buffer]], segment_bytes: int, files: Files
) -> None:
    """Write a checkpoint that replaces the segments up to ``number``.

    ``records`` are (kind, payload) pairs in WAL order. No segment is deleted. If WalError or OSError is raised,
    normally no checkpoint has been created. The exception is a failure of the final fsync, which leaves a complete and
    harmless checkpoint.
    """
    final = directory / checkpoint_name(number)
    temporary = final.with_name(final.name + TMP_SUFFIX)
    shutil.rmtree(temporary, ignore_errors=True)
    if final.exists():
        discard_checkpoint(directory, number, files)  # the previous attempt failed to fsync the rename
    try:
        writer = WalWriter(temporary, segment_bytes, files)
        waiting = iter(records)
        while batch := list(islice(waiting, _BATCH_RECORDS)):
            writer.append(batch)
        writer.close()
        fsync_dir(temporary, files)
        rename_durably(temporary, final, files)
    except WalError, OSError:
        shutil.rmtree(temporary, ignore_errors=True)
        raise


def discard_checkpoint(directory: Path, number: int, files: Files) -> None:
    """Delete a checkpoint. Raises OSError.

    If the process crashes during the deletion, the checkpoint is either intact or has a temporary name. The next
    startup removes files with temporary names.
    """
    final = directory / checkpoint_name(number)
    temporary = final.with_name(final.name + TMP_SUFFIX)
    shutil.rmtree(temporary, ignore_errors=True)
    rename_durably(final, temporary, files)
    shutil.rmtree(temporary, ignore_errors=True)


def settle_checkpoints(directory: Path, files: Files) -> int:
    """Remove the obsolete files that a crash left behind, and return the newest checkpoint's number (0 if none).

    Call this only at startup. Files that cannot be deleted are left in place; they are never read.
    """
    if not directory.is_dir():
        return 0
    with suppress(OSError):
        remove_leftovers(directory, files=files)
        remove_leftovers(directory / QUARANTINE, files=files)
    checkpoints = list_checkpoints(directory)
    if not checkpoints:
        return 0
    newest = checkpoints[-1]
    with suppress(OSError):
        fsync_dir(directory, files)  # the checkpoint must be durable before its segments are deleted
        for number in list_segments(directory):
            if number <= newest:
                files.unlink(directory / segment_name(number))
        for number in checkpoints[:-1]:
            discard_checkpoint(directory, number, files)
    return newest


class LogReplay:
    """Iterates over a whole WAL: first the checkpoint, then the segments after it.

    Records from the checkpoint have the segment number CHECKPOINT_SEGMENT.
    """

    def __init__(self, directory: Path, checkpoint: int, repair: bool, files: Files, up_to: int | None = None) -> None:
        """Prepare to read the checkpoint with the number ``checkpoint`` (0 for none), followed by the later segments.

        ``up_to`` is the last segment to read. ``repair`` has the same meaning as in
        :func:`ingest.storage.wal.reader.replay`.
        """
        self._parts: list[Replay] = []
        if checkpoint:
            folder = directory / checkpoint_name(checkpoint)
            quarantine = directory / QUARANTINE
            self._parts.append(replay(folder, repair=repair, files=files, quarantine=quarantine))
        self._has_checkpoint = bool(checkpoint)
        self._parts.append(replay(directory, checkpoint + 1, repair=repair, files=files, up_to=up_to))

    def __iter__(self) -> Iterator[WalRecord]:
        if self._has_checkpoint:
            for record in self._parts[0]:
                yield WalRecord(record.kind, record.data, CHECKPOINT_SEGMENT, record.offset)
        yield from self._parts[-1]

    @property
    def report(self) -> ReplayReport:
        """Counts and corruption found so far.

        For corruption inside a checkpoint, the segment number refers to a file in the checkpoint directory.
        """
        reports = [part.report for part in self._parts]
        return ReplayReport(
            segments=sum(report.segments for report in reports),
            records=sum(report.records for report in reports),
            payload_bytes=sum(report.payload_bytes for report in reports),
            damages=tuple(damage for report in reports for damage in report.damages),
            missing_segments=tuple(number for report in reports for number in report.missing_segments),
            unreadable_bytes=sum(report.unreadable_bytes for report in reports),
        )
