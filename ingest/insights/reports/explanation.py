"""Adds explanatory details to a comparison: the source lines that caused the change, and a flame graph of each side."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from ingest.insights.releases.analysis.comparison import ChangeKind, Comparison, FunctionChange
from ingest.insights.releases.analysis.thresholds import ABSENT_SHARE
from ingest.insights.releases.comparer import Comparer
from ingest.insights.releases.verdicts import SMALLEST_CHANGE
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.repositories import RepositoryRule
from ingest.profiles.stacks.frame_options import FrameOptions, Origin
from ingest.profiles.stacks.function_lines import lines_of_function
from ingest.querier.service import Querier
from ingest.querier.source_code import labels_to_query, repository_of_series
from ingest.querier.types import Selection, whole
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.source_links import Repository, source_address

_MAX_FUNCTIONS: Final = 5
_MAX_LINES: Final = 3
#: Lines with a smaller fraction of their function's total are omitted.
_MIN_OF_A_LINE: Final = 0.01
#: Number of time steps used to find the newest revision in a range.
_REVISION_STEPS: Final = 200
#: Minimum share of unchanged code that is needed to estimate the change in load.
_MIN_UNCHANGED: Final = 0.05


class Line(NamedTuple):
    """A line of a function."""

    file: str
    line: int  #: 0 = unknown
    part: float  #: fraction of the function's total
    url: str  #: link to the line in its repository; empty if unknown


@dataclass(frozen=True, slots=True)
class Explanation:
    """A comparison of two selections, with the source lines and flame graphs that explain the difference."""

    left: Selection
    right: Selection
    found: Comparison
    lines: dict[str, tuple[Line, ...]] = field(default_factory=dict)  #: by function, the most expensive first
    graphs: tuple[FlameGraph, FlameGraph] | None = None
    focus: frozenset[Origin] = frozenset()  #: if any, the graphs have only the stacks through them

    @property
    def functions(self) -> list[FunctionChange]:
        """The functions that caused most of the change.

        If no cause was identified, these are the functions that changed most.
        """
        return ([finding for finding in self.found.findings if finding.is_cause] or list(self.found.findings))[
            :_MAX_FUNCTIONS
        ]

    def added_share(self, change: FunctionChange) -> float:
        """Return the cost that a function added at equal load, as a share of the new total.

        The added cost is larger than the plain difference in shares. A function that grows from 10 % to 55 % has added
        50 % of the new total, not 45 %, because its old cost is only 5 % of the new total. The load is estimated from
        the code that did not change.
        """
        if change.within is not None:
            return change.right_share * (1 - _odds(change.within.left_share) / _odds(change.within.right_share))
        causes = [cause for cause in self.found.findings if cause.is_cause]
        before = 1 - sum(cause.left_share for cause in causes)
        after = 1 - sum(cause.right_share for cause in causes)
        scale = after / before if min(before, after) >= _MIN_UNCHANGED else 1.0
        added = change.right_share - change.left_share * scale
        return added if added * change.points > 0 else change.points / 100

    @property
    def added_by_change(self) -> float | None:
        """The cost that all changes together added at equal load, as a share of the new total.

        The value is None if no function was identified as a cause, and the CPU time per call did not change for any
        route or task. It is also None instead of a saving if more calls fail, because failing early is cheap.
        """
        handlers, total = self.found.handlers or (), self.found.right.total
        # The entry for the whole service has only the handlers without a change of their own.
        shares = [
            (change.right.mean(Measure.CPU) - change.left.mean(Measure.CPU)) * change.right.calls / total
            for change in handlers
            if Measure.CPU in change.sizes
        ] or [self.added_share(function) for function in self.functions if function.is_cause]
        is_failing = any(change.signs.get(Measure.FAILURES) == 1 for change in handlers)
        return None if not shares or (is_failing and sum(shares) < 0) else sum(shares)


def _odds(share: float) -> float:
    """Return the odds of a share, which is ``share / (1 - share)``."""
    return max(share, ABSENT_SHARE) / max(1 - share, ABSENT_SHARE)


@dataclass(frozen=True, slots=True)
class Explainer:
    """Runs the queries for an explanation. Methods raise QueryRejectedError and UnavailableError."""

    querier: Querier
    comparer: Comparer
    repositories: Sequence[RepositoryRule]

    def compare_selections(self, left: Selection, right: Selection) -> Explanation:
        """Compare two selections. The result has no source lines or flame graphs yet."""
        return Explanation(left, right, whole(self.comparer.compare(left, right, SMALLEST_CHANGE)))

    def with_lines(self, explanation: Explanation) -> Explanation:
        """Add the source lines of the changed functions. For a removed function, the lines come from the baseline."""
        gone = [found.function for found in explanation.functions if found.change is ChangeKind.GONE]
        there = [found.function for found in explanation.functions if found.change is not ChangeKind.GONE]
        return replace(explanation, lines=self._lines(explanation.left, gone) | self._lines(explanation.right, there))

    def with_graphs(self, explanation: Explanation, focus: frozenset[Origin] = frozenset()) -> Explanation:
        """Add the flame graphs of both sides."""
        left, right = (
            self.graph(replace(side, frames=FrameOptions(focused=focus)))
            for side in (explanation.left, explanation.right)
        )
        return replace(explanation, graphs=(left, right), focus=focus)

    def graph(self, selection: Selection) -> FlameGraph:
        """Return a flame graph with the tenant's default node limit."""
        return whole(self.querier.merge_stacktraces(selection, 0))

    def _lines(self, selection: Selection, functions: list[str]) -> dict[str, tuple[Line, ...]]:
        if not functions:
            return {}
        profile, repository = whole(self.querier.merge_by_location(selection)), self._repository(selection)
        found = {}
        for name in functions:
            of = lines_of_function(profile, name, _MAX_LINES)
            found[name] = tuple(
                Line(
                    line.file,
                    line.line,
                    line.total_value / of.total_value,
                    (repository and source_address(repository, line.file, line.line)) or "",
                )
                for line in sorted(of.lines, key=lambda line: -line.total_value)
                if line.file and line.total_value >= _MIN_OF_A_LINE * of.total_value
            )
        return found

    def _repository(self, selection: Selection) -> Repository | None:
        step_ms = max(1, (selection.end_ms - selection.start_ms) // _REVISION_STEPS)
        every, labels = replace(selection, adds_up=True), labels_to_query(self.repositories)
        series = whole(self.querier.select_series(every, step_ms, labels, None, average=False))
        return repository_of_series(series, self.repositories)
