"""Writes the uploader's messages to the program's stderr.

Errors are always reported. Under ``phlare run``, a link to the profile and a summary are printed too.
"""

from __future__ import annotations

import os
import shlex
import threading
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.push_client import (
    PushError,
    PushRejectedError,
    ServerBusyError,
    ServerStartingError,
    public_url,
)
from phlareweb.agent.delivery.run_profile import RunProfile, cache_path, prune_cache, top_functions

_MS_NS = 1_000_000
_MAX_NOTICES = 100
_NOT_LOADED = (
    "not profiled: no Python process loaded the profiler. The program must use Python 3.11 or later, must "
    "not use the options -I, -E or -S, and must not override the PYTHONPATH that phlare run sets."
)


@dataclass(frozen=True, slots=True)
class RunOptions:
    """What ``phlare run`` passes to its uploader."""

    pid: int  #: of the command
    service: str
    start_ns: int
    output: str  #: the absolute path given with ``-o``, or empty
    is_wrapper: bool  #: the command, such as ``uv run``, runs one program and exits with it
    ends_container: bool = False  #: the command is process 1, or the child of a process 1 that exits with it
    tenant: str = ""


def say(*lines: str) -> None:
    """Write lines to stderr, with control characters in function names and server messages escaped."""
    text = "".join("".join(char if char.isprintable() else " " for char in line) + "\n" for line in lines)
    with suppress(OSError):
        os.write(2, text.encode(errors="replace"))


class Reporter:
    """A reporter that prints only notices and upload failures. Each distinct cause is reported once."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._causes: set[tuple[str, str]] = set()
        self._notices: set[str] = set()
        self._error: PushError | None = None  #: of the latest attempt

    def notice(self, text: str) -> None:
        """Print ``text``, unless it has been printed for any process."""
        if text not in self._notices and len(self._notices) < _MAX_NOTICES:
            self._notices.add(text)
            say(f"phlare: {text}")

    def record(self, labels: Mapping[str, str], profiles: Iterable[ProcessProfile]) -> None:
        """Called for each message from a profiled process."""

    def upload_ended(self, url: str, error: PushError | None) -> None:
        """Called after each upload attempt, from any thread."""
        with self._lock:
            # One outage has many symptoms, but each kind of rejection loses data.
            is_news = type(self._error) not in (PushError, ServerBusyError) or isinstance(error, PushRejectedError)
            self._error = error
            if error is None:
                self._on_success(public_url(url))
            elif isinstance(error, ServerStartingError):
                self.notice(f"{public_url(url)} is starting. Profiles are sent when it is ready, even after exit.")
            elif is_news and (url, error.kind) not in self._causes:
                self._causes.add((url, error.kind))
                say(f"phlare: cannot upload profiles to {public_url(url)}: {error}.{self._fallback()}")

    def checkpoint(self) -> None:
        """Called when the program may be about to exit."""

    def finish(self, is_complete: bool) -> None:
        """Called when the program has exited. ``is_complete`` is true if the server stored all its profiles."""

    def delivered(self) -> None:
        """Called after :meth:`finish`, once the server has stored all profiles."""

    def _on_success(self, url: str) -> None:
        """Called when the server at ``url`` has stored a profile."""

    def _fallback(self) -> str:
        return ""


class RunReporter(Reporter):
    """A reporter that also prints a link and a summary, and saves the profile locally if it could not be uploaded."""

    def __init__(self, options: RunOptions) -> None:
        super().__init__()
        self.options = options
        self._profile = RunProfile()
        self._path = Path(options.output) if options.output else cache_path(options.service, options.start_ns)
        self._has_recorded = False
        self._url = ""  #: of the server, once it has stored a profile
        self._has_ended = False
        self._backups: list[Path] = []  #: saved in case a server that is starting never gets ready

    def record(self, labels: Mapping[str, str], profiles: Iterable[ProcessProfile]) -> None:
        """Merge the profiles into the profile of the whole run."""
        self._has_recorded = True
        for profile in profiles:
            self._profile.add(labels["process"], profile)

    def checkpoint(self) -> None:
        """Write the requested output file now, because the user may read the file as soon as the command exits."""
        if self.options.output:
            with suppress(OSError):  # reported by finish()
                self._profile.save(self._path)

    def finish(self, is_complete: bool) -> None:
        """Save the profile if necessary, and print the summary if stderr is a terminal."""
        with self._lock:
            self._has_ended = True
            if not self._has_recorded:
                if not self._notices:
                    self.notice(_NOT_LOADED)
                return
            paths = self._save() if self.options.output or not self._url else []
            if isinstance(self._error, ServerStartingError) and not self.options.output:
                self._backups = paths
            if os.isatty(2):
                say(*self._summary(paths, is_complete))

    def delivered(self) -> None:
        """Delete the backup, because pushing it would count the run twice."""
        for path in self._backups:
            path.unlink(missing_ok=True)

    def _on_success(self, url: str) -> None:
        if not self._url and not self._has_ended:
            self._url = url
            say(f"phlare: profiling {self.options.service}, see {self._service_link()}")

    def _fallback(self) -> str:
        return "" if self._url else f" The profile is saved at exit; push it later with: {self._push_command()}"

    def _push_command(self) -> str:
        return shlex.join(["phlare", "push", str(self._path), "--service", self.options.service])

    def _save(self) -> list[Path]:
        try:
            if self.options.output:
                return self._profile.save(self._path)
            self._path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            paths = self._profile.save(self._path)
            prune_cache(self._path.parent)
        except OSError as error:
            say(f"phlare: cannot save the profile to {self._path}: {error.strerror}.")
            return []
        return paths

    def _summary(self, paths: list[Path], is_complete: bool) -> list[str]:
        profile = self._profile.time_profile()
        if not profile.samples:
            return [f"phlare: {self.options.service} ended before the first sample."]
        lines = top_functions(self.options.service, profile)
        if self._url:
            missing = "" if is_complete else " (the server did not receive the whole profile)"
            time_range = {"from": self.options.start_ns // _MS_NS, "until": time.time_ns() // _MS_NS + 1}
            lines.append(f"This run{missing}: {self._service_link(**time_range)}")
        lines += [f"{'Saved until the server is ready' if self._backups else 'Saved'}: {path}" for path in paths]
        if paths and not self._url and not isinstance(self._error, ServerStartingError):
            lines.append(f"Open it on the Upload page of a server (phlareweb up), or push it: {self._push_command()}")
        return lines

    def _service_link(self, **time_range: int) -> str:
        tenant = {"tenant": self.options.tenant} if self.options.tenant else {}
        return f"{self._url}/service?{urlencode({'service': self.options.service, **tenant, **time_range})}"
