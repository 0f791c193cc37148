"""Counts the profiles that were lost, until their user has been notified.

The invariant: a profile that an uploader discards is counted here. The count is printed once, by the next uploader of
this user, and is sent once to the profile's own destination, for the service's page. All uploaders of a user share one
file.
"""

from __future__ import annotations

import fcntl
import json
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, TypeVar

from phlareweb.agent.delivery.push_contents import runs_by_service
from phlareweb.host.file_replacement import replace_file
from phlareweb.host.private_folders import open_privately, secure_file, secure_folder
from phlareweb.host.user_folders import user_state_folder

#: Causes. They are the frames of the profile ``profiler_losses``.
SPOOL_FULL = "the spool was full"
EXPIRED = "they were not delivered within 7 days"
REJECTED = "the server rejected them, or a part"
NO_SPOOL = "the spool could not be written"

_MAX_LOSSES = _MAX_PROCESSES = 1000
_Result = TypeVar("_Result")


def records_folder() -> Path:
    """Return the current user's folder of what uploaders know about past deliveries."""
    return user_state_folder() / "delivery"


class Loss(NamedTuple):
    """What one service has lost for one cause."""

    destination: str  #: see ``destination_key``
    service: str
    cause: str
    times: int  #: the number of uploads or gaps
    runs: int = 0
    gap_ns: int = 0
    latest_ns: int = 0  #: the Unix time at which it was last counted


class LossReport(NamedTuple):
    """The losses of one service, on their way to its server. A repeated attempt sends the same, which counts once."""

    time_ns: int  #: Unix time
    losses: list[Loss]


def losses_in(body: bytes, destination: str, cause: str) -> list[Loss]:
    """Return the losses from discarding a push request."""
    return [Loss(destination, service, cause, 1, runs) for service, runs in runs_by_service(body).items()]


def loss_lines(losses: Iterable[Loss]) -> list[str]:
    """Return one line per service."""
    from phlareweb.common.text.losses import describe_losses  # slow to import, and rarely needed

    by_service: dict[str, dict[str, tuple[int, int, int]]] = {}
    for loss in _merged([loss._replace(destination="") for loss in losses]):
        by_service.setdefault(loss.service, {})[loss.cause] = loss.times, loss.runs, loss.gap_ns
    return [f"{service} has lost {describe_losses(by_cause)}" for service, by_cause in by_service.items()]


@dataclass
class _Records:
    unprinted: list[Loss] = field(default_factory=list)
    unsent: list[Loss] = field(default_factory=list)
    reports: dict[str, LossReport] = field(default_factory=dict)  #: by destination
    #: The processes whose killed uploader was counted, as pid and start time.
    abandoned: list[str] = field(default_factory=list)


class LossLedger:
    """Thread-safe, and never raises. What cannot be written to the folder is counted in memory."""

    def __init__(self, folder: Path) -> None:
        self._path, self._lock, self._in_memory = folder / "losses.json", threading.Lock(), _Records()

    def add(self, losses: Iterable[Loss], is_printed: bool = False, abandoned: Iterable[str] = ()) -> None:
        """Count losses. ``is_printed`` says that the user has had a notice already."""
        new, processes = [loss._replace(latest_ns=time.time_ns()) for loss in losses], list(abandoned)

        def add_to(records: _Records) -> bool:
            records.unsent = _merged([*records.unsent, *new])
            records.unprinted = _merged([*records.unprinted, *([] if is_printed else new)])
            records.abandoned = [*records.abandoned, *processes][-_MAX_PROCESSES:]
            return True

        with self._lock:
            if new and not self._change_file(add_to, creates=True):
                add_to(self._in_memory)

    def has_counted(self, process: str) -> bool:
        """Return whether a killed uploader of this process was counted."""
        return any(self._change_both(lambda records: process in records.abandoned))

    def take_unprinted(self) -> list[Loss]:
        """Return the losses of all destinations that the caller is now the one to print."""

        def take(records: _Records) -> list[Loss]:
            taken, records.unprinted = records.unprinted, []
            return taken

        return [loss for taken in self._change_both(take) for loss in taken]

    def unreported(self) -> list[Loss]:
        """Return the losses that no server is known to have."""

        def collect(records: _Records) -> list[Loss]:
            return [*records.unsent, *(loss for report in records.reports.values() for loss in report.losses)]

        return [loss for found in self._change_both(collect) for loss in found]

    def next_report(self, destination: str) -> LossReport | None:
        """Return what to send to a destination, until it is passed to :meth:`end_report`. None if there is nothing."""

        def begin(records: _Records) -> LossReport | None:
            own = [loss for loss in records.unsent if loss.destination == destination]
            if own and destination not in records.reports:
                # One service at a time, because a server may store some profiles of a request and reject others.
                report = LossReport(time.time_ns(), [loss for loss in own if loss.service == own[0].service])
                records.unsent = [loss for loss in records.unsent if loss not in report.losses]
                records.reports[destination] = report
            return records.reports.get(destination)

        return next(iter(self._change_both(begin)), None)

    def end_report(self, report: LossReport, is_stored: bool) -> bool:
        """Record the server's verdict, and return whether that worked. A rejected report's losses are sent again."""

        def end(records: _Records) -> bool:
            if records.reports.get(destination := report.losses[0].destination) != report:
                return False
            del records.reports[destination]
            records.unsent = _merged([*records.unsent, *([] if is_stored else report.losses)])
            return True

        return any(self._change_both(end))

    def forget_before(self, time_ns: int) -> None:
        """Stop waiting for the destinations of losses that were counted before a Unix time."""

        def forget(records: _Records) -> None:
            records.unsent = [loss for loss in records.unsent if loss.latest_ns >= time_ns]
            records.reports = {key: report for key, report in records.reports.items() if report.time_ns >= time_ns}

        self._change_both(forget)

    def _change_both(self, change: Callable[[_Records], _Result | None]) -> list[_Result]:
        with self._lock:
            results = self._change_file(change, creates=False), change(self._in_memory)
        return [result for result in results if result is not None]

    def _change_file(self, change: Callable[[_Records], _Result], creates: bool) -> _Result | None:
        """Return None if the file cannot be read or written."""
        with suppress(OSError):
            if not (creates or self._path.exists()):
                return None
            secure_folder(self._path.parent)
            with open(self._path.with_suffix(".lock"), "ab", opener=open_privately) as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                records = self._read()
                before = json.dumps(vars(records))
                result = change(records)
                if (after := json.dumps(vars(records))) != before:
                    replace_file(self._path, after.encode(), is_private=True)
                return result
        return None

    def _read(self) -> _Records:
        try:
            secure_file(self._path)
            stored = json.loads(self._path.read_bytes())
            return _Records(
                [Loss(*loss) for loss in stored["unprinted"]],
                [Loss(*loss) for loss in stored["unsent"]],
                {
                    destination: LossReport(time_ns, [Loss(*loss) for loss in losses])
                    for destination, (time_ns, losses) in stored["reports"].items()
                },
                list(stored["abandoned"]),
            )
        except (FileNotFoundError, PermissionError, ValueError, LookupError, TypeError, AttributeError):
            return _Records()  # a missing, foreign or damaged file is replaced


def _merged(losses: Iterable[Loss]) -> list[Loss]:
    """Add up the losses of one destination, service and cause."""
    sums: dict[tuple[str, str, str], Loss] = {}
    for loss in losses:
        earlier = sums.pop(loss[:3], Loss(*loss[:3], 0))
        sums[loss[:3]] = loss._replace(
            times=earlier.times + loss.times, runs=earlier.runs + loss.runs, gap_ns=earlier.gap_ns + loss.gap_ns
        )
    return list(sums.values())[-_MAX_LOSSES:]
