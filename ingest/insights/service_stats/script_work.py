"""Reads what a script's CPU profiles do not show: when its runs ended, and the CPU time that no sampler has seen.

A run is counted when it ends, which may be long after its last CPU sample. Only then does the kernel report the CPU
time of its subprocesses and of the interpreter's exit, so that time counts at the end of the run.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from ingest.insights.calls.kinds import CallKind
from ingest.insights.service_stats.activity import ServiceActivity, read_steps, step_of
from ingest.insights.service_stats.reader import ServiceReader, including, narrowed
from ingest.profiles.calls import LABEL_CALL_KIND
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import Selection
from phlareweb.common.line_costs.breakdown import SUBPROCESSES
from phlareweb.common.line_costs.rows import EXIT
from phlareweb.common.profiles.call_types import BACKLOG_CPU
from phlareweb.common.profiles.process_state import RUNS

_UNSAMPLED_FRAMES: Final = (SUBPROCESSES.function, EXIT.function)


@dataclass(frozen=True)
class ScriptWork:
    """The runs of one service in a range. Empty for a service without runs."""

    ends: ServiceActivity = field(default_factory=ServiceActivity)  #: the number of runs that ended
    unsampled: ServiceActivity = field(default_factory=ServiceActivity)  #: in nanoseconds
    unsampled_by_frame: Counter[str] = field(default_factory=Counter)

    def widened(self, period: tuple[int, int]) -> tuple[int, int]:
        """Extend a period as far as the runs are known to have ended outside it."""
        if not self.ends.totals:
            return period
        ((_, first_ms), _), ((last_ms, _), _) = self.ends.totals[0], self.ends.totals[-1]
        return min(period[0], first_ms - 1), max(period[1], last_ms)

    def covering(self, sel: Selection) -> Selection:
        """Extend the range of a selection so that it includes every run."""
        if not self.ends.totals:
            return sel
        ((first_ms, _), _), ((_, last_ms), _) = self.ends.totals[0], self.ends.totals[-1]
        return replace(sel, start_ms=min(sel.start_ms, first_ms), end_ms=max(sel.end_ms, last_ms - 1))


def read_script_work(
    reader: ServiceReader, sel: Selection, scripts: Mapping[str, ServiceActivity]
) -> dict[str, ScriptWork]:
    """Return the runs of ``scripts``. If the activity of a script is known to the millisecond, so are its runs."""
    if not scripts:
        return {}
    step_ms, runs = step_of(sel), replace(sel, profile_type=RUNS)
    ends = read_steps(reader, runs, scripts, step_ms)
    if brief := [name for name in ends if scripts[name].exact_period]:
        starts_ms, ends_ms = zip(*(step for name in brief for step, _ in ends[name].totals), strict=True)
        within = replace(runs, start_ms=min(starts_ms), end_ms=min(sel.end_ms, max(ends_ms) - 1))
        ends |= read_steps(reader, within, brief, 1)
    works: dict[str, ScriptWork] = defaultdict(ScriptWork, {name: ScriptWork(own) for name, own in ends.items()})
    of_runs = narrowed(including(sel, scripts), Matcher(LABEL_CALL_KIND, "=", CallKind.RUN.value))
    backlog = replace(of_runs, profile_type=BACKLOG_CPU)
    totals = reader.log.value(reader.querier.totals(backlog, step_ms, reader.by_release, by_leaf=True))
    columns = totals.group, totals.step, totals.leaf, totals.total
    for group, step, leaf, total_ns in zip(*(column.tolist() for column in columns), strict=True):
        if (frame := totals.leaves[leaf]) in _UNSAMPLED_FRAMES:
            labels, start_ms = totals.groups[group], sel.start_ms + step * step_ms
            work, at = works[label_value(labels, LABEL_SERVICE_NAME)], (start_ms, start_ms + step_ms)
            steps = work.unsampled.steps[label_value(labels, reader.release_label)]
            steps[at] = steps.get(at, 0) + total_ns
            work.unsampled_by_frame[frame] += total_ns
    return dict(works)
