"""What the uploader of ``phlare run`` prints and saves."""

from __future__ import annotations

import os
import shlex
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlencode

from phlareweb.agent.delivery.dumps import ProcessDump
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.push_client import NoOwnServerError, PushError
from phlareweb.agent.delivery.reporter import EndedProcess, Reporter, RunOptions, say
from phlareweb.agent.delivery.run_profile import RunProfile, cache_path, prune_cache
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.agent.delivery.spool import spool_folder
from phlareweb.agent.schemas import HEARTBEATS
from phlareweb.cli.dump_view.interruption import InterruptionView
from phlareweb.cli.run_summary import run_history
from phlareweb.cli.run_summary.comparison import Comparison, compare_runs
from phlareweb.cli.run_summary.layout import comparison_lines, report_lines
from phlareweb.cli.run_summary.page import run_page
from phlareweb.cli.run_summary.report import RunReport
from phlareweb.cli.run_summary.saved_run import SavedRun, SavedRunError, encode_run, read_run
from phlareweb.common.time_units import NS_PER_MS
from phlareweb.host.output_files import SAVED_RUN, write_output
from phlareweb.host.private_folders import restrict_folder

_NOT_LOADED = (
    "not profiled: no Python process loaded the profiler. The program must use Python 3.11 or later, must "
    "not use the options -I, -E or -S, and must not override the PYTHONPATH that phlare run sets."
)
#: A report that nothing has asked for is only saved, for ``last``. A program that serves calls for longer than this is
#: a deployment, whose uploader must not spend time on one.
_UNWANTED_REPORT_SECONDS = 600
_NO_SERVER = "no server is configured (PHLARE_URL), so nothing is uploaded. The report follows at exit."


class RunReporter(Reporter):
    """A reporter that also prints a link and a summary, and saves a profile that no server will get."""

    def __init__(self, options: RunOptions) -> None:
        super().__init__(options)
        self.options = options
        self._profile = RunProfile()
        self._path = Path(options.output) if options.output else cache_path(options.service, options.start_ns)
        self._has_terminal = os.isatty(2)
        #: With a server, a deployment's log gets no report.
        self._prints_report = self._has_terminal or not options.has_url or bool(options.against)
        self._is_report_wanted = self._prints_report or bool(options.html or options.save)
        self._has_report = self._is_report_wanted or not options.is_server
        self._started = time.monotonic()
        self._report = RunReport(options.start_ns, options.command_package)
        self._interruption = InterruptionView()
        self._baseline: SavedRun | None = None
        if options.against:
            with suppress(SavedRunError):  # now, because this run may be saved to the same file
                self._baseline = read_run(Path(options.against))
        with suppress(OSError):
            run_history.store(options.history_key, options.start_ns, b"")
        self._has_recorded = False
        self._url = ""  #: of the server, once it has stored a profile
        self._has_ended = False

    def has_report(self) -> bool:
        return self._has_report

    def prints_report(self) -> bool:
        return self._prints_report

    def record(self, labels: Mapping[str, str], profiles: Sequence[ProcessProfile], source: SourceRequest) -> None:
        """Merge the profiles into the profile of the whole run."""
        self._has_recorded = True
        for profile in profiles:
            self._profile.add(labels["process"], profile)
        is_old = time.monotonic() - self._started > _UNWANTED_REPORT_SECONDS
        if is_old and not self._is_report_wanted and any(profile.schema == HEARTBEATS for profile in profiles):
            self._has_report, self._report = False, RunReport(self.options.start_ns)
        if self._has_report:
            with self._guard():
                self._report.add(profiles, source)

    def record_end(self, process: EndedProcess) -> None:
        self._report.add_end(process)

    def record_interruption(self, dump: ProcessDump, is_root: bool) -> None:
        self._interruption.add(dump, is_root, time.monotonic_ns())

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
        if self.options.html or self.options.save:
            with self._guard():
                self._write_files(*self._result(), is_final=False)

    def finish(self, is_complete: bool, is_spooled: bool) -> None:
        """Save the run, and the profile if necessary, and print the report."""
        with self._lock:
            self._has_ended = True
            if not self._has_recorded:
                if not self._notices:
                    self.notice(_NOT_LOADED)
                return
            # Pushing a saved copy of what the spool delivers would count the run twice.
            paths = self._save_profile() if self.options.output or not (self._url or is_spooled) else []
            if not self._has_report:
                return
            with self._guard():
                run, comparison = self._result()
                files = self._write_files(replace(run, is_spooled=is_spooled), comparison, is_final=True)
                if not self._prints_report:
                    return
                if lines := report_lines(run) if comparison is None else comparison_lines(comparison):
                    # The program's last line may be unfinished, as after Ctrl-C.
                    lines[:0] = self._interruption.lines(self._report.source_file, run.own_code)
                    say("", *lines, *files, *self._delivery_lines(paths, is_complete, is_spooled))
                else:
                    say(f"phlare: {self.options.service} ended before the first sample.")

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

    def _save_profile(self) -> list[Path]:
        try:
            if self.options.output:
                return self._profile.save(self._path)
            restrict_folder(self._path.parent)
            paths = self._profile.save(self._path)
            prune_cache(self._path.parent)
        except OSError as error:
            say(f"phlare: cannot save the profile to {self._path}: {error.strerror}.")
            return []
        return paths

    def _result(self) -> tuple[SavedRun, Comparison | None]:
        run = self._report.saved_run(self.options.service, self.options.history_key, time.time_ns())
        if self.options.against and self._baseline is None:  # the previous run may have been saved since the start
            try:
                self._baseline = read_run(Path(self.options.against))
            except SavedRunError as error:
                self.notice(f"not compared: {error}. This run will be the baseline of the next.")
        return run, None if self._baseline is None else compare_runs(run, self._baseline)

    def _write_files(self, run: SavedRun, comparison: Comparison | None, is_final: bool) -> list[str]:
        """Write the run to the history and the requested files, and return a line about each of the latter."""
        content, lines = encode_run(run), []
        with suppress(OSError):  # a container may have no writable home, and `last` then says that it has no run
            if run.summary.tables:
                run_history.store(run.history_key, run.start_ns, content)
        files = [("Saved", self.options.save, content, SAVED_RUN)] if self.options.save else []
        if self.options.html:
            files.append(("Tables and flame graph", self.options.html, run_page(run, comparison).encode(), "html"))
        for label, path, data, format_name in files:
            try:
                write_output(Path(path), data, format_name)
                lines.append(f"{label}: {path}")
            except OSError as error:
                if is_final:
                    say(f"phlare: cannot save the report to {path}: {error.strerror}.")
        return lines

    def _delivery_lines(self, paths: list[Path], is_complete: bool, is_spooled: bool) -> list[str]:
        """Return what has become of the profile, which was saved to ``paths``."""
        lines = []
        if self._url:
            missing = "" if is_complete else " (the server did not receive the whole profile)"
            time_range = {"from": self.options.start_ns // NS_PER_MS, "until": time.time_ns() // NS_PER_MS + 1}
            lines.append(f"This run{missing}: {self._service_link(**time_range)}")
        if self.options.output or not self._is_expected(self._error):
            lines += [f"Saved: {path}" for path in paths]
        if is_spooled:
            lines.append(f"Undelivered profiles wait in {spool_folder()}, and are sent with the next ones.")
        elif paths and not (self._url or self._is_expected(self._error)):
            lines.append(f"Open it on the Upload page of a server (phlareweb up), or push it: {self._push_command()}")
        return lines

    def _service_link(self, **time_range: int) -> str:
        tenant = {"tenant": self.options.tenant} if self.options.tenant else {}
        return f"{self._url}/service?{urlencode({'service': self.options.service, **tenant, **time_range})}"
