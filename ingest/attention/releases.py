"""Detects slower releases by comparing each new release with its predecessor.

Functions are compared by their share of the total, so that a change in load has no effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Final

import msgspec

from ingest.attention.findings import Finding, FindingKind, Link, Sparkline, difference, explore
from ingest.attention.thresholds import LAST_RELEASE_MINUTES, LEAST_POINTS, RELEASE_MINUTES
from ingest.profiles.comparison.comparison import Comparison, ComparisonVerdict
from ingest.profiles.comparison.summary import sentence
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.releases import Release, Releases
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from ingest.time_units import MS_PER_MINUTE

#: Minimum time before a release that is included in the comparison.
_BEFORE_MS: Final = 60 * MS_PER_MINUTE
#: How long a slower release is reported, unless a newer release follows.
_REPORTED_MS: Final = 7 * 24 * 60 * MS_PER_MINUTE

#: Takes a PromQL expression and a label, and returns a chart that ends now.
Draw = Callable[[str, str], Sparkline | None]


class ReleaseAssessment(msgspec.Struct, frozen=True):
    """The latest comparison result for a release."""

    service: str
    first_seen_ms: int
    profiles: int  #: its number of profiles at the last comparison
    finding: Finding | None = None


def slower(found: Comparison) -> Comparison | None:
    """Reduce a comparison to the functions that caused growth, largest first. Return None if there are none."""
    grown = [one for one in found.findings if one.is_cause and one.points >= LEAST_POINTS]
    if found.verdict is ComparisonVerdict.UNSURE or not grown:
        return None
    return replace(found, findings=tuple(sorted(grown, key=lambda one: -one.points)), moved=())


def judge_releases(
    querier: Querier,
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
    for one in whole(querier.profile_types((tenant,), start_ms, now_ms)):
        if not one.is_cpu_time:
            continue
        begun = whole(releases.of(Selection((tenant,), (), one, start_ms, now_ms), label))
        # A release may restart after a rollback: use its latest start.
        for key, release in {f"{release.service_name}\0{release.value}": release for release in begun}.items():
            if now_ms - release.first_seen_ms < RELEASE_MINUTES * MS_PER_MINUTE:
                continue
            before, after = _sides(one, release, label, tenant, now_ms)
            profiles, last = whole(querier.count(after)), found.get(key)
            if last is None or last.first_seen_ms < start_ms or profiles >= 2 * last.profiles:
                last = ReleaseAssessment(
                    release.service_name, 0, profiles, _compared(querier, draw, release, before, after)
                )
            found[key] = msgspec.structs.replace(last, first_seen_ms=release.first_seen_ms)
    return dict(_current(found, now_ms))


def _current(found: Mapping[str, ReleaseAssessment], now_ms: int) -> Iterator[tuple[str, ReleaseAssessment]]:
    """Yield the newest release of each service."""
    newest: dict[str, int] = {}
    for one in found.values():
        newest[one.service] = max(newest.get(one.service, 0), one.first_seen_ms)
    for key, one in found.items():
        if one.first_seen_ms == newest[one.service] and now_ms - one.first_seen_ms < _REPORTED_MS:
            yield key, one


def _sides(one: ProfileType, release: Release, label: str, tenant: str, now_ms: int) -> Iterator[Selection]:
    """Yield selections for the previous release and this one, over the same range."""
    start_ms = release.first_seen_ms - max(_BEFORE_MS, now_ms - release.first_seen_ms)
    for value in (release.before, release.value):
        matchers = Matcher(LABEL_SERVICE_NAME, "=", release.service_name), Matcher(label, "=", value)
        yield Selection((tenant,), matchers, one, start_ms, now_ms)


def _compared(querier: Querier, draw: Draw, release: Release, before: Selection, after: Selection) -> Finding | None:
    found = slower(whole(querier.compare(before, after, LEAST_POINTS / 100)))
    if found is None or after.profile_type is None:
        return None
    one, worst = after.profile_type, found.findings[0]
    about = (*after.matchers, Matcher("function", "=", worst.function), Matcher("profile_type", "=", one.id))
    return Finding(
        kind=FindingKind.RELEASE,
        subject=f"{release.service_name}\0{release.value}",
        text=f"{release.service_name} {release.value} got slower: {sentence(found, one, LEAST_POINTS / 100)}",
        path=explore(after, release.first_seen_ms, function=worst.function),
        since_ms=release.first_seen_ms,
        size=worst.points,
        chart=draw(f"max(profile_function_share{selector_text(about)})", f"share of {worst.function}"),
        more=(Link(f"Compare with {release.before}", difference(before, after)),),
    )
