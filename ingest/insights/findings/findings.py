"""Defines a finding, which is a message about a problem together with a chart, a start time and a link to details."""

from collections.abc import Iterable
from typing import Final
from urllib.parse import urlencode

import msgspec
import xxhash

from ingest.alerting.rules.templates import Piece
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.findings.phases import Phase
from ingest.insights.findings.shortfalls.shortfall import Shortfall
from ingest.insights.findings.thresholds import CLEARLY_WORSE
from ingest.profiles.calls import Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import selector_text
from ingest.querier.types import Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_sites import CallSite

_RANKS: Final = {kind: rank for rank, kind in enumerate(FindingKind)}

#: Evenly spaced values that end now. None marks a gap.
Values = tuple[float | None, ...]


class Sparkline(msgspec.Struct, frozen=True, omit_defaults=True):
    """A small line chart whose y-axis starts at 0."""

    label: str  #: the quantity and the time range
    values: Values
    unit: str = ""  #: a pprof unit, ``share``, ``seconds`` or ``cores``
    usual: Values = ()  #: a comparison line with the same number of values


class Link(msgspec.Struct, frozen=True):
    """A link to a page of this site, or to an HTTP or HTTPS URL."""

    text: str
    path: str


class Condition(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """Makes a finding the symptom of an incident. A change of a measure has :class:`Evidence` instead."""

    kind: SymptomKind
    cause: Cause = Cause()
    key: str | None = None  #: identifies the symptom within its service and kind, in place of the finding's subject
    since_ms: int = 0  #: 0 if it began with the finding
    last_ms: int = 0  #: when it was last observed; 0 if it lasts as long as the finding
    is_severe: bool = False
    is_lasting: bool = False  #: the detector has ruled out a burst, so the message does not wait
    is_minor: bool = False  #: it counts only as the cause of other symptoms
    is_partial: bool = False  #: calls are known to succeed all the same
    max_delay_ns: float = 0.0  #: how much longer a blocked event loop can make other calls
    note: tuple[Piece, ...] = ()  #: a sentence about the evidence, which follows the figures
    shortfall: Shortfall | None = None
    #: Set if only the uploads of a service are known to have stopped. It is not called down before this time.
    unconfirmed_until_ms: int = 0


class Evidence(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """How one measure of one route or task got worse. Times are Unix milliseconds."""

    handler: Handler
    measure: Measure
    before: float  #: the mean per call: nanoseconds, a count, or the fraction that fails
    after: float
    since_ms: int  #: the start of the first episode
    last_ms: int = 0  #: the end of the latest step in which the measure was high
    episode_ms: int = 0  #: the start of the latest episode
    episodes: int = 1  #: more than one if the trouble ended and returned
    is_severe: bool = False
    is_lasting: bool = False  #: the latest episode is more than a burst
    baseline_ms: tuple[int, int] = (0, 0)  #: the start and the end of the range that ``before`` describes
    severe_ms: int = 0  #: when it turned severe, if it began mildly
    phase_ms: int = 0  #: the start of the period that ``after`` describes, if the level has changed meanwhile
    peak: Phase | None = None  #: the highest phase before that
    peak_cause: Cause | None = None
    is_of_runs: bool = False  #: of a script
    cause: Cause = Cause()


class Finding(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One finding. Its strings are plain text and may contain untrusted names from profiles."""

    kind: FindingKind
    subject: str  #: distinguishes this finding from others of the same kind
    text: str
    path: str  #: URL path of the page that explains the finding
    since_ms: int = 0  #: Unix milliseconds; 0 if unknown
    advice: str = ""
    size: float = 1.0  #: severity, comparable within one kind and over time
    chart: Sparkline | None = None
    more: tuple[Link, ...] = ()
    severity: str = ""  #: an alert's ``severity`` label
    level: str = ""  #: for an alert: the name of its severity level in lower case, or ``silenced``
    details: tuple[str, ...] = ()  #: labels that identify the alerts
    service: str = ""  #: empty unless the finding is about one service
    #: The short form, for a row below the service. Without a title, the row shows ``text``.
    title: str = ""
    change: str = ""  #: the figure before and after
    cause: str = ""  #: for display only
    is_failing: bool = False  #: for a release: calls fail more often; for a service that is down: it serves none
    handlers: tuple[Handler, ...] = ()  #: those that are stuck, occupy the workers, or were served at a death
    evidence: tuple[Evidence, ...] = ()  #: one entry per route or task that the finding covers, the worst first
    condition: Condition | None = None
    is_muted: bool = False  #: its series have ``phlare_notify=never``

    @property
    def is_silenced(self) -> bool:
        """Whether the finding is about alerts that are all silenced."""
        return self.level == "silenced"

    @property
    def is_unconfirmed(self) -> bool:
        """Whether it is about a service whose uploads have stopped, which may be this server's fault."""
        return self.condition is not None and self.condition.unconfirmed_until_ms > 0

    @property
    def id(self) -> str:
        """A stable id derived from the kind and the subject."""
        return xxhash.xxh3_64_hexdigest(f"{self.kind}\0{self.subject}".encode("utf-8", "surrogatepass"))


class Dismissal(msgspec.Struct, frozen=True):
    """Records that a user has dismissed a finding."""

    finding: str  #: the finding's id
    size: float
    at_ms: int

    def hides(self, finding: Finding) -> bool:
        """Return whether the finding stays hidden: it has neither recurred nor become clearly worse."""
        is_the_same = finding.id == self.finding and finding.since_ms <= self.at_ms
        return is_the_same and finding.size < CLEARLY_WORSE * self.size


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Sort findings for display: by kind, then by severity, then newest first. Silenced alerts come last."""

    def rank(finding: Finding) -> tuple[bool, int, bool, float, int, str]:
        kind, is_silenced = _RANKS[finding.kind], finding.is_silenced
        return is_silenced, kind, not finding.is_failing, -finding.size, -finding.since_ms, finding.subject

    return sorted(findings, key=rank)


def explore(sel: Selection, from_ms: int = 0, until_ms: int = 0, function: str = "") -> str:
    """Return the URL path of the Explore page for a selection.

    If ``function`` is given, the page opens it in the function panel. The time range defaults to the selection's range.
    If ``from_ms`` is given without ``until_ms``, the range ends now.
    """
    ends = {"from": from_ms, "until": until_ms} if from_ms else {"from": sel.start_ms, "until": sel.until_ms}
    parameters = {"query": selector_text(sel.matchers), "type": _type(sel), **ends, "fn": function}
    return f"/explore?{urlencode({name: value for name, value in parameters.items() if value})}"


def per_call(sel: Selection) -> str:
    """Return the URL path of the Explore page that shows a selection's cost per call."""
    return f"{explore(sel)}&per=call"


def call_table(sel: Selection) -> str:
    """Return the URL path of the page that lists the routes and tasks of the selected service."""
    return f"/service?{urlencode({**service_parameters(sel), 'from': sel.start_ms, 'until': sel.until_ms})}"


def service_parameters(sel: Selection) -> dict[str, str]:
    """Return the parameters with which a service's page shows the selection, which must name one service."""
    named = next(matcher for matcher in sel.matchers if (matcher.name, matcher.op) == (LABEL_SERVICE_NAME, "="))
    others = tuple(matcher for matcher in sel.matchers if matcher != named)
    return {"service": named.value, **({"query": selector_text(others)} if others else {})}


def service_page(service: str, from_ms: int, **more: str) -> str:
    """Return the URL path of a service's page, for a range that ends now."""
    return f"/service?{urlencode({'service': service, **more, 'from': from_ms})}"


def endpoint(service: str, handler: Handler, site: CallSite | None, from_ms: int, **more: str) -> str:
    """Return the URL path of a route's or task's page, with the row of ``site`` open, for a range that ends now."""
    row = {"line": f"{site.file}:{site.line}", "fn": site.function} if site and site.file else {}
    parameters = {"service": service, **handler.labels, **more, **row, "from": from_ms}
    return f"/endpoint?{urlencode({name: value for name, value in parameters.items() if value})}"


def difference(left: Selection, right: Selection) -> str:
    """Return the path of the diff page for two selections with the same profile type."""
    parameters: dict[str, object] = {"type": _type(right)}
    for side, sel in (("left", left), ("right", right)):
        ends = {"from": sel.start_ms, "until": sel.until_ms}
        parameters |= {
            f"{side}_{name}": value for name, value in {"query": selector_text(sel.matchers), **ends}.items()
        }
    return f"/diff?{urlencode(parameters)}"


def _type(sel: Selection) -> str:
    return "" if sel.profile_type is None else sel.profile_type.id
