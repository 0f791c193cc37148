"""A snapshot of the facts that determine an installation's health, and the ingester conditions derived from them."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from ingest.operations.duty_status import DutyStatus
from ingest.operations.identity import Mismatch
from ingest.operations.outcomes import RecentOutcomes
from ingest.operations.query_load import QueueLoad
from ingest.storage.files.fs import unescape_component
from ring.core.desc import MAIN_REDIS, Instance
from ring.core.hashring import Snapshot
from ring.core.roster import NO_ROSTER, Roster
from ring.core.states import InstanceState


class Service(StrEnum):
    """The components other than ingesters."""

    REDIS = "redis"
    DATABASE = "database"
    BUCKET = "bucket"
    WORKER = "worker"  #: reads blocks from the bucket and runs periodic tasks
    BEAT = "beat"  #: schedules periodic tasks


@dataclass(frozen=True, slots=True)
class IngesterReport:
    """An ingester's latest status, and whether its queue is backlogged."""

    is_starting: bool = False
    rejection: str = ""  #: why it rejects pushes; empty if it accepts them
    rejecting_since_ms: int | None = None
    is_behind: bool = False  #: its queue is so long that distributors do not wait for its acks
    queue_problem: str = ""  #: why it cannot read its queue on its own Redis
    upload_problem: str = ""  #: why its last upload failed; empty if it succeeded
    failing_tenants: tuple[str, ...] = ()  #: whose uploads fail
    is_stalled: bool = False  #: writes are waiting, and it finishes none


EMPTY_REPORT = IngesterReport()


class RedisFaultKind(StrEnum):
    """The reasons why a Redis that holds push queues can fail to deliver pushes."""

    AWAY = "away"
    FULL = "full"
    UNKNOWN = "unknown"  #: not configured in this process, which uses the main Redis instead


@dataclass(frozen=True, slots=True)
class RedisFault:
    """A fault of one Redis that holds push queues."""

    trouble: RedisFaultKind
    since_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Shards:
    """The tenant shard that the health check uses to test whether writes are possible."""

    tenant: str = ""
    size: int = 0  #: number of ingesters in the shard; 0 means all
    has_others: bool = False  #: whether some tenants have smaller shards


@dataclass(frozen=True, slots=True)
class DamagedBlock:
    """A block in the bucket that cannot be read."""

    name: str  #: its ULID, or its folder if the catalogue has no row for it
    folder: str
    reason: str
    is_only_copy: bool = True  #: false if other ingesters have uploaded replicas of its profiles

    @property
    def tenant(self) -> str:
        folder = self.folder.partition("/")[0]
        return unescape_component(folder) or folder

    @property
    def ulid(self) -> str:
        """The id of the block."""
        return self.folder.rpartition("/")[2]


@dataclass(frozen=True, slots=True)
class StorageFacts:
    """Problems with the stored data, such as damaged blocks. Outages of the bucket or the database are tracked
    elsewhere.
    """

    mismatch: Mismatch | None = None
    is_recovering: bool = False  #: the catalogue is older than the bucket
    damaged: tuple[DamagedBlock, ...] = ()
    quarantined: tuple[str, ...] = ()  #: ULIDs of the other blocks that compaction has failed on
    overdue: tuple[str, ...] = ()  #: the reasons why data that should have expired is still stored
    quarantined_tenants: tuple[str, ...] = ()

    @property
    def fails_queries(self) -> bool:
        """Whether queries that need the bucket may fail."""
        lacks_bucket = self.mismatch is not None and self.mismatch.is_about_bucket
        return lacks_bucket or any(block.is_only_copy for block in self.damaged)


@dataclass(frozen=True, slots=True)
class HealthFacts:
    """The input for computing the health status. Times are Unix milliseconds."""

    ring: Snapshot
    now_ms: int  #: by the ring's clock, which stops while Redis is unavailable
    silence_ms: int  #: heartbeat age at which an instance counts as unhealthy
    reports: Mapping[str, IngesterReport] = field(default_factory=dict)  #: by ingester id
    away: Mapping[Service, int | None] = field(default_factory=dict)  #: unavailable services, and since when
    is_redis_full: bool = False  #: if so, pushes are rejected
    shards: Shards = Shards()
    unprepared: tuple[str, ...] = ()  #: why this process cannot serve requests yet
    #: this process started recently and has never seen a healthy state, so other processes may still be starting
    is_young: bool = False
    redis_faults: Mapping[str, RedisFault] = field(default_factory=dict)  #: by Redis name, as in the ring
    storage: StorageFacts = StorageFacts()
    roster: Roster = NO_ROSTER
    hides_tenants: bool = False  #: health needs no login, so only an open server names tenants in it
    outcomes: RecentOutcomes = field(default_factory=RecentOutcomes)
    duties: tuple[DutyStatus, ...] = ()
    query_queues: tuple[QueueLoad, ...] = ()  #: of all web processes, the longest first

    def is_reached(self, member: Instance) -> bool:
        """Return whether pushes can reach an ingester, that is, whether the Redis server with its queue is working."""
        name = member.queue_redis
        if name in self.redis_faults and self.redis_faults[name].trouble is RedisFaultKind.UNKNOWN:
            name = MAIN_REDIS
        return name not in self.redis_faults and not (name == MAIN_REDIS and Service.REDIS in self.away)


class Condition(StrEnum):
    """Reasons why a ring member does not store pushes.

    Some of these conditions also prevent the member from serving queries.
    """

    STARTING = "starting"
    SILENT = "silent"
    JOINING = "joining"
    LEAVING = "leaving"
    READ_ONLY = "read-only"
    REJECTING = "refusing"
    UNREACHED = "unreached"  #: the Redis with its queue is down or full
    CUT_OFF = "cut-off"  #: the Redis with its queue works, but the ingester cannot read from it
    BEHIND = "behind"
    STALLED = "stalled"
    SLOW = "slow"  #: its latest acks were too late; the next may be in time


#: Conditions in which an ingester serves no queries, even if the ring still lists it as readable.
MUTE = frozenset({Condition.STARTING, Condition.SILENT})
#: Conditions that an overload can cause.
CONGESTED = frozenset({Condition.BEHIND, Condition.STALLED})
#: Conditions in which an ingester is sent pushes but does not store them.
NOT_STORING = MUTE | CONGESTED | {Condition.REJECTING, Condition.UNREACHED, Condition.CUT_OFF}
#: Conditions in which an ingester is sent pushes, but another must not be stopped in reliance on it.
UNRELIABLE = NOT_STORING | {Condition.SLOW}

_JOINING = (InstanceState.PENDING, InstanceState.JOINING)


def conditions(facts: HealthFacts) -> dict[str, Condition]:
    """Return the condition of each ring member that has a problem, by id."""
    found = {member.id: _condition(member, facts) for member in facts.ring.instances}
    return {name: condition for name, condition in found.items() if condition is not None}


def _condition(member: Instance, facts: HealthFacts) -> Condition | None:
    report = facts.reports.get(member.id, EMPTY_REPORT)
    if not member.is_fresh(facts.now_ms, facts.silence_ms):
        # An ingester reports that it is starting while it replays its WAL. Heartbeats begin only afterwards.
        return Condition.STARTING if report.is_starting else Condition.SILENT
    if member.state in _JOINING:
        return Condition.JOINING
    if member.state is InstanceState.LEAVING:
        return Condition.LEAVING
    if member.read_only:
        return Condition.READ_ONLY
    if report.rejection:
        return Condition.REJECTING
    if not facts.is_reached(member):
        return Condition.UNREACHED
    if report.queue_problem:
        return Condition.CUT_OFF
    if report.is_stalled:
        return Condition.STALLED
    if report.is_behind:
        return Condition.BEHIND
    return Condition.SLOW if member.id in facts.outcomes.late_ingesters else None
