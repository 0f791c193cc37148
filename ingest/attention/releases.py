"""Detects slower releases by comparing each new release with its predecessor.

A change in load alone causes no finding (see :mod:`ingest.releases.analysis`). Releases that no longer run are not
reported.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Final

import msgspec

from ingest.attention.findings import Finding, FindingKind, Link, Sparkline, call_table, difference, explore, per_call
from ingest.attention.thresholds import LAST_RELEASE_MINUTES, LEAST_POINTS, RELEASE_MINUTES
from ingest.profiles.calls import QUERIES
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from ingest.releases.analysis.comparison import Comparison, ComparisonVerdict
from ingest.releases.analysis.summary import sentence
from ingest.releases.comparer import Comparer
from ingest.releases.detection import Release, Releases
from ingest.releases.status import release_status
from ingest.time_units import MS_PER_MINUTE

#: The comparison includes at least this much time before the start of a release.
_BEFORE_MS: Final = 60 * MS_PER_MINUTE
#: How long a slower release is reported, unless a newer release follows.
_REPORTED_MS: Final = 7 * 24 * 60 * MS_PER_MINUTE

#: Takes a PromQL expression and a label, and returns a chart that ends now.
Draw = Callable[[str, str], Sparkline | None]


class ReleaseAssessment(msgspec.Struct, frozen=True):
    """The latest comparison result for a release."""

    service: str
    first_seen_ms: int
    profiles: int  #: the release's number of profiles at the last comparison
    finding: Finding | None = None
    is_withdrawn: bool = False  #: the release no longer runs, so its finding is not shown


def slower(found: Comparison) -> Comparison | None:
    """Reduce a comparison to the routes, tasks and functions that got slower, largest change first.

    Returns None if nothing got slower, or if the verdict is ``unsure``.
    """
    grown = [one for one in found.findings if one.is_cause and one.code_points >= LEAST_POINTS]
    handlers = tuple(one for one in found.handlers or () if one.points > 0)
    if found.verdict is ComparisonVerdict.UNSURE or not (grown or handlers):
        return None
    return replace(found, findings=tuple(sorted(grown, key=lambda one: -one.code_points)), moved=(), handlers=handlers)


def judge_releases(
    querier: Querier,
    comparer: Comparer,
    releases: Releases,
    draw: Draw,
    tenant: str,
    label: str,
    now_ms: int,
    known: Mapping[str, ReleaseAssessment],
) -> dict[str, ReleaseAssessment]:
    """Assess a tenant's releases. The result is keyed by service and version.

    A release is compared again whenever its number of profiles has doubled, because more profiles give a more reliable
    result and some profiles arrive late. Raises QueryRejectedError and UnavailableError.
    """
    start_ms = now_ms - LAST_RELEASE_MINUTES * MS_PER_MINUTE
    found = dict(known)
    types = [one for one in whole(querier.profile_types((tenant,), start_ms, now_ms)) if one.is_cpu_time]
    recent = [Selection((tenant,), (), one, start_ms, now_ms) for one in types]
    for one, every in zip(types, recent, strict=True):
        begun = whole(releases.of(every, label))
        # A release may restart after a rollback: use its latest start.
        for key, release in {f"{release.service_name}\0{release.value}": release for release in begun}.items():
            if now_ms - release.first_seen_ms < RELEASE_MINUTES * MS_PER_MINUTE:
                continue
            before, after = _sides(one, release, label, tenant, now_ms)
            profiles, last = whole(querier.count(after)), found.get(key)
            if last is None or last.first_seen_ms < start_ms or profiles >= 2 * last.profiles:
                grown, finding = slower(whole(comparer.compare(before, after, LEAST_POINTS / 100))), None
                if grown is not None:
                    is_rollback = release_status(querier, every, label, release).is_rollback
                    finding = _finding(grown, draw, release, is_rollback, before, after)
                last = ReleaseAssessment(release.service_name, 0, profiles, finding)
            found[key] = msgspec.structs.replace(last, first_seen_ms=release.first_seen_ms)

    def has_stopped(key: str, one: ReleaseAssessment) -> bool:
        release = Release(one.service, key.removeprefix(f"{one.service}\0"), one.first_seen_ms, "")
        return any(release_status(querier, every, label, release).is_withdrawn for every in recent)

    return {
        key: msgspec.structs.replace(one, is_withdrawn=has_stopped(key, one)) if one.finding else one
        for key, one in _current(found, now_ms)
    }


def _current(found: Mapping[str, ReleaseAssessment], now_ms: int) -> Iterator[tuple[str, ReleaseAssessment]]:
    """Yield the newest release of each service, unless it is too old to be reported."""
    newest: dict[str, int] = {}
    for one in found.values():
        newest[one.service] = max(newest.get(one.service, 0), one.first_seen_ms)
    for key, one in found.items():
        if one.first_seen_ms == newest[one.service] and now_ms - one.first_seen_ms < _REPORTED_MS:
            yield key, one


def _sides(one: ProfileType, release: Release, label: str, tenant: str, now_ms: int) -> Iterator[Selection]:
    """Yield two selections with the same time range: first the previous release, then ``release``."""
    start_ms = release.first_seen_ms - max(_BEFORE_MS, now_ms - release.first_seen_ms)
    for value in (release.before, release.value):
        matchers = Matcher(LABEL_SERVICE_NAME, "=", release.service_name), Matcher(label, "=", value)
        yield Selection((tenant,), matchers, one, start_ms, now_ms)


def _finding(
    found: Comparison, draw: Draw, release: Release, is_rollback: bool, before: Selection, after: Selection
) -> Finding:
    one, service = after.profile_type, release.service_name
    assert one is not None
    if is_rollback:
        title = f"{service} was rolled back from {release.before} to {release.value} and got slower"
    else:
        title = f"{service} got slower" if found.handlers else f"{service} {release.value} got slower"
    function, chart = found.findings[0].function if found.findings else "", None
    if function:
        about = (*after.matchers, Matcher("function", "=", function), Matcher("profile_type", "=", one.id))
        chart = draw(f"max(profile_function_share{selector_text(about)})", f"share of {function}")
    changed = found.handlers[0] if found.handlers else None
    of_handler = changed.handler.matchers if changed else ()
    left, right = (replace(sel, matchers=(*sel.matchers, *of_handler)) for sel in (before, after))
    more = [Link(f"Compare with {release.before}", difference(left, right))]
    path = explore(after, release.first_seen_ms, function=function)
    if changed is not None:
        # The function may belong to another handler, so the link to the function is not restricted to the changed
        # handler.
        more += [Link(f"Callers of {function}", path)] if function else []
        more.append(Link("All routes and tasks", call_table(replace(after, matchers=after.matchers[:1]))))
        # Additional queries are the more specific cause, and their stacks show which code issues them.
        path = per_call(replace(right, profile_type=QUERIES if changed.query_sign > 0 else one))
    return Finding(
        kind=FindingKind.RELEASE,
        subject=f"{service}\0{release.value}",
        text=f"{title}: {sentence(found, one, LEAST_POINTS / 100, release.value)}",
        path=path,
        since_ms=release.first_seen_ms,
        size=max([*(one.code_points for one in found.findings), *(one.points for one in found.handlers or ())]),
        chart=chart,
        more=tuple(more),
    )
