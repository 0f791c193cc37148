"""What a check is given, and what it returns."""

from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from ingest.alerting.rules.alerts import NEVER_NOTIFY
from ingest.insights.calls.kinds import CallKinds
from ingest.insights.calls.step_table import StepTable
from ingest.insights.findings.call_series import HourlySeriesCache
from ingest.insights.findings.findings import Finding, Sparkline
from ingest.insights.findings.minute_cache import MinuteCache, MinuteQuery
from ingest.insights.findings.releases import Draw
from ingest.insights.findings.service_batch import ServiceBatch
from ingest.insights.findings.suppression import SuppressedChange
from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.releases.comparer import Comparer
from ingest.insights.releases.detection import Releases
from ingest.insights.releases.verdicts import ReleaseVerdicts
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import Matcher
from ingest.querier.history import History
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from phlareweb.common.profiles.process_state import RESIDENT
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_SECOND

#: The profiles of one upload go to different ingesters, so the newest upload may be incomplete.
_SETTLED_MS: Final = 3 * MS_PER_SECOND


def environment_matcher(is_muted: bool) -> Matcher:
    """Return a matcher for the series with ``phlare_notify=never`` if ``is_muted``, and otherwise for all others."""
    return Matcher(NEVER_NOTIFY[0], "=" if is_muted else "!=", NEVER_NOTIFY[1])


class ServiceInventory(msgspec.Struct, omit_defaults=True):
    """What a service has sent in the last hours."""

    type_ids: set[str] = set()
    releases: set[str] = set()
    muted: set[bool] = set()  #: has both values if staging and production share the service's name

    def has(self, *types: ProfileType) -> bool:
        """Return whether it has sent any of the types."""
        return any(kind.id in self.type_ids for kind in types)

    @property
    def cpu(self) -> list[ProfileType]:
        """The types of CPU time."""
        return [kind for kind in self._types if kind.is_cpu_time]

    @property
    def memory(self) -> list[ProfileType]:
        """The types of memory in use. Resident memory is last, because it cannot name a function."""
        gauges = (kind for kind in self._types if kind.is_gauge and kind.sample_unit == "bytes")
        return sorted(gauges, key=lambda kind: kind.sample_type == RESIDENT.sample_type)

    @property
    def _types(self) -> list[ProfileType]:
        return [kind for kind in map(parse_profile_type, sorted(self.type_ids)) if isinstance(kind, ProfileType)]


@dataclass(frozen=True, slots=True)
class CheckSources:
    """Where the checks of one tenant read. Reads may raise QueryRejectedError and UnavailableError."""

    tenant: str
    release_label: str
    querier: Querier
    comparer: Comparer
    history: History
    releases: Releases
    kinds: CallKinds
    hours: HourlySeriesCache = field(default_factory=HourlySeriesCache)
    minutes: MinuteCache = field(default_factory=lambda: MinuteCache(lambda: 0.0))
    durations: DurationHistory = field(default_factory=DurationHistory)
    verdicts: ReleaseVerdicts | None = None
    draw: Draw = lambda _expr, _label: None
    alert_charts: Callable[[], dict[str, Sparkline]] = dict
    last_pushes_ms: Callable[[], Mapping[str, int]] = dict  #: by service
    links: Callable[[], Mapping[str, str]] = dict  #: the service behind each known destination
    #: Whether this server cannot store all pushes, or has lately rejected valid ones of the tenant.
    loses_uploads: Callable[[], bool] = lambda: False
    #: Whether a service's pushes still arrive, possibly with old or invalid profiles.
    may_be_delayed: Callable[[str], bool] = lambda _service: False
    #: Identifies the deletions that may affect the last hours.
    deletions: Callable[[], Hashable] = tuple

    def read_minutes(self, sel: Selection, query: MinuteQuery) -> dict[str, StepTable]:
        """See :meth:`MinuteCache.read`."""
        return self.minutes.read(self.querier, sel, query, self.deletions())


@dataclass(frozen=True, slots=True)
class CheckScope:
    """The subject and the time of one run of a check."""

    sources: CheckSources
    now_ms: int
    service: str = ""  #: empty for a check of the whole tenant
    sent: ServiceInventory = field(default_factory=ServiceInventory)
    #: Keeps staging and production apart, so that neither hides the trouble of the other. Every query needs it.
    environment: tuple[Matcher, ...] = ()
    prerequisite: Any = None  #: the service's state in the check that this one follows
    #: When the check resumed after its last interruption, during which this server may have received nothing.
    resumed_ms: int = 0
    succeeded_ms: int = 0  #: the time of the last run that had a result
    #: Reads ahead for the services that this run checks later, with the same ``environment``.
    batch: ServiceBatch = field(default_factory=ServiceBatch)

    @property
    def tenant(self) -> str:
        """The tenant's id."""
        return self.sources.tenant

    @property
    def reader(self) -> ProcessStateReader:
        """A reader that rejects partial results."""
        return ProcessStateReader(self.sources.querier)

    @property
    def matchers(self) -> tuple[Matcher, ...]:
        """Select the subject."""
        return (Matcher(LABEL_SERVICE_NAME, "=", self.service), *self.environment) if self.service else self.environment

    def latest(self, length_ms: int) -> Selection:
        """Select the subject's latest complete uploads."""
        end_ms = self.now_ms - _SETTLED_MS
        return Selection((self.tenant,), self.matchers, None, end_ms - length_ms, end_ms)


class CheckResult[S](msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of a run, which the next run gets. A check goes on for as long as it has findings or a state."""

    findings: tuple[Finding, ...] = ()
    state: S | None = None
    is_urgent: bool = False  #: run again at the next tick
    suppressed: tuple[SuppressedChange, ...] = ()  #: a check returns the current ones, and gets the earlier ones too
    lacks_uploads: bool = False  #: uploads may have been lost, so the next run counts as resumed after an interruption
    is_awaited: bool = False  #: users wait for a later run's result, so those runs get no pause and come first

    @property
    def by_subject(self) -> dict[str, Finding]:
        """The findings by their subjects."""
        return {finding.subject: finding for finding in self.findings}

    def followed_by(self, findings: Iterable[Finding | None]) -> CheckResult[S]:
        """Return a result in which known findings keep their start. Of several with one id, the largest counts."""
        since_ms = {finding.id: finding.since_ms for finding in self.findings}
        distinct = {finding.id: finding for finding in sorted(filter(None, findings), key=lambda new: new.size)}
        return CheckResult(
            tuple(
                msgspec.structs.replace(finding, since_ms=min(finding.since_ms, since_ms.get(key, finding.since_ms)))
                for key, finding in distinct.items()
            )
        )
