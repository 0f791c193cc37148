"""Reads the runs of scripts."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from ingest.insights.calls.kinds import CallKind
from ingest.insights.process_state.reader import ProcessStateReader, event_id, upload_at
from ingest.insights.process_state.stacks import CodeStack
from ingest.profiles.calls import LABEL_CALL_KIND, LABEL_TASK
from ingest.profiles.labels.labels import label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.call_types import FAILURES
from phlareweb.common.profiles.process_state import ENDED_PREFIX, RUN_CPU, RUN_DURATION, RUN_PEAK, RUN_QUERIES, RUNS
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, NS_PER_MS

#: How far back the previous run is searched for: hourly, nightly, weekly and monthly jobs.
_LOOK_BACKS_MS: Final = (2 * MS_PER_HOUR, 2 * MS_PER_DAY, 8 * MS_PER_DAY, 32 * MS_PER_DAY)
_OF_RUNS: Final = Matcher(LABEL_CALL_KIND, "=", CallKind.RUN.value)


@dataclass(frozen=True, slots=True)
class ScriptRun:
    """One run of a program that serves no calls, with all its processes."""

    end_ms: int
    labels: Labels  #: of its main process, and ``task``
    ending: str  #: ``exit status 0``, ``signal SIGKILL``, ``out of memory`` or ``unknown``
    duration_ns: int
    cpu_ns: int
    queries: int
    peak_bytes: int  #: 0 if it was not measured
    failure: str  #: the class of the uncaught exception, or else the ending; empty unless the run failed

    @property
    def id(self) -> str:
        """Identifies the run in a URL."""
        return event_id(self.end_ms, self.labels)

    @property
    def script(self) -> str:
        """The name of the program."""
        return label_value(self.labels, LABEL_TASK)

    @property
    def start_ms(self) -> int:
        """When the program started."""
        return self.end_ms - self.duration_ns // NS_PER_MS

    @property
    def outcome(self) -> str:
        """How the run ended, as in ``KeyError, exit status 1``."""
        return ", ".join(dict.fromkeys(filter(None, (self.failure, self.ending))))

    @property
    def summary(self) -> CallSummary:
        """The run as one call."""
        times = {Measure.DURATION: self.duration_ns, Measure.CPU: self.cpu_ns}
        return CallSummary.of_means(1, {**times, Measure.QUERIES: self.queries, Measure.FAILURES: bool(self.failure)})

    def selection(self, sel: Selection) -> Selection:
        """Select the profiles that describe the whole run."""
        return upload_at(replace(sel, matchers=()), self.labels, self.end_ms, (_OF_RUNS,))


def read_runs(reader: ProcessStateReader, sel: Selection) -> list[ScriptRun]:
    """Return the runs that ended in a selection, newest first."""
    sel = replace(sel, matchers=(*sel.matchers, _OF_RUNS))
    names = reader.value(reader.querier.label_names(reader.bounded(replace(sel, profile_type=RUNS))))
    if not names:
        return []
    kinds = RUNS, FAILURES, RUN_DURATION, RUN_CPU, RUN_QUERIES, RUN_PEAK
    runs, failures, *figures = reader.rows(sel, kinds, (name for name in names if name[:2] != "__"))
    causes = {(row.time_ms, row.labels): row.leaf.removeprefix(ENDED_PREFIX) for row in failures}
    columns = [{(row.time_ms, row.labels): row.total for row in rows} for rows in figures]
    listed = []
    for row in sorted(runs, key=lambda row: (-row.time_ms, row.labels)):
        key = row.time_ms, row.labels
        duration_ns, cpu_ns, queries, peak_bytes = (column.get(key, 0) for column in columns)
        listed.append(ScriptRun(*key, row.leaf, duration_ns, cpu_ns, queries, peak_bytes, causes.get(key, "")))
    return listed


def previous_run(
    reader: ProcessStateReader, sel: Selection, run: ScriptRun, known: Sequence[ScriptRun]
) -> ScriptRun | None:
    """Return the run of the same script before ``run``. ``known`` has the selection's runs; it may be older."""
    earlier = [other for other in known if other.script == run.script and other.end_ms < run.end_ms]
    own = replace(sel, matchers=(*sel.matchers, Matcher(LABEL_TASK, "=", run.script)))
    end_ms = sel.start_ms - 1
    for back_ms in _LOOK_BACKS_MS:
        before = replace(own, start_ms=sel.start_ms - back_ms, end_ms=end_ms)
        if earlier or before.start_ms < 1 or not reader.querier.reads_all_of(before):
            break
        earlier, end_ms = read_runs(reader, before), before.start_ms - 1
    return next(iter(earlier), None)


def read_failure_stack(reader: ProcessStateReader, sel: Selection, run: ScriptRun) -> CodeStack:
    """Return the traceback or the last stack of a failed run."""
    stacks = reader.stacks(run.selection(sel), FAILURES) if run.failure else []
    return stacks[0].stack if stacks else CodeStack()
