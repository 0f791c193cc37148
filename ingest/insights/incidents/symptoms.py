"""A symptom is one kind of trouble of one route, task or service. A finding may describe several."""

import math
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from ingest.insights.findings.briefs import brief_change
from ingest.insights.findings.causes import Cause, Wait
from ingest.insights.findings.findings import Condition, Evidence, Finding
from ingest.insights.findings.kinds import SYMPTOM_TRAITS, Harm, SymptomKind, SymptomTraits
from ingest.insights.findings.shortfalls.shortfall import Shortfall
from ingest.insights.incidents.thresholds import DEATH_MS, MANY_FAILURES, ONSET_MS
from ingest.insights.releases.analysis.call_changes import HandlerChange
from ingest.profiles.calls import LABEL_TASK, Handler
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary

_OF_MEASURE: Final = {
    Measure.DURATION: SymptomKind.SLOW,
    Measure.FAILURES: SymptomKind.FAILING,
    Measure.QUEUE_TIME: SymptomKind.QUEUED,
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
    busiest: Cause = Cause()  #: the line with most of the time outside the pool, and its destination or statement
    outcome: Cause = Cause()  #: the reason for its failures, and the server that is to blame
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
    cause: Cause = Cause()
    callee: str = ""  #: the service behind the cause's destination, if it is known
    since_ms: int
    episode_ms: int  #: the start of the latest episode
    last_ms: int  #: the latest time at which it was observed
    found_ms: int = 0  #: when tracking first saw it; for deaths, when it saw them recur
    episodes: int = 1
    is_severe: bool = False
    is_lasting: bool = False  #: its detector has ruled out a burst
    is_muted: bool = False
    is_crash_loop: bool = False  #: down, but some calls are served
    is_over: bool = False
    evidence: Evidence | None = None  #: set for a change of a measure
    condition: Condition | None = None  #: set otherwise
    worst: Symptom | None = None  #: itself at an earlier time, if it was worse then
    path: str = ""  #: of its finding's page, unless ``evidence`` determines an endpoint's page
    diagnosis: Diagnosis = Diagnosis()

    @property
    def traits(self) -> SymptomTraits:
        """The traits of its kind."""
        return SYMPTOM_TRAITS[self.kind]

    @property
    def predicates(self) -> tuple[str, str]:
        """What is said about its service while it lasts, and afterwards."""
        if self.is_unconfirmed:
            return "is silent", "was silent"
        if self.is_crash_loop:
            return "keeps crashing", "kept crashing"
        if self.is_single_death:
            return "had a crash", "had a crash"
        return self.traits.present, self.traits.past

    @property
    def is_single_death(self) -> bool:
        """Whether it is about processes that died at one time."""
        return self.kind is SymptomKind.DYING and self.episodes == 1

    @property
    def harm(self) -> Harm:
        """How much users suffer from it."""
        if not self.is_severe:
            return Harm.MILD
        may_serve = self.is_unconfirmed or (self.condition is not None and self.condition.is_partial)
        return Harm.SEVERE if may_serve else self.traits.harm

    @property
    def label(self) -> str:
        """The label of its row."""
        return "silent" if self.is_unconfirmed else self.traits.label

    @property
    def is_unconfirmed(self) -> bool:
        """Whether only the uploads of its service are known to have stopped."""
        return self.condition is not None and self.condition.unconfirmed_until_ms > 0

    @property
    def is_death(self) -> bool:
        """Whether processes have died or vanished."""
        return self.kind in (SymptomKind.DOWN, SymptomKind.DYING)

    @property
    def has_many_failures(self) -> bool:
        """Whether a large part of its calls fail, even if that is not severe."""
        return self.kind is SymptomKind.FAILING and self.added >= MANY_FAILURES

    @property
    def is_broken(self) -> bool:
        """Whether it has many failures, or severe ones."""
        return self.has_many_failures or (self.kind is SymptomKind.FAILING and self.is_severe)

    @property
    def shortfall(self) -> Shortfall | None:
        """The work that is missing, if it is about that."""
        return self.condition.shortfall if self.condition else None

    @property
    def is_minor(self) -> bool:
        """Whether it counts only as the cause of other symptoms."""
        return self.condition is not None and self.condition.is_minor

    @property
    def waits_for_pool(self) -> bool:
        """Whether it waits for a database connection."""
        return self.cause.wait is Wait.POOL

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
    symptoms = {symptom.key: symptom for finding in findings for symptom in _of_finding(finding, now_ms)}
    for loop in [symptom for symptom in symptoms.values() if symptom.kind is SymptomKind.BLOCKED]:
        victims = [symptom for symptom in symptoms.values() if _waits_for_loop(symptom, loop)]
        symptoms |= {victim.key: replace(victim, cause=replace(victim.cause, wait=Wait.LOOP)) for victim in victims}
        if loop.is_minor and not (victims or any(_blocks(symptom, loop) for symptom in symptoms.values())):
            del symptoms[loop.key]
    return list(symptoms.values())


def _blocks(symptom: Symptom, loop: Symptom) -> bool:
    """Return whether a slowdown is that of the line which blocks an event loop."""
    is_own = (symptom.service, symptom.is_muted, symptom.handler) == (loop.service, loop.is_muted, loop.handler)
    return is_own and symptom.kind is SymptomKind.SLOW and symptom.cause.has_line_of(loop.cause)


def _waits_for_loop(symptom: Symptom, loop: Symptom) -> bool:
    """Return whether a blocked event loop explains a slowdown, which then shows at whichever line awaits."""
    return (
        symptom.kind in (SymptomKind.SLOW, SymptomKind.QUEUED)
        and (symptom.service, symptom.is_muted) == (loop.service, loop.is_muted)
        and not symptom.cause.has_line_of(loop.cause)
        and -ONSET_MS / 2 <= symptom.episode_ms - loop.since_ms <= ONSET_MS
        and loop.condition is not None
        and symptom.added <= loop.condition.max_delay_ns
    )


def _of_finding(finding: Finding, now_ms: int) -> Iterator[Symptom]:
    if (condition := finding.condition) is None:
        # A comparison of releases has no ``last_ms``: it does not say whether the trouble goes on. Its rises do.
        yield from (_of_evidence(finding, evidence) for evidence in finding.evidence if evidence.last_ms)
    elif (kind := condition.kind) is not SymptomKind.DYING or now_ms - finding.since_ms < DEATH_MS:
        yield Symptom(
            key=_key(finding, kind, finding.subject if condition.key is None else condition.key),
            kind=kind,
            service=finding.service,
            handler=next(iter(finding.handlers), None),
            finding=finding.id,
            title=finding.title,
            change=finding.change,
            cause=condition.cause,
            since_ms=condition.since_ms or finding.since_ms,
            episode_ms=condition.since_ms or finding.since_ms,
            last_ms=condition.last_ms or now_ms,
            is_severe=condition.is_severe,
            is_lasting=condition.is_lasting,
            is_muted=finding.is_muted,
            is_crash_loop=kind is SymptomKind.DOWN and not finding.is_failing,
            condition=condition,
            path=finding.path,
        )


def _of_evidence(finding: Finding, evidence: Evidence) -> Symptom:
    kind, handler = _OF_MEASURE[evidence.measure], evidence.handler
    left, right = (CallSummary.of_means(1, {evidence.measure: mean}) for mean in (evidence.before, evidence.after))
    worst = None
    if (peak := evidence.peak) and peak.mean > evidence.after:
        then = replace(evidence, after=peak.mean, phase_ms=peak.start_ms, last_ms=peak.end_ms, peak=None)
        worst = _of_evidence(finding, replace(then, cause=evidence.peak_cause or evidence.cause))
    return Symptom(
        key=_key(finding, kind, *handler),
        worst=worst,
        kind=kind,
        service=finding.service,
        handler=handler if handler.name else None,
        finding=finding.id,
        title=handler.title or "All calls",
        change=brief_change(HandlerChange(handler, left, right, {evidence.measure: 1.0}, {})),
        cause=evidence.cause,
        since_ms=evidence.since_ms,
        episode_ms=evidence.episode_ms or evidence.since_ms,
        last_ms=evidence.last_ms,
        episodes=evidence.episodes,
        is_severe=evidence.is_severe,
        is_lasting=evidence.is_lasting,
        is_muted=finding.is_muted,
        evidence=evidence,
        path=finding.path if evidence.is_of_runs else "",
    )


def _key(finding: Finding, kind: SymptomKind, *subject: str) -> str:
    return "\0".join((kind, finding.service, *subject, *["muted"] * finding.is_muted))
