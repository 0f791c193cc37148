"""Writes the uploader's notices and errors to the program's stderr. ``phlare run`` has a subclass that reports more."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from phlareweb.agent.delivery.dumps import ProcessDump
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile
from phlareweb.agent.delivery.protocol import ProcessMessage
from phlareweb.agent.delivery.push_client import (
    ForeignResponseError,
    NoOwnServerError,
    PushError,
    PushRejectedError,
    ServerBusyError,
    ServerStartingError,
    public_url,
)
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.agent.delivery.spool import MAX_AGE_DAYS
from phlareweb.common.text.terminal import printable_lines

_MAX_NOTICES = 100
_OUTAGE_ERRORS = (PushError, ServerBusyError, ForeignResponseError, NoOwnServerError)


@dataclass(frozen=True, slots=True)
class RunOptions:
    """What ``phlare run`` passes to its uploader."""

    pid: int  #: of the command
    service: str
    start_ns: int
    output: str  #: the absolute path given with ``-o``, or empty
    is_wrapper: bool  #: the command, such as ``uv run``, runs one program and exits with it
    ends_container: bool = False  #: the command is process 1, or the child of a process 1 that exits with it
    awaits_files: bool = False  #: the command's parent exits once the report and the files are written
    tenant: str = ""
    html: str = ""  #: the absolute path given with ``--html``, or empty
    has_url: bool = False  #: a server is configured, as opposed to looked for on this machine
    save: str = ""  #: the absolute path given with ``--save``, or empty
    against: str = ""  #: the absolute path of the saved run to compare with, or empty
    history_key: str = ""  #: equal for the runs of one command in one folder
    command_package: str = ""  #: the installed package behind the command, if it counts as the user's code
    is_server: bool = False  #: the command is a known server or queue worker


class EndedProcess(NamedTuple):
    """A process that has ended, or is no longer profiled."""

    message: ProcessMessage  #: its last
    labels: LabelPairs
    is_root: bool  #: it has no profiled ancestor
    has_extension: bool
    peak_bytes: int  #: of its resident memory


def say(*lines: str) -> None:
    """Write lines to stderr, with control characters in function names and server messages escaped."""
    with suppress(OSError):
        os.write(2, printable_lines(lines).encode(errors="replace"))


class Reporter:
    """A reporter that prints only notices and upload failures. Each distinct cause is reported once."""

    def __init__(self, options: RunOptions | None = None) -> None:
        self.run_options = options  #: None unless ``phlare run`` has started the uploader
        self.shows_tables = False  #: a notebook gets its results without a server
        self._lock = threading.Lock()
        self._causes: set[tuple[str, str]] = set()
        self._notices: set[str] = set()
        self._error: PushError | None = None  #: of the latest attempt

    def has_report(self) -> bool:
        """Return whether the program's tables will be shown or saved."""
        return False

    def prints_report(self) -> bool:
        """Return whether the program's tables will be printed."""
        return False

    def notice(self, text: str) -> None:
        """Print ``text``, unless it has been printed for any process."""
        if text not in self._notices and len(self._notices) < _MAX_NOTICES:
            self._notices.add(text)
            say(f"phlare: {text}")

    def record(self, labels: Mapping[str, str], profiles: Sequence[ProcessProfile], source: SourceRequest) -> None:
        """Called for each message from a profiled process."""

    def record_end(self, process: EndedProcess) -> None:
        """Called when a process ends, before its last profiles are recorded."""

    def record_interruption(self, dump: ProcessDump, is_root: bool) -> None:
        """Called with the last dump of a process that a signal has ended, or whose program it has ended."""

    def record_cell(self, path: str, text: str) -> None:
        """Called before a notebook runs a cell."""

    def queue_overflowed(self, url: str) -> None:
        """Called when the oldest profiles for ``url`` have been dropped."""
        if not self._is_expected(self._error):
            self.notice(f"the queue of uploads to {public_url(url)} is full: the oldest profiles are dropped")

    def upload_ended(self, url: str, error: PushError | None) -> None:
        """Called after each upload attempt, from any thread."""
        with self._lock:
            # One outage has many symptoms, but each kind of rejection loses data.
            is_news = type(self._error) not in _OUTAGE_ERRORS or isinstance(error, PushRejectedError)
            self._error = error
            if error is None:
                self._on_success(public_url(url))
            elif isinstance(error, ServerStartingError):
                self.notice(f"{public_url(url)} is starting. Profiles are sent when it is ready, even after exit.")
            elif is_news and (url, error.kind) not in self._causes and not self._is_expected(error):
                self._causes.add((url, error.kind))
                say(f"phlare: cannot upload profiles to {public_url(url)}: {error}.{self._fallback(error)}")

    def checkpoint(self) -> None:
        """Called when the program may be about to exit."""

    def finish(self, is_complete: bool, is_spooled: bool) -> None:
        """Called when the program has exited.

        ``is_complete`` is true if the server stored all its profiles, and ``is_spooled`` if some wait on disk.
        """

    def _on_success(self, url: str) -> None:
        """Called when the server at ``url`` has stored a profile."""

    def _is_expected(self, error: PushError | None) -> bool:
        """Return whether a failed upload is normal, and needs no warning."""
        return isinstance(error, NoOwnServerError) and self.shows_tables

    def _fallback(self, error: PushError) -> str:
        """Return the sentence that says what becomes of the profiles."""
        if isinstance(error, PushRejectedError | NoOwnServerError):
            return ""
        return f" They wait on disk for up to {MAX_AGE_DAYS} days, until this or a later program can send them."
