"""What the uploader of ``phlare run`` prints and saves."""

from __future__ import annotations

import os
import shlex
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlencode

from ingest.cli.run_summary.report import RunReport
from ingest.time_units import NS_PER_MS
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.push_client import NoOwnServerError, PushError
from phlareweb.agent.delivery.reporter import Reporter, RunOptions, say
from phlareweb.agent.delivery.run_profile import RunProfile, cache_path, prune_cache
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.agent.delivery.spool import spool_folder

_NOT_LOADED = (
    "not profiled: no Python process loaded the profiler. The program must use Python 3.11 or later, must "
    "not use the options -I, -E or -S, and must not override the PYTHONPATH that phlare run sets."
)
_NO_SERVER = "no server is configured (PHLARE_URL), so nothing is uploaded. The report follows at exit."


class RunReporter(Reporter):
    """A reporter that also prints a link and a summary, and saves a profile that no server will get."""

    def __init__(self, options: RunOptions) -> None:
        super().__init__(options)
        self.options = options
        self._profile = RunProfile()
        self._path = Path(options.output) if options.output else cache_path(options.service, options.start_ns)
        self._has_terminal = os.isatty(2)
        #: With a server, a deployment's log gets no report, and its uploader does not spend time on one.
        self._prints_report = self._has_terminal or not options.has_url
        self._report = RunReport(options.start_ns, has_page=bool(options.html))
        self._has_recorded = False
        self._url = ""  #: of the server, once it has stored a profile
        self._has_ended = False

    def record(self, labels: Mapping[str, str], profiles: Sequence[ProcessProfile], source: SourceRequest) -> None:
        """Merge the profiles into the profile of the whole run."""
        self._has_recorded = True
        for profile in profiles:
            self._profile.add(labels["process"], profile)
        if self._prints_report or self.options.html:
            with self._guard():
                self._report.add(profiles, source)

    def record_cell(self, path: str, text: str) -> None:
        self._report.cells.add(path, text)

    def upload_ended(self, url: str, error: PushError | None) -> None:
        """A process without a terminal may be a deployment that lacks its URL, so it is told once."""
        super().upload_ended(url, error)
        if self._is_expected(error) and not (self._has_terminal or self._has_ended):
            with self._lock:
                self.notice(_NO_SERVER)

    def checkpoint(self) -> None:
        """Write the requested files now, because the user may read them as soon as the command exits."""
        if self.options.output:
            with suppress(OSError):  # reported by finish()
                self._profile.save(self._path)
        if self.options.html:
            with self._guard(), suppress(OSError):
                self._write_page()

    def finish(self, is_complete: bool, is_spooled: bool) -> None:
        """Save the profile if necessary, and print the report."""
        with self._lock:
            self._has_ended = True
            if not self._has_recorded:
                if not self._notices:
                    self.notice(_NOT_LOADED)
                return
            # Pushing a saved copy of what the spool delivers would count the run twice.
            paths = self._save() if self.options.output or not (self._url or is_spooled) else []
            with self._guard():
                pages = self._save_page() if self.options.html else []
                if self._prints_report:
                    say(*self._summary(paths, pages, is_complete, is_spooled))

    @contextmanager
    def _guard(self) -> Iterator[None]:
        """A fault in the summary must not end the uploads."""
        try:
            yield
        except Exception as error:
            self.notice(f"the summary is incomplete: {type(error).__name__}: {error}")

    def _on_success(self, url: str) -> None:
        if not self._url and not self._has_ended:
            self._url = url
            say(f"phlare: profiling {self.options.service}, see {self._service_link()}")

    def _is_expected(self, error: PushError | None) -> bool:
        return isinstance(error, NoOwnServerError) and not self._url

    def _fallback(self, error: PushError) -> str:
        if (sentence := super()._fallback(error)) or self._url:
            return sentence
        return f" The profile is saved at exit; push it later with: {self._push_command()}"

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

    def _save_page(self) -> list[str]:
        try:
            self._write_page()
        except OSError as error:
            say(f"phlare: cannot save the report to {self.options.html}: {error.strerror}.")
            return []
        return [self.options.html]

    def _write_page(self) -> None:
        page = self._report.page(self.options.service, self._profile.time_profile(), time.time_ns())
        Path(self.options.html).write_text(page, encoding="utf-8")

    def _summary(self, paths: list[Path], pages: list[str], is_complete: bool, is_spooled: bool) -> list[str]:
        if not (tables := self._report.lines()):
            return [f"phlare: {self.options.service} ended before the first sample."]
        lines = ["", *tables]  # the program's last line may be unfinished, as after Ctrl-C
        lines += [f"Tables and flame graph: {page}" for page in pages]
        if self._url:
            missing = "" if is_complete else " (the server did not receive the whole profile)"
            time_range = {"from": self.options.start_ns // NS_PER_MS, "until": time.time_ns() // NS_PER_MS + 1}
            lines.append(f"This run{missing}: {self._service_link(**time_range)}")
        lines += [f"Saved: {path}" for path in paths]
        if is_spooled:
            lines.append(f"Undelivered profiles wait in {spool_folder()}, and are sent with the next ones.")
        elif paths and not (self._url or self._is_expected(self._error)):
            lines.append(f"Open it on the Upload page of a server (phlareweb up), or push it: {self._push_command()}")
        return lines

    def _service_link(self, **time_range: int) -> str:
        tenant = {"tenant": self.options.tenant} if self.options.tenant else {}
        return f"{self._url}/service?{urlencode({'service': self.options.service, **tenant, **time_range})}"
