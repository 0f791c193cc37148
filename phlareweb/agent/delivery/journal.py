"""Notes on disk what would be lost if this uploader were killed, so that the next one can count that.

An uploader holds a lock on its journal, and deletes it once all its profiles are delivered or spooled. The kernel
releases the lock however the process ends. So a journal without a lock is that of a killed uploader.
"""

from __future__ import annotations

import fcntl
import json
import os
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

from phlareweb.agent.delivery.losses import Loss, LossLedger
from phlareweb.agent.delivery.procfs import start_time
from phlareweb.host.private_folders import open_privately, secure_file, secure_folder

_SUFFIX = ".journal"


class HeldProfiles(NamedTuple):
    """What only the uploader's memory has of one service."""

    since_ns: int  #: monotonic
    ended_runs: frozenset[int] = frozenset()  #: by the time of their end
    open_runs: int = 0
    processes: tuple[str, ...] = ()  #: see :func:`process_id`


def process_id(pid: int, began: int | None) -> str:
    """Identify a process, also after its pid has been reused."""
    return f"{pid}-{began}"


class Journal:
    """Thread-safe, and never raises. Without a writable folder, it does nothing."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / f"{os.urandom(8).hex()}{_SUFFIX}"
        self._lock = threading.Lock()
        self._file: BinaryIO | None = None
        self._written = b""
        #: By destination and service: what is being collected, and what waits in a queue without a copy on disk.
        self._collected: dict[str, Mapping[str, HeldProfiles]] = {}
        self._queued: dict[str, dict[str, HeldProfiles]] = {}

    def note_collected(self, destination: str, by_service: Mapping[str, HeldProfiles]) -> None:
        """Replace what is being collected for the next upload."""
        with self._lock:
            self._collected[destination] = by_service
            self._write()

    def note_queue(self, destination: str, is_safe: bool) -> None:
        """Note that all requests of a queue are delivered or spooled, or else that the collected profiles join it."""
        with self._lock:
            queued = self._queued.pop(destination, {})
            if not is_safe:
                for service, held in self._collected.get(destination, {}).items():
                    queued[service] = _combined(held._replace(open_runs=0), queued.get(service))
                self._queued[destination] = queued
            self._write()

    def _write(self) -> None:
        entries = []
        for destination, collected in self._collected.items():
            queued = self._queued.get(destination, {})
            for service, held in {**queued, **collected}.items():
                since_ns, ended_runs, open_runs, processes = _combined(held, queued.get(service))
                entries.append([destination, service, since_ns, len(ended_runs) + open_runs, processes])
        if (line := json.dumps(entries).encode() + b"\n" if entries else b"") == self._written:
            return
        self._written = line
        with suppress(OSError):
            if line:
                self._file = self._file or self._create()
                os.pwrite(self._file.fileno(), line, 0)  # one call, so never half of it; only the first line is read
            elif self._file is not None:
                file, self._file = self._file, None
                with file:
                    self._path.unlink()

    def _create(self) -> BinaryIO:
        secure_folder(self._path.parent)
        file = open(self._path, "wb", opener=open_privately)  # noqa: SIM115  holds the lock
        with suppress(OSError):  # without locks, no other uploader can claim the journal either
            fcntl.flock(file, fcntl.LOCK_EX)
        return file


def count_killed_uploaders(folder: Path, ledger: LossLedger) -> None:
    """Move the journals of killed uploaders into the ledger."""
    with suppress(OSError):
        if not folder.exists():
            return
        secure_folder(folder)
        for path in folder.glob(f"*{_SUFFIX}"):
            with suppress(OSError, ValueError, TypeError):
                _count_if_abandoned(path, ledger)


def gap(destination: str, service: str, runs: int, gap_ns: int = 0) -> Loss:
    """Return the loss from a killed uploader."""
    from phlareweb.common.text.losses import KILLED_UPLOADER  # slow to import, and rarely needed

    return Loss(destination, service, KILLED_UPLOADER, 1, runs, gap_ns)


def _count_if_abandoned(path: Path, ledger: LossLedger) -> None:
    secure_file(path)
    with path.open("r+b") as file:  # NFS locks only writable files
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if not (line := file.readline()):  # its uploader has yet to lock it
            return
        path.unlink()  # fails if its uploader, or another, has just deleted it
    for destination, service, since_ns, runs, processes in json.loads(line):
        # If the program has ended too, it is unknown when.
        pids = [int(process.partition("-")[0]) for process in processes]
        is_running = any(process_id(pid, start_time(pid)) in processes for pid in pids)
        gap_ns = max(time.monotonic_ns() - since_ns, 0) if is_running else 0
        ledger.add([gap(destination, service, runs, gap_ns)], abandoned=processes)


def _combined(newer: HeldProfiles, older: HeldProfiles | None) -> HeldProfiles:
    if older is None:
        return newer
    return newer._replace(since_ns=min(newer.since_ns, older.since_ns), ended_runs=newer.ended_runs | older.ended_runs)
