"""Reads the parts of a comparison that do not depend on the smallest change that it reports.

The check for releases compares the same sides twice: for its findings, and for the verdict, which has smaller changes.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import Final

import numpy as np

from ingest.insights.calls.reader import CallReader
from ingest.insights.calls.series import CallSource, CountedCalls
from ingest.insights.calls.steps import step_length_ms, with_profiles
from ingest.insights.releases.analysis.call_changes import CallComparison
from ingest.insights.releases.call_comparer import CallComparer
from ingest.insights.releases.function_comparer import largest_process_bytes
from ingest.insights.releases.packages import Packages
from ingest.querier.observations import STEPS, refined_step_ms
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.process_state import RUNS
from phlareweb.common.time_units import MS_PER_SECOND

#: Profiles that are closer in time than this count as one observation.
_MIN_STEP_MS: Final = 5 * MS_PER_SECOND
#: Read around the CPU profiles, because an upload with calls has no CPU profile if no sample fell into it.
_MARGIN_MS: Final = 60 * MS_PER_SECOND
#: Steps of the timeline that finds when a gauge has a value.
_SEARCH_STEPS: Final = 1000
_ONE_SIDED: Final = "Only one side has call counts, so its routes and tasks were not compared."


class PairReader:
    """Reads each part on first use. Not thread-safe. The properties raise QueryRejectedError and UnavailableError."""

    def __init__(self, querier: Querier, calls: CallReader, left: Selection, right: Selection) -> None:
        self._querier, self._calls, self._selections = querier, calls, (left, right)
        self.log = QueryLog()
        self.packages = Packages(querier, self.log, left, right)

    @cached_property
    def narrowed(self) -> Sequence[Selection]:
        """Both sides, each in the time around its profiles."""
        return list(map(self._narrowed, self._selections))

    @cached_property
    def call_comparer(self) -> CallComparer | CallComparison:
        """Has the calls of both sides. If a side has none, this is an empty comparison with the reason."""
        counted = self._querier.both(*(partial(self._count_calls, sel) for sel in self.narrowed))
        if (without := next((side for side in counted if side.source is CallSource.NONE), None)) is not None:
            is_one_sided = any(side.source is not CallSource.NONE for side in counted)
            return CallComparison(None, problem=without.problem, why_unsure=_ONE_SIDED if is_one_sided else "")
        return CallComparer(self._querier, self._calls, self.log, self.narrowed, counted, self.packages)

    @cached_property
    def process_bytes(self) -> Sequence[int]:
        """The resident memory of each side's largest process, or 0 if that is unknown."""
        return [largest_process_bytes(self._querier, self.log, sel) for sel in self.narrowed]

    def _narrowed(self, sel: Selection) -> Selection:
        """Narrow a range to the time around its profiles, so that a short run in a long range has several steps."""
        start_ms, end_ms = self._querier.bounds(sel)
        filled = self._covered(sel) if sel.is_gauge else self.log.value(with_profiles(self._querier, sel))
        margin_ms = max(_MARGIN_MS, (STEPS * _MIN_STEP_MS - (filled.end_ms - filled.start_ms)) // 2)
        last_ms = min(end_ms, filled.end_ms + margin_ms)
        if last_ms < end_ms:  # a script's run is counted at its end, which may be long after its last CPU sample
            later = replace(sel, profile_type=RUNS, start_ms=last_ms, end_ms=end_ms)
            last_ms += int(self.log.value(self._querier.totals(later, 1, ())).step.max(initial=0))
        return replace(sel, start_ms=max(start_ms, filled.start_ms - margin_ms), end_ms=last_ms)

    def _covered(self, sel: Selection) -> Selection:
        """Narrow a gauge's range to the time in which it has a value, which leaves its averages unchanged.

        That time may begin before the first profile in the range, and ends long after the last one if they are sparse.
        """
        start_ms, end_ms = self._querier.bounds(sel)
        step_ms = max(1, (end_ms - start_ms) // _SEARCH_STEPS)
        lines = self.log.value(self._querier.select_series(sel, step_ms, (), None, True))
        if not lines:
            return replace(sel, start_ms=start_ms, end_ms=end_ms)
        # A point covers the step before its timestamp. The step after the last point may be covered in part.
        times_ms = lines[0].timestamps_ms
        covered = replace(
            sel, start_ms=max(start_ms, times_ms[0] - step_ms), end_ms=min(end_ms, times_ms[-1] + step_ms)
        )
        is_coarse = step_ms > _MIN_STEP_MS and covered.end_ms - covered.start_ms < STEPS * step_ms
        return self._covered(covered) if is_coarse else covered

    def _count_calls(self, sel: Selection) -> CountedCalls:
        step_ms = step_length_ms(sel, STEPS, 1)
        counted = self.log.value(self._calls.series(sel, step_ms, measures=list(Measure)))
        filled = int(np.count_nonzero(sum(line.totals.calls for line in counted.series)))
        if 2 * filled < counted.steps and (finer_ms := refined_step_ms(step_ms, filled)) < step_ms / 2:
            return self.log.value(self._calls.series(sel, finer_ms, measures=list(Measure)))
        return counted
