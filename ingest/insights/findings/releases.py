"""Detects slower releases by comparing each new release with its predecessor.

A change in load alone causes no finding (see :mod:`ingest.insights.releases.analysis`). Releases that no longer run are
not reported.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple

import msgspec

from ingest.insights.findings import causes
from ingest.insights.findings.briefs import ARROW, brief_cause, brief_change, leading_measure
from ingest.insights.findings.findings import (
    Evidence,
    Finding,
    Link,
    Sparkline,
    difference,
    endpoint,
    explore,
    service_page,
)
from ingest.insights.findings.hosts import read_grown_host
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.service_batch import ServiceBatch
from ingest.insights.findings.thresholds import LAST_RELEASE_MINUTES, MIN_POINTS, RELEASE_MINUTES
from ingest.insights.releases.analysis.call_changes import Cause, HandlerChange
from ingest.insights.releases.analysis.call_summary import describe_handler
from ingest.insights.releases.analysis.comparison import Comparison, ComparisonVerdict
from ingest.insights.releases.analysis.summary import further_causes, sentence
from ingest.insights.releases.comparer import Comparer
from ingest.insights.releases.detection import Release, Releases
from ingest.insights.releases.status import ReleaseStatus, read_release_times, status_in
from ingest.insights.releases.verdicts import ReleaseVerdicts
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.service import Querier
from ingest.querier.shared_reads import sharing_reads
from ingest.querier.types import QueryRejectedError, QueryResult, Selection, UnavailableError, whole
from ingest.text.statements import short_statement
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_sites import NO_SITE
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.units import counted
from phlareweb.common.time_units import MS_PER_MINUTE

#: The comparison includes at least this much time before the start of a release.
_BEFORE_MS: Final = 60 * MS_PER_MINUTE
#: How long a slower release is reported, unless a newer release follows.
_REPORTED_MS: Final = 7 * 24 * 60 * MS_PER_MINUTE
#: In this period, a release is found even if the service's first release ran for only a minute.
_RECENT_MS: Final = 40 * MS_PER_MINUTE
#: Maximum number of routes and tasks of one release that are listed.
_MAX_LISTED: Final = 20
#: What the users of a service notice, the worst first.
_SYMPTOMS: Final = (Measure.FAILURES, Measure.DURATION, Measure.QUEUE_TIME)

#: Takes a PromQL expression and a label, and returns a chart that ends now.
Draw = Callable[[str, str], Sparkline | None]
#: Finds the releases in a selection, by the values of a label.
_Detect = Callable[[Selection, str], QueryResult[tuple[Release, ...]]]


class ReleaseAssessment(msgspec.Struct, frozen=True):
    """The latest comparison result for a release."""

    service: str
    first_seen_ms: int
    profiles: int  #: the release's number of profiles at the last comparison; 0 before the first
    finding: Finding | None = None
    is_withdrawn: bool = False  #: the release no longer runs, so its finding is not shown
    #: The findings after the first. Separate from ``finding``, as in the stored rows.
    further: tuple[Finding, ...] = ()
    before: str = ""  #: the previous release
    is_waiting: bool = False  #: the release is too young, or has too few profiles for a verdict

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The findings to show."""
        return (self.finding, *self.further) if self.finding and not self.is_withdrawn else ()


class WaitingRelease(NamedTuple):
    """A release that has no verdict yet."""

    service: str
    release: str
    text: str


def waiting_releases(known: Mapping[str, ReleaseAssessment], now_ms: int) -> Iterator[WaitingRelease]:
    """Yield the releases that wait for their verdict, each with the reason."""
    for key, assessment in sorted(known.items()):
        if assessment.is_waiting:
            value = _release_of(key, assessment).value
            minutes = RELEASE_MINUTES - (now_ms - assessment.first_seen_ms) // MS_PER_MINUTE
            when = f"in {counted(minutes, 'minute')}" if minutes > 0 else "shortly"
            when = "once there are enough profiles" if assessment.profiles else when
            yield WaitingRelease(
                assessment.service,
                value,
                f"{assessment.service} {value} will be compared with {assessment.before} {when}.",
            )


def slower(found: Comparison) -> Comparison | None:
    """Reduce a comparison to the routes, tasks and functions that got slower, largest change first.

    Returns None if nothing got slower, or if the verdict is ``unsure``.
    """
    grown = [finding for finding in found.findings if finding.is_cause and finding.code_points >= MIN_POINTS]
    handlers = tuple(change for change in found.handlers or () if change.is_worse)
    if found.verdict is ComparisonVerdict.UNSURE or not (grown or handlers):
        return None
    return replace(
        found, findings=tuple(sorted(grown, key=lambda finding: -finding.code_points)), moved=(), handlers=handlers
    )


def judge_releases(
    querier: Querier,
    comparer: Comparer,
    releases: Releases,
    draw: Draw,
    tenant: str,
    label: str,
    now_ms: int,
    known: Mapping[str, ReleaseAssessment],
    matchers: tuple[Matcher, ...] = (),
    incidents_ms: Collection[int] = (),
    verdicts: ReleaseVerdicts | None = None,
    batch: ServiceBatch | None = None,
) -> dict[str, ReleaseAssessment]:
    """Assess the releases of the services that ``matchers`` select. The result is keyed by service and version.

    A release is compared again whenever its number of profiles has doubled, because more profiles give a more reliable
    result and some profiles arrive late. It is judged only until the next of ``incidents_ms``, the times at which a
    service got worse without a deploy. Raises QueryRejectedError and UnavailableError.
    """
    start_ms, batch = now_ms - LAST_RELEASE_MINUTES * MS_PER_MINUTE, batch or ServiceBatch()
    found = dict(known)
    sent = batch.read_shared("types", lambda: whole(querier.profile_types((tenant,), start_ms, now_ms)))
    types = [kind for kind in sent if kind.is_cpu_time]
    recent = [Selection((tenant,), matchers, kind, start_ms, now_ms) for kind in types]

    def detected(detect: _Detect, sel: Selection) -> list[Release]:
        return batch.read(detect, sel, lambda wider: whole(detect(wider, label)), attrgetter("service_name"))

    def status(every: Selection, release: Release) -> ReleaseStatus:
        times = batch.read(
            "times", every, lambda wider: read_release_times(querier, wider, label).items(), itemgetter(0)
        )
        return status_in(dict(times).get(release.service_name, {}), release)

    for every in recent:
        latest = replace(every, start_ms=now_ms - _RECENT_MS)
        begun = detected(releases.of, every) or detected(releases.successions, latest)
        # A release may restart after a rollback: use its latest start.
        for key, release in {f"{release.service_name}\0{release.value}": release for release in begun}.items():
            last = found.get(key)
            if last is None or last.first_seen_ms < start_ms:
                last = ReleaseAssessment(release.service_name, 0, 0, is_waiting=True)
            found[key] = msgspec.structs.replace(last, first_seen_ms=release.first_seen_ms, before=release.before)

    def assessed(release: Release, last: ReleaseAssessment) -> ReleaseAssessment:
        is_due = last.before and start_ms <= release.first_seen_ms and not _is_young(last, now_ms)
        until_ms = min((at_ms - 1 for at_ms in incidents_ms if at_ms > release.first_seen_ms), default=now_ms)
        for cpu_type, every in zip(types, recent, strict=True) if is_due else ():
            before, after = _sides(cpu_type, release, label, tenant, until_ms)
            if last.profiles and not _may_have_doubled(querier, batch, every, label, release, last.profiles):
                continue
            if (profiles := whole(querier.count(after))) >= max(1, 2 * last.profiles):
                with sharing_reads():  # the verdict also has changes that are too small for a finding
                    comparison, findings = whole(comparer.compare(before, after, MIN_POINTS / 100)), []
                    if verdicts is not None:
                        verdicts.judge(before, after, release.first_seen_ms)
                if (grown := slower(comparison)) is not None:
                    is_rollback = status(every, release).is_rollback
                    findings = list(_ReleaseFindings(querier, release, is_rollback, before, after).of(grown, draw))
                last = msgspec.structs.replace(
                    last,
                    profiles=profiles,
                    finding=findings[0] if findings else None,
                    further=tuple(findings[1:]),
                    is_waiting=not comparison.is_final,
                )
        has_stopped = bool(last.finding or last.is_waiting) and any(
            status(every, release).is_withdrawn for every in recent
        )
        is_waiting = last.is_waiting and not has_stopped and release.first_seen_ms >= start_ms
        return msgspec.structs.replace(last, is_withdrawn=has_stopped, is_waiting=is_waiting)

    return {key: assessed(_release_of(key, release), release) for key, release in _current(found, now_ms)}


def _may_have_doubled(
    querier: Querier, batch: ServiceBatch, every: Selection, label: str, release: Release, profiles: int
) -> bool:
    """Return False if a release that began in ``every`` is known to have less than twice its last ``profiles``.

    The exact number takes a query per release, because each has its own range. An upper bound is read for the batch.
    """

    def read(sel: Selection) -> Iterator[tuple[str, str, int]]:
        for labels, count in whole(querier.counts(sel, (LABEL_SERVICE_NAME, label))).items():
            yield label_value(labels, LABEL_SERVICE_NAME), label_value(labels, label), count

    with_baselines = replace(every, start_ms=every.start_ms - max(_BEFORE_MS, every.end_ms - every.start_ms))
    try:
        counts = batch.read("counts", with_baselines, read, itemgetter(0))
    except QueryRejectedError, UnavailableError:  # the release's own range is shorter, and may be readable
        return True
    return sum(count for *names, count in counts if names == [release.service_name, release.value]) >= 2 * profiles


def _release_of(key: str, assessment: ReleaseAssessment) -> Release:
    return Release(
        assessment.service, key.removeprefix(f"{assessment.service}\0"), assessment.first_seen_ms, assessment.before
    )


def _is_young(assessment: ReleaseAssessment, now_ms: int) -> bool:
    # The start of a release is known only to a step, so a release that was compared could seem young again.
    return not assessment.profiles and now_ms - assessment.first_seen_ms < RELEASE_MINUTES * MS_PER_MINUTE


def _current(found: Mapping[str, ReleaseAssessment], now_ms: int) -> Iterator[tuple[str, ReleaseAssessment]]:
    """Yield each service's newest release that is old enough to compare, and its newest release that is not."""
    by_age = sorted(found.items(), key=lambda item: item[1].first_seen_ms)
    for key, release in {
        (release.service, _is_young(release, now_ms)): (key, release) for key, release in by_age
    }.values():
        if 0 <= now_ms - release.first_seen_ms < _REPORTED_MS:
            yield key, release


def _sides(kind: ProfileType, release: Release, label: str, tenant: str, now_ms: int) -> Iterator[Selection]:
    """Yield two selections with the same time range: first the previous release, then ``release``."""
    start_ms = release.first_seen_ms - max(_BEFORE_MS, now_ms - release.first_seen_ms)
    for value in (release.before, release.value):
        matchers = Matcher(LABEL_SERVICE_NAME, "=", release.service_name), Matcher(label, "=", value)
        yield Selection((tenant,), matchers, kind, start_ms, now_ms)


def _slower_destination(change: HandlerChange) -> Cause | None:
    """Return the destination that got slower, unless the handler also has a change that points to the release."""
    has_upgrade = any(cause.growth and cause.growth.upgrade for cause in change.causes.values())
    # An exception that another line raises has nothing to do with the destination.
    failure, destination = change.causes.get(Measure.FAILURES), change.slower_destination
    fails_elsewhere = failure and destination and failure.site.file and failure.site[:2] != destination.site[:2]
    return None if has_upgrade or fails_elsewhere or change.signs.get(Measure.QUERIES) == 1 else destination


def _is_statement(cause: Cause, change: HandlerChange) -> bool:
    """Return whether a cause's detail is SQL. If statements are not sent, a query has the name of a function."""
    return " " in cause.detail and cause in map(change.causes.get, (Measure.QUERIES, Measure.SQL_TIME))


def _brief_cause(change: HandlerChange) -> str:
    if (cause := change.cause) and _is_statement(cause, change):
        cause = cause._replace(detail=short_statement(cause.detail))
    return brief_cause(cause)


@dataclass(frozen=True, slots=True)
class _ReleaseFindings:
    """Builds the findings about one release."""

    querier: Querier
    release: Release
    is_rollback: bool
    before: Selection
    after: Selection

    def of(self, found: Comparison, draw: Draw) -> Iterator[Finding]:
        """Yield a finding for each cause of worse routes and tasks, and one for the functions that remain."""
        handlers, by_cause = found.handlers or (), defaultdict(list)
        for change in handlers[:_MAX_LISTED]:
            destination = _slower_destination(change)
            by_cause[destination.detail if destination else brief_cause(change.cause) or change.handler].append(change)
        yield from (self._of_handler(worst, others, len(handlers)) for worst, *others in by_cause.values())
        if functions := further_causes(found):
            yield self._of_functions(replace(found, findings=tuple(functions), handlers=()), draw)

    def _title(self, change: str, names_release: bool) -> str:
        service, value = self.release.service_name, self.release.value
        if self.is_rollback:
            return f"{service} was rolled back from {self.release.before} to {value} and {change}"
        return f"{service} {value} {change}" if names_release else f"{service} {change}"

    def _of_handler(self, change: HandlerChange, others: Sequence[HandlerChange], count: int) -> Finding:
        service, from_ms = self.release.service_name, self.after.start_ms
        releases = {"release": self.release.value, "baseline": self.release.before}
        is_failing = change.signs.get(Measure.FAILURES) == 1
        path = overview = service_page(service, from_ms, tab="releases", **releases)
        destination = _slower_destination(change)
        if change.handler.name:
            site = line.site if (line := destination or change.cause) else None
            path = endpoint(service, change.handler, site, from_ms, **releases, show="failed" if is_failing else "")
        sides = (
            replace(sel, matchers=(*sel.matchers, *change.handler.exact_matchers)) for sel in (self.before, self.after)
        )
        more = [Link(f"Compare with {self.release.before}", difference(*sides))]
        if others or count > _MAX_LISTED:
            more.append(Link(f"All {count} routes and tasks that got worse", overview))
        and_more = f" and {len(others)} more" if others else ""
        affected = ", ".join(other.handler.title or "all calls" for other in others)
        title = self._title("got worse" if is_failing else "got slower", names_release=False)
        value, outlier = self.release.value, self._outlier(change)
        described = describe_handler(change, "" if destination else value, first=leading_measure(change))
        cause = f"{destination.detail} got slower" if destination else _brief_cause(change)
        cause = ", on ".join(filter(None, (cause, outlier)))
        sentences = [f"{title}: {described}"]
        if destination:
            cause += f"; coincides with {value}, which may not be the cause"
            sentences.append(
                f"The destination {destination.detail} got slower, and is not called more often. "
                f"This coincides with release {value}, which may not be its cause."
            )
        if outlier:
            sentences.append(f"The {outlier} accounts for it.")
        if affected:
            sentences.append(f"The same cause affects {affected}.")
        return Finding(
            kind=FindingKind.RELEASE,
            subject="\0".join((service, self.release.value, *change.handler)),
            text=" ".join(sentences),
            service=service,
            title=f"{change.handler.title or 'All calls'}{and_more}{'' if destination else f' in {value}'}",
            change=brief_change(change),
            cause=cause,
            path=path,
            since_ms=self.release.first_seen_ms,
            size=change.points,
            more=tuple(more),
            is_failing=is_failing,
            evidence=(self._evidence(change, outlier), *(self._evidence(other, "") for other in others)),
        )

    def _evidence(self, change: HandlerChange, host: str) -> Evidence:
        measure = next((name for name in _SYMPTOMS if change.signs.get(name) == 1), None) or leading_measure(change)
        destination = _slower_destination(change) if measure is Measure.DURATION else None
        line = destination or change.cause or Cause(NO_SITE)
        if line == change.causes.get(Measure.FAILURES):
            cause = causes.Cause.of_failure(line.site, line.detail)
        elif _is_statement(line, change):
            cause = causes.Cause(site=line.site, statement=line.detail)
        else:
            cause = causes.Cause(site=line.site, call=line.detail, destination=line.detail if destination else "")
        return Evidence(
            handler=change.handler,
            measure=measure,
            before=change.left.mean(measure),
            after=change.right.mean(measure),
            since_ms=self.release.first_seen_ms,
            baseline_ms=(self.before.start_ms, self.release.first_seen_ms),
            cause=msgspec.structs.replace(cause, outlier=host, release=self.release.value),
        )

    def _outlier(self, change: HandlerChange) -> str:
        """Return the host, pod or region to which a longer duration is confined, such as ``host web-2``."""
        if change.is_new or change.signs.get(Measure.DURATION) != 1 or not change.handler.name:
            return ""
        own = change.handler.exact_matchers
        before, after = (replace(sel, matchers=(*sel.matchers, *own)) for sel in (self.before, self.after))
        return read_grown_host(self.querier, before, after, Measure.DURATION)

    def _of_functions(self, found: Comparison, draw: Draw) -> Finding:
        kind, worst = self.after.profile_type, found.findings[0]
        function = worst.function
        assert kind is not None
        about = (*self.after.matchers, Matcher("function", "=", function), Matcher("profile_type", "=", kind.id))
        return Finding(
            kind=FindingKind.RELEASE,
            subject=f"{self.release.service_name}\0{self.release.value}",
            text=f"{self._title('got slower', names_release=True)}: {sentence(found, kind, MIN_POINTS / 100)}",
            service=self.release.service_name,
            title=f"Release {self.release.value}",
            change=f"{100 * worst.left_share:.0f} %{ARROW}{100 * worst.right_share:.0f} % of CPU",
            cause=function,
            path=explore(self.after, self.release.first_seen_ms, function=function),
            since_ms=self.release.first_seen_ms,
            size=found.findings[0].code_points,
            chart=draw(f"max(profile_function_share{selector_text(about)})", f"share of {function}"),
            more=(Link(f"Compare with {self.release.before}", difference(self.before, self.after)),),
        )
