"""The facts about an installation at one moment, and the conditions that keep its ingesters from their work."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from ingest.administration.identity import Incident
from ring.core.desc import MAIN_REDIS, Instance
from ring.core.hashring import Snapshot
from ring.core.states import InstanceState


class Service(StrEnum):
    """Parts of the database besides ingesters."""

    REDIS = "redis"
    DATABASE = "database"
    BUCKET = "bucket"
    WORKER = "worker"  #: reads blocks of the bucket and does the periodic work
    BEAT = "beat"  #: says when there is periodic work


@dataclass(frozen=True, slots=True)
class IngesterReport:
    """Last report of an ingester, and whether its queue is too long."""

    is_starting: bool = False
    refusal: str = ""  #: why it stores no pushes, in a sentence
    refuses_since_ms: int | None = None
    is_behind: bool = False  #: so many pushes wait that distributors do not wait for its answers
    queue_problem: str = ""  #: why it cannot read its queue on a Redis of its own, in a sentence
    upload_problem: str = ""  #: why its last upload failed; empty if it succeeded


SAID_NOTHING = IngesterReport()


class RedisFaultKind(StrEnum):
    """Reasons why pushes do not go through one of several Redis."""

    AWAY = "away"
    FULL = "full"
    UNKNOWN = "unknown"  #: the process that judges was not told of it, and sends through the main one


@dataclass(frozen=True, slots=True)
class RedisFault:
    """The fault of one of several Redis."""

    trouble: RedisFaultKind
    since_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Shards:
    """The tenant whose pushes the verdict is about."""

    tenant: str = ""
    size: int = 0  #: how many ingesters take its pushes; 0 is all
    has_others: bool = False  #: there are tenants with smaller shards than this


@dataclass(frozen=True, slots=True)
class DamagedBlock:
    """A block in the bucket that cannot be read."""

    name: str  #: its ULID, or its folder if the catalogue has no row for it
    folder: str
    reason: str
    is_only_copy: bool = True  #: false if other ingesters have uploaded replicas of its profiles

    @property
    def ulid(self) -> str:
        """The id of the block."""
        return self.folder.rpartition("/")[2]


@dataclass(frozen=True, slots=True)
class StorageFacts:
    """The state of the stored data, as opposed to the availability of the services that store it."""

    incident: Incident | None = None
    is_recovering: bool = False  #: the catalogue is older than the bucket
    damaged: tuple[DamagedBlock, ...] = ()

    @property
    def fails_queries(self) -> bool:
        """Whether queries that need the bucket may fail."""
        lacks_bucket = self.incident is not None and self.incident.is_about_bucket
        return lacks_bucket or self.is_recovering or any(block.is_only_copy for block in self.damaged)


@dataclass(frozen=True, slots=True)
class HealthFacts:
    """All facts for a verdict. Times are Unix milliseconds."""

    ring: Snapshot
    now_ms: int  #: by the clock of the ring, which stands still while Redis is away
    silence_ms: int  #: age of the last heartbeat from which on an instance counts as silent
    words: Mapping[str, IngesterReport] = field(default_factory=dict)  #: by the ids of ingesters
    away: Mapping[Service, int | None] = field(default_factory=dict)  #: services that do not answer, and since when
    is_redis_full: bool = False  #: so that pushes are refused until there is room
    shards: Shards = Shards()
    unprepared: tuple[str, ...] = ()  #: what the process that judges lacks to take anything, one sentence each
    is_young: bool = False  #: that process has just started and has not seen all well, so others may be starting too
    redis_faults: Mapping[str, RedisFault] = field(default_factory=dict)  #: by the names that the ring has
    storage: StorageFacts = StorageFacts()

    def is_reached(self, one: Instance) -> bool:
        """Return whether the Redis by which pushes are sent to an ingester takes them."""
        name = one.queue_redis
        if name in self.redis_faults and self.redis_faults[name].trouble is RedisFaultKind.UNKNOWN:
            name = MAIN_REDIS
        return name not in self.redis_faults and not (name == MAIN_REDIS and Service.REDIS in self.away)


class Condition(StrEnum):
    """Reasons why a member of the ring does not store pushes. Some of them also stop its answers."""

    STARTING = "starting"
    SILENT = "silent"
    JOINING = "joining"
    LEAVING = "leaving"
    READ_ONLY = "read-only"
    REFUSING = "refusing"
    UNREACHED = "unreached"  #: the Redis with its queue takes nothing
    CUT_OFF = "cut-off"  #: that Redis takes pushes, and the ingester cannot read them
    BEHIND = "behind"


#: Who answers no queries, although the ring may still count on it.
MUTE = frozenset({Condition.STARTING, Condition.SILENT})
#: Who stores nothing of what distributors send it. The others are not sent anything.
NOT_STORING = MUTE | {Condition.REFUSING, Condition.UNREACHED, Condition.CUT_OFF, Condition.BEHIND}

_JOINING = (InstanceState.PENDING, InstanceState.JOINING)


def conditions(facts: HealthFacts) -> dict[str, Condition]:
    """Return the fault of each member that has one, by its id."""
    found = {one.id: _condition(one, facts) for one in facts.ring.instances}
    return {name: condition for name, condition in found.items() if condition is not None}


def _condition(one: Instance, facts: HealthFacts) -> Condition | None:
    word = facts.words.get(one.id, SAID_NOTHING)
    if not one.is_fresh(facts.now_ms, facts.silence_ms):
        # It says so while it replays its log; heartbeats begin after that.
        return Condition.STARTING if word.is_starting else Condition.SILENT
    if one.state in _JOINING:
        return Condition.JOINING
    if one.state is InstanceState.LEAVING:
        return Condition.LEAVING
    if one.read_only:
        return Condition.READ_ONLY
    if word.refusal:
        return Condition.REFUSING
    if not facts.is_reached(one):
        return Condition.UNREACHED
    if word.queue_problem:
        return Condition.CUT_OFF
    return Condition.BEHIND if word.is_behind else None
