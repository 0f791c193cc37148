"""Reads the versions of the packages that two selections imported."""

from dataclasses import replace
from functools import cache, cached_property
from typing import Final, NamedTuple

from ingest.insights.releases.analysis.comparison import ChangeKind, Comparison
from ingest.insights.releases.analysis.profilers import MOVED_WAITS, Profilers, describe_profilers
from ingest.insights.releases.analysis.summary import further_causes
from ingest.insights.releases.analysis.upgrades import Upgrade, upgrade_of, upgrades_between
from ingest.profiles.calls import CALL_LABELS
from ingest.profiles.frame_filter import FrameFilter
from ingest.profiles.sample_filter import SampleFilter
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.weighted_stacks import WeightedStacks, function_totals
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import PACKAGES
from phlareweb.common.time_units import MS_PER_MINUTE

#: A profiler repeats its list every ten minutes, with the next upload.
_LOOK_BACK_MS: Final = 12 * MS_PER_MINUTE
#: One process sends the list for all processes and calls of its program.
_IGNORED_LABELS: Final = CALL_LABELS | {"process", "thread"}
#: The depth of a function that is mostly called by other library code.
_BELOW_FIRST_CALL: Final = 1.5


class VersionChanges(NamedTuple):
    """How the packages and the profiler differ from those of a baseline."""

    upgrades: tuple[Upgrade, ...] = ()
    warning: str = ""  #: set if the times of lines are not comparable


class Packages:
    """What two selections imported, read on first use. The properties raise QueryRejectedError and UnavailableError."""

    def __init__(self, querier: Querier, log: QueryLog, *selections: Selection) -> None:
        self._side = cache(lambda side: _read_packages(querier, log, selections[side]))

    @cached_property
    def upgrades(self) -> tuple[Upgrade, ...]:
        """The packages whose versions differ."""
        return upgrades_between(self._side(0), self._side(1)) if self._side(0).node_self.any() else ()

    @cached_property
    def profilers(self) -> Profilers:
        """The profilers of both sides."""
        return Profilers.of(self._side(0), self._side(1))


def read_profilers(querier: Querier, log: QueryLog, sel: Selection) -> frozenset[str]:
    """Return the version and options of each Python profiler in a selection. Other profilers are not listed."""
    return describe_profilers(_read_packages(querier, log, sel))


def read_version_changes(querier: Querier, log: QueryLog, left: Selection | None, right: Selection) -> VersionChanges:
    """Return the package upgrades since the baseline ``left``, and a warning if the profilers' waits differ."""
    if left is None:
        return VersionChanges()
    packages = Packages(querier, log, left, right)
    return VersionChanges(packages.upgrades, MOVED_WAITS if packages.profilers.have_moved_waits else "")


def with_upgrades(
    querier: Querier, log: QueryLog, comparison: Comparison, right: Selection, upgrades: tuple[Upgrade, ...]
) -> Comparison:
    """Add the upgrades to a comparison, and the one that contains the function that its summary names as grown."""
    comparison, is_new = replace(comparison, upgrades=upgrades), False
    if comparison.memory is not None:
        function = comparison.memory.function if comparison.memory.grew else ""
    elif (causes := further_causes(comparison)) and causes[0].code_points > 0:
        function, is_new = causes[0].function, causes[0].change is ChangeKind.NEW
    else:
        function = ""
    if not (function and upgrades):
        return comparison
    sel = replace(right, choice=SampleFilter(frame_filter=FrameFilter((function,))))
    stacks = WeightedStacks.of(log.value(querier.merge_by_location(sel)), 1.0)
    totals = [total for (name, _), total in function_totals([stacks]).items() if name == function]
    # A new function that the application calls itself is the application's change.
    if (main := max(totals, default=None)) is None or (is_new and main.depth < _BELOW_FIRST_CALL):
        return comparison
    return replace(comparison, function_upgrade=upgrade_of(main.file, upgrades))


def _read_packages(querier: Querier, log: QueryLog, sel: Selection) -> StackProfile:
    matchers = tuple(matcher for matcher in sel.matchers if matcher.name not in _IGNORED_LABELS)
    start_ms, end_ms = querier.bounds(sel)
    sel = Selection(sel.tenants, matchers, PACKAGES, start_ms, end_ms)
    packages = log.value(querier.merge_by_location(sel))
    if packages.node_self.any():
        return packages
    earlier = replace(sel, start_ms=max(1, start_ms - _LOOK_BACK_MS), end_ms=start_ms)
    return log.value(querier.merge_by_location(earlier))
