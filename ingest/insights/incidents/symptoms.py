"""A symptom is one kind of trouble of one route, task or service. A finding may describe several."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from enum import StrEnum
from typing import Final

import msgspec

from ingest.insights.calls.measures import Measure
from ingest.insights.calls.summary import CallSummary
from ingest.insights.findings.briefs import brief_change, brief_site
from ingest.insights.findings.findings import Evidence, Finding, FindingKind
from ingest.insights.incidents.thresholds import (
    DEATH_MS,
    MIN_WAIT_SHARE,
)
from ingest.insights.releases.analysis.call_changes import HandlerChange
from ingest.profiles.calls import LABEL_TASK, Handler
from ingest.profiles.stacks.call_sites import CallSite


class SymptomKind(StrEnum):
    """The kinds of symptom. Within one handler, an earlier kind explains a later one."""

    DOWN = "down"
    SLOW = "slow"
    STUCK = "stuck"
    SATURATED = "saturated"
    LIMIT = "limit"
    DYING = "dying"
    FAILING = "failing"
    QUEUED = "queued"


_OF_MEASURE: Final = {
    Measure.DURATION: SymptomKind.SLOW,
    Measure.FAILURES: SymptomKind.FAILING,
    Measure.QUEUE_TIME: SymptomKind.QUEUED,
}
_OF_FINDING: Final = {
    FindingKind.DOWN: SymptomKind.DOWN,
    FindingKind.SATURATED: SymptomKind.SATURATED,
    FindingKind.STUCK: SymptomKind.STUCK,
    FindingKind.LIMIT: SymptomKind.LIMIT,
    FindingKind.DEATH: SymptomKind.DYING,
}


class Diagnosis(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """What the profiles of a symptom's handler say beyond its finding."""

    read_ms: int = 0
    has_failed: bool = False  #: the last read; the other fields are then older, or missing
    #: The labels of its series. The value is None if it differs between them.
    labels: dict[str, str | None] = {}
    pool_share: float = 0.0  #: of its time, or of its failures: waiting for a database connection
    occupancy: float = 0.0  #: the mean number of running calls, without those that wait for a connection
    has_queries: bool = False
    fan_out: float = 1.0  #: calls to the destination that it waits for, per call
    site: CallSite | None = None  #: the line with most of the time outside the pool
    destination: str = ""  #: what that line calls
    statement: str = ""  #: what that line executes
    onward: tuple[str, ...] = ()  #: the services that its callee calls


class Symptom(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One symptom. Times are Unix milliseconds, and strings are untrusted plain text."""

    key: str  #: stays the same when another finding takes over, as a release's does from a rise
    kind: SymptomKind
    service: str
    handler: Handler | None = None
    finding: str = ""  #: its id
    title: str = ""
    change: str = ""
    line: str = ""  #: such as ``price (inventory.py:17)``
    detail: str = ""  #: what the line calls, executes or raises
    destination: str = ""  #: what the handler waits for
    callee: str = ""  #: the service behind that destination, if it is known
    statement: str = ""
    waits_for_pool: bool = False
    since_ms: int
    episode_ms: int  #: the start of the latest episode
    last_ms: int  #: the latest time at which it was observed
    episodes: int = 1
    is_severe: bool = False
    is_crash_loop: bool = False  #: down, but some calls are served
    is_over: bool = False
    evidence: Evidence | None = None  #: set for a change of a measure
    path: str = ""  #: of its finding's page, unless ``evidence`` determines an endpoint's page
    diagnosis: Diagnosis = Diagnosis()

    @property
    def is_of_task(self) -> bool:
        """Whether it is about a task or a script, which no other service waits for."""
        return self.handler is not None and self.handler.label == LABEL_TASK

    @property
    def added(self) -> float:
        """The growth of the measure's mean, or 0 if it is not about a measure."""
        return self.evidence.after - self.evidence.before if self.evidence else 0.0

    @property
    def growth(self) -> float:
        """The factor by which the measure's mean grew. Infinite if it was 0, or if it is not about a measure."""
        return self.evidence.after / self.evidence.before if self.evidence and self.evidence.before else math.inf


def symptoms_of(findings: Iterable[Finding], now_ms: int) -> list[Symptom]:
    """Return the current symptoms. Findings about costs, such as CPU time or a slow leak, have none."""
    return list({symptom.key: symptom for finding in findings for symptom in _of_finding(finding, now_ms)}.values())


def _of_finding(finding: Finding, now_ms: int) -> Iterator[Symptom]:
    if (kind := _OF_FINDING.get(finding.kind)) is None:
        # A comparison of releases has no ``last_ms``: it does not say whether the trouble goes on. Its rises do.
        yield from (_of_evidence(finding, evidence) for evidence in finding.evidence if evidence.last_ms)
    elif kind is not SymptomKind.DYING or now_ms - finding.since_ms < DEATH_MS:
        # A finding about stuck calls is named after its oldest call, and so changes its id.
        is_stuck = kind is SymptomKind.STUCK
        yield Symptom(
            key="\0".join((kind, finding.service, finding.cause if is_stuck else finding.subject)),
            kind=kind,
            service=finding.service,
            handler=next(iter(finding.handlers), None),
            finding=finding.id,
            title=finding.title,
            change=finding.change,
            line=finding.cause,
            since_ms=finding.since_ms,
            episode_ms=finding.since_ms,
            last_ms=finding.since_ms if kind is SymptomKind.DYING else now_ms,
            is_severe=kind in (SymptomKind.DOWN, SymptomKind.SATURATED),
            is_crash_loop=kind is SymptomKind.DOWN and not finding.is_failing,
            path=finding.path,
        )


def _of_evidence(finding: Finding, evidence: Evidence) -> Symptom:
    kind, handler = _OF_MEASURE[evidence.measure], evidence.handler
    left, right = (CallSummary.of_means(1, {evidence.measure: mean}) for mean in (evidence.before, evidence.after))
    return Symptom(
        key="\0".join((kind, finding.service, *handler)),
        kind=kind,
        service=finding.service,
        handler=handler if handler.name else None,
        finding=finding.id,
        title=handler.title or "All calls",
        change=brief_change(HandlerChange(handler, left, right, {evidence.measure: 1.0}, {})),
        line=brief_site(evidence.site),
        detail=evidence.detail,
        destination=next((part.destination for part in evidence.destinations if part.share >= MIN_WAIT_SHARE), ""),
        statement=evidence.statement,
        since_ms=evidence.since_ms,
        episode_ms=evidence.episode_ms or evidence.since_ms,
        last_ms=evidence.last_ms,
        episodes=evidence.episodes,
        is_severe=evidence.is_severe,
        evidence=evidence,
        path=finding.path if "&tab=runs&" in finding.path else "",
    )
