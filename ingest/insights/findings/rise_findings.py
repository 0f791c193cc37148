"""Turns rises into findings."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from ingest.insights.findings.briefs import brief_change
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.findings import Evidence, Finding, Link, Sparkline, endpoint, service_page
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.rise_tracking import Rise
from ingest.insights.findings.severity import suspect_rise
from ingest.insights.findings.thresholds import BURST_MS
from ingest.insights.releases.analysis.call_changes import HandlerChange
from ingest.insights.releases.analysis.call_summary import describe_handler
from ingest.insights.service_stats.baselines import BEFORE
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.text.units import counted
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE

_CHART_UNITS: Final = ((MS_PER_DAY, "day"), (MS_PER_HOUR, "hour"))


def with_rises(releases: Sequence[Finding], rises: Mapping[str, Sequence[Rise]]) -> list[Finding]:
    """Return the findings about each service's rises, and those about ``releases``.

    A rise that began with a deploy is listed until the release's finding reports it. Its evidence then moves there.
    """
    findings, releases = list[Finding](), list(releases)
    for service, own in rises.items():
        unreported = []
        for rise in own:
            index = next((index for index, finding in enumerate(releases) if _reports(finding, service, rise)), None)
            if index is None:
                unreported.append(rise)
            else:
                evidence = {(entry.handler, entry.measure): entry for entry in releases[index].evidence}
                evidence[rise.handler, rise.measure] = _evidence(rise)
                releases[index] = replace(releases[index], evidence=tuple(evidence.values()))
        findings += rise_findings(service, unreported)
    return findings + releases


def _reports(finding: Finding, service: str, rise: Rise) -> bool:
    if not rise.cause.release or finding.service != service:
        return False
    is_listed = any(
        entry.handler == rise.handler or not entry.handler.name or _is_same_line(entry.cause, rise.cause)
        for entry in finding.evidence
        if entry.cause.release == rise.cause.release
    )
    return is_listed and (finding.is_failing or rise.measure is not Measure.FAILURES)


def _is_same_line(left: Cause, right: Cause) -> bool:
    return left.has_line_of(right) and left.operation == right.operation


def rise_findings(service: str, rises: Sequence[Rise]) -> Iterator[Finding]:
    """Yield one finding for the ongoing rises that share their start and cause. ``rises`` has the worst first."""
    groups: list[list[Rise]] = []
    for rise in (rise for rise in rises if not rise.is_over):
        group = next((group for group in groups if _has_same_cause(group[0], rise)), None)
        if group is None:
            groups.append([rise])
        else:
            group.append(rise)
    return (_finding(service, worst, others) for worst, *others in groups)


def _has_same_cause(worst: Rise, rise: Rise) -> bool:
    """Return whether two rises belong in one finding: they began together, in the same measure, for the same cause.

    A rise whose cause has not been looked up yet matches any cause.
    """
    causes = {cause.operation or cause.wait or cause.site for cause in (worst.cause, rise.cause)}
    is_alike = not rise.explained_ms or len(causes) == 1
    is_simultaneous = abs(rise.since_ms - worst.since_ms) < BURST_MS
    return (rise.measure, rise.handler.label) == (worst.measure, worst.handler.label) and is_simultaneous and is_alike


def _finding(service: str, rise: Rise, others: Sequence[Rise]) -> Finding:
    is_failing, release = rise.measure is Measure.FAILURES, rise.cause.release
    left, right = (CallSummary.of_means(1, {rise.measure: mean}) for mean in (rise.before, rise.level))
    change = HandlerChange(rise.handler, left, right, {rise.measure: 1.0}, {})
    occasion = f"after the deploy of {release}" if release else "without a deploy"
    sentences = [f"{service} got {'worse' if is_failing else 'slower'} {occasion}: {describe_handler(change)}"]
    if len(rise.episodes) > 1:
        sentences.append(f"This has happened {len(rise.episodes)} times; the figure leaves out the time in between.")
    if rise.cause.brief:
        sentences.append(f"The cause is {rise.cause.brief}.")
    if rise.cause.outlier:
        sentences.append(f"The {rise.cause.outlier} accounts for it.")
    more: tuple[Link, ...] = ()
    if others:
        overview = service_page(service, rise.since_ms, baseline=BEFORE)
        more = (Link(f"All {1 + len(others)} routes and tasks that got worse then", overview),)
    if rise.is_of_runs:
        path = service_page(service, min(rise.since_ms - MS_PER_HOUR, rise.baseline_ms[0] or rise.since_ms), tab="runs")
    else:
        show = "failed" if is_failing else ""
        path = endpoint(service, rise.handler, rise.cause.site, rise.since_ms, baseline=BEFORE, show=show)
    # Which handler is worst changes from check to check, and the id should not.
    first = min((rise, *others), key=lambda member: (member.detected_ms, member.handler))
    return Finding(
        kind=FindingKind.RISE,
        subject="\0".join((service, rise.measure, *first.handler)),
        text=" ".join(sentences),
        path=path,
        since_ms=rise.since_ms,
        size=100 * rise.level if is_failing else rise.level / rise.before,
        chart=_chart(rise),
        more=more,
        service=service,
        title=rise.handler.title + (f" and {len(others)} more" if others else "") + (release and f" in {release}"),
        change=brief_change(change),
        cause=", on ".join(filter(None, (rise.cause.brief, rise.cause.outlier))),
        is_failing=is_failing,
        evidence=tuple(map(_evidence, (rise, *others))),
    )


def _chart(rise: Rise) -> Sparkline:
    length_ms = rise.charted_ms or len(rise.values) * MS_PER_MINUTE
    unit_ms, unit = next((unit for unit in _CHART_UNITS if length_ms >= 3 * unit[0]), (MS_PER_MINUTE, "minute"))
    length = counted(max(1, round(length_ms / unit_ms)), unit)
    if rise.measure is Measure.FAILURES:
        return Sparkline(f"failed calls, {length}", rise.values, "share")
    return Sparkline(f"{MEASURE_TABLE[rise.measure].title.lower()}, {length}", rise.values, "nanoseconds")


def _evidence(rise: Rise) -> Evidence:
    has_eased = rise.peak is not None and rise.level < suspect_rise(rise.measure).above(rise.before)
    return Evidence(
        handler=rise.handler,
        measure=rise.measure,
        before=rise.before,
        after=rise.level,
        since_ms=rise.since_ms,
        last_ms=rise.confirmed_ms or rise.last_ms,
        episode_ms=rise.episodes[-1][0] if rise.episodes else rise.since_ms,
        episodes=max(1, len(rise.episodes)),
        is_lasting=rise.is_lasting,
        is_severe=rise.is_severe and not has_eased,
        severe_ms=rise.severe_ms,
        phase_ms=rise.phase.start_ms if rise.phase else 0,
        peak=rise.peak,
        peak_cause=rise.peak_cause,
        baseline_ms=rise.baseline_ms,
        is_of_runs=rise.is_of_runs,
        cause=rise.cause,
    )
