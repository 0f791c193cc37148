"""The report of ``phlare attach``."""

from __future__ import annotations

from dataclasses import replace

from phlareweb.agent.delivery.profiles import ProcessProfile, Samples
from phlareweb.agent.delivery.run_profile import CPU_TIME_SCHEMA
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.attach.windows import Window
from phlareweb.cli.run_summary.report import RunReport
from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.cli.run_summary.stack_times import StackTime
from phlareweb.cli.run_summary.tables import Summary
from phlareweb.common.text.units import quantity


class AttachedReport:
    """The samples of a process that was read from outside. They have no calls, so the table has shares of one total."""

    def __init__(self, loaded_after_ns: int, period_ns: int, is_wall_time: bool) -> None:
        """A file that has changed since the Unix time ``loaded_after_ns`` has no text."""
        self._report, self._is_wall_time = RunReport(loaded_after_ns), is_wall_time
        self._schema = CPU_TIME_SCHEMA._replace(
            sample_types=(*CPU_TIME_SCHEMA.sample_types, ("samples", "count")), period=period_ns
        )
        self._start_ns = self._elapsed_ns = 0

    def add(self, window: Window) -> None:
        """Add the next window."""
        self._start_ns, self._elapsed_ns = self._start_ns or window.began_ns, self._elapsed_ns + window.elapsed_ns
        samples: Samples = {
            (tuple(reversed(stack)), ()): [time_ns, max(round(time_ns / self._schema.period), 1)]
            for stack, time_ns in window.times.items()
        }
        self._report.add([ProcessProfile(self._schema, 0, 0, samples)], SourceRequest(0, 0, 0))

    def saved_run(self, service: str, history_key: str) -> SavedRun:
        """Return all that has been added."""
        run = self._report.saved_run(service, history_key, self._start_ns + self._elapsed_ns)
        total, elapsed = (quantity(time_ns, "nanoseconds") for time_ns in (run.cpu_ns, self._elapsed_ns))
        title = f"{service}: {total} of {'wall time of all threads' if self._is_wall_time else 'CPU time'} in {elapsed}"

        def titled(summary: Summary) -> Summary:
            return summary._replace(tables=[table._replace(title=title) for table in summary.tables])

        stacks = [StackTime(stack, wall_ns, 0, 0) for stack, wall_ns, *_ in run.stacks]
        return replace(
            run,
            start_ns=self._start_ns,
            duration_ns=self._elapsed_ns,
            stacks=stacks if self._is_wall_time else run.stacks,
            summary=titled(run.summary),
            long_summary=titled(run.long_summary),
        )
