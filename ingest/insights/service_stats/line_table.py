"""The rows of stored profiles: their source text, their callers, and where they grew."""

from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import Final

from ingest.insights.releases.analysis.growth import Growth, GrowthPath, SiteGrowth, library_name, split_by_caller
from ingest.insights.releases.analysis.thresholds import MIN_WORK_FRACTION
from ingest.insights.releases.analysis.upgrades import Upgrade
from ingest.insights.service_stats.stack_costs import ProfileStacks, weighted_stacks
from ingest.profiles.stacks.site_nodes import own_packages
from ingest.profiles.stacks.source_listings import listings_of_function
from phlareweb.common.line_costs.costs import CostKind, StackCost, WaitReason
from phlareweb.common.line_costs.rows import OTHER_LINES, PROFILER, LineCosts, LineRow, has_own_code, paired_rows
from phlareweb.common.profiles.call_sites import CallSite, is_own_file

#: A row's change is notable if it is this fraction of the table's larger column.
NOTABLE_SHARE: Final = 0.1
#: An upgrade is blamed only for a line that grew by this factor.
_BLAMED_FACTOR: Final = 1.25
#: The growth below a row is shown in at most this many libraries.
_MAX_LIBRARIES: Final = 4


class SourceIndex:
    """The source text that the profiles of some costs contain."""

    def __init__(self, costs: Iterable[StackCost]) -> None:
        profiles = (cost.origin.profile for cost in costs if isinstance(cost.origin, ProfileStacks))
        self._profiles = {id(profile): profile for profile in profiles}.values()
        self._versions: dict[tuple[str, str], list[dict[int, str]]] = {}

    def function_at(self, site: CallSite) -> dict[int, str]:
        """Return the text of a line's function by line number. Empty if that line has no text or several versions."""
        key = site.function, site.file
        if site.line and key not in self._versions:
            self._versions[key] = [
                {source_line.line: source_line.text for source_line in listing.lines if source_line.text is not None}
                for profile in self._profiles
                for listing in listings_of_function(profile, site.function, 0)
                if listing.file == site.file
            ]
        found = [version for version in self._versions.get(key, ()) if site.line in version]
        return max(found, key=len) if len({version[site.line] for version in found}) == 1 else {}


def line_rows(now: Sequence[StackCost], before: Sequence[StackCost], own_only: bool, wanted: str = "") -> list[LineRow]:
    """Return :func:`paired_rows` with the source text that the profiles contain."""
    return paired_rows(now, before, own_only, SourceIndex, wanted)


def own_callers(line: LineCosts) -> list[CallSite]:
    """Return the application code that leads to a line in its largest stack, nearest first."""
    origin = line.largest.origin
    packages = own_packages(origin.profile.symbols) if isinstance(origin, ProfileStacks) else ()
    return [caller for caller in line.neighbours[1] if is_own_file(caller.file, packages)]


def costs_by_caller(row: LineRow) -> list[SiteGrowth]:
    """Return the costs of a helper's line by caller, the largest growth first; nothing if it has one caller."""
    site = row.shown.site
    is_of_function = any(cost.line != site for cost in row.shown.costs)
    if is_of_function or site in (OTHER_LINES, PROFILER):
        return []
    return split_by_caller(weighted_stacks(row.before.costs), weighted_stacks(row.now.costs))


def has_more_work(row: LineRow) -> bool:
    """Return whether a row's growth is CPU time rather than waiting. Waits for a core only show the host's load."""
    now, before = (sum(cost.value for cost in side.costs if cost.reason is WaitReason.CORE) for side in row)
    added = (row.now.total - now) - (row.before.total - before)
    return row.now.cpu - row.before.cpu > max(0.0, MIN_WORK_FRACTION * added)


def _growth_path(row: LineRow) -> GrowthPath:
    """Return the functions below a line in which it grew; in CPU time alone if it :func:`has_more_work`."""
    is_work = has_more_work(row)
    now, before = (
        weighted_stacks(cost for cost in side.costs if cost.kind is CostKind.CPU or not is_work) for side in row
    )
    return GrowthPath.between(before, now)


def explained_growth(
    row: LineRow, rows: Sequence[LineRow], upgrades: Sequence[Upgrade]
) -> tuple[GrowthPath, Growth] | None:
    """Return where one of a table's rows grew, and in which upgrade; None unless its growth is notable."""
    is_work = has_more_work(row)

    def value(line: LineCosts) -> float:
        return line.cpu if is_work else line.total

    all_now, all_before = (sum(value(other[side]) for other in rows) for side in (0, 1))
    least = NOTABLE_SHARE * max(all_now, all_before)
    if row.shown.site == OTHER_LINES or not all_before or value(row.now) - value(row.before) < least:
        return None
    # A line's value is sampled, but the total is measured. Both must have grown before an upgrade is blamed.
    is_clear = all_now - all_before >= least and value(row.now) >= _BLAMED_FACTOR * value(row.before)
    is_clear &= not row.now.has_few_samples
    path = _growth_path(row)
    growth = path.explain_growth(upgrades if is_clear else (), has_own_code(row.now.costs), is_work)
    return None if growth is None else (path, growth)


def landmarks(path: GrowthPath, growth: Growth, rows: Sequence[LineRow]) -> list[SiteGrowth]:
    """Return the functions that ``growth`` names, that enter a library or that grew most steeply, outermost first."""
    entries = [next(run) for _, run in groupby(path.functions, lambda function: library_name(function.site))]
    compared = path
    if not path.before:  # in a new row, such as a changed statement, only the whole table shows which caller grew
        before = weighted_stacks(cost for row in rows for cost in row.before.costs)
        now = weighted_stacks(cost for row in rows for cost in row.now.costs)
        compared = GrowthPath.between(before, now)
    ratios = {function.site[:2]: function.before / function.after for function in compared.functions}
    steepest = min(path.functions, key=lambda function: ratios.get(function.site[:2], 1))
    shown = {growth.origin, growth.deepest, steepest, *entries[-_MAX_LIBRARIES:]}
    return [function for function in dict.fromkeys((*path.functions, growth.deepest)) if function in shown]
