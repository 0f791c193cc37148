"""Finds the line of application code that issues the additional SQL queries of a handler."""

from __future__ import annotations

from collections import defaultdict

from ingest.profiles.stacks.call_sites import CallSite, call_sites
from ingest.profiles.stacks.columns import StackProfile


def query_source(left: StackProfile, left_calls: float, right: StackProfile, right_calls: float) -> str:
    """Return ``file:line`` for the largest growth in queries per call, or "" if it is unknown.

    The profiles count queries and have their locations. An edit moves the lines below it, so lines are matched by
    function and by their number of queries per call rather than by line number.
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
