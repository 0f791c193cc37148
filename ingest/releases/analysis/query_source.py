"""Finds the line of application code that issues the additional SQL queries of a handler."""

from __future__ import annotations

from collections import defaultdict

from ingest.profiles.stacks.call_sites import CallSite, call_sites
from ingest.profiles.stacks.columns import StackProfile


def query_source(left: StackProfile, left_calls: float, right: StackProfile, right_calls: float) -> str:
    """Return the ``file:line`` with the largest increase in queries per call, or "" if that line is unknown.

    ``left`` and ``right`` must be profiles of query counts that still have their source locations. Editing a file
    shifts its line numbers, so the lines of the two sides are matched by function and by queries per call, not by line
    number.
    """
    before: dict[tuple[str, str], list[float]] = defaultdict(list)
    for site, queries in call_sites(left).items():
        before[site.file, site.function].append(queries / left_calls)
    after: dict[tuple[str, str], dict[CallSite, float]] = defaultdict(dict)
    for site, queries in call_sites(right).items():
        after[site.file, site.function][site] = queries / right_calls
    if not after:
        return ""
    function = max(after, key=lambda one: sum(after[one].values()) - sum(before[one]))
    unmatched = after[function]
    for was in sorted(before[function], reverse=True)[: len(unmatched) - 1]:
        _, closest = min((abs(queries - was), site) for site, queries in unmatched.items())
        del unmatched[closest]
    return max(unmatched, key=unmatched.__getitem__).position
