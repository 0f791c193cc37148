"""The status of a ring for pages and commands: its instances, their ownership, and notices."""

from collections.abc import Collection
from dataclasses import asdict, dataclass
from typing import Any

from ring.core.availability import Coverage, read_extent, write_shares
from ring.core.desc import MAIN_REDIS, Instance
from ring.core.findings import Severity, placement_findings
from ring.core.hashring import Snapshot
from ring.core.roster import NO_ROSTER, Roster
from ring.core.states import READ, REPORTING, UNHEALTHY, WRITE, InstanceState
from ring.core.tenant_shards import write_shard
from ring.core.tokens import RING_SIZE

#: Shown as the state of an :class:`AbsentMember`.
ABSENT = "ABSENT"


@dataclass(frozen=True, slots=True)
class AbsentMember:
    """An ingester that may have data to upload, but has no ring entry, for example because Redis was emptied."""

    id: str
    zone: str


@dataclass(frozen=True, slots=True)
class InstanceStatus:
    """One row of the ring page."""

    id: str
    addr: str
    zone: str
    state: str  #: as stored
    healthy: bool  #: its heartbeat is fresh
    shown_state: str  #: ``UNHEALTHY`` instead of the stored state when the heartbeat is old
    writable: bool  #: accepts writes now
    readable: bool  #: serves reads now
    heartbeat_age_seconds: float  #: 0 if the heartbeat is newer than the snapshot's time
    registered_at: float | None  #: seconds since the epoch; None = unknown
    tokens: int
    ownership: float  #: 0..1, its share of its zone's token space
    read_only: bool
    read_only_updated_at: float | None  #: seconds since the epoch; None = never
    versions: tuple[tuple[str, int], ...]
    queue_redis: str = MAIN_REDIS  #: name of the Redis that holds the instance's push queue


@dataclass(frozen=True, slots=True)
class RingStatus:
    """The current status of a ring."""

    name: str
    replication_factor: int
    zone_awareness_enabled: bool
    heartbeat_timeout_seconds: float
    now: float  #: seconds since the epoch, by the clock of the store
    instances: tuple[InstanceStatus, ...]  #: in the order of their ids
    zones: tuple[str, ...]
    tokens: int
    by_state: dict[str, int]  #: instances per shown state, including zero counts
    writable_share: float  #: 0..1, the part of the keys that can be written now
    readable: bool  #: whether a read finds everything that was acknowledged
    notices: tuple[str, ...]  #: informational messages, such as instances that are joining
    revision: int = -1
    stale_seconds: float = 0.0  #: how long the store could not be read
    absent: tuple[AbsentMember, ...] = ()

    @property
    def member_count(self) -> int:
        return len(self.instances) + len(self.absent)

    @property
    def healthy_count(self) -> int:
        """The number of instances with a recent heartbeat, regardless of their state."""
        return sum(instance.healthy for instance in self.instances)

    @property
    def ownership_spread(self) -> float:
        """The largest relative difference between an instance's share of the ring and the mean share in its zone."""
        worst = 0.0
        for zone in self.zones:
            shares = [instance.ownership for instance in self.instances if instance.zone == zone and instance.tokens]
            if shares:
                mean = sum(shares) / len(shares)
                worst = max(worst, *(abs(share - mean) / mean for share in shares))
        return worst

    def as_json(self) -> dict[str, Any]:
        return {
            **asdict(self),
            "healthy_count": self.healthy_count,
            "ownership_spread": self.ownership_spread,
        }


def ring_status(
    snapshot: Snapshot,
    now_ms: int,
    name: str = "",
    revision: int = -1,
    stale_seconds: float = 0.0,
    silence_ms: int | None = None,
    rejecting: Collection[str] = (),
    roster: Roster = NO_ROSTER,
) -> RingStatus:
    """Return the status of ``snapshot`` at ``now_ms``.

    ``silence_ms`` is the heartbeat age at which an instance is shown as unhealthy; the default is the heartbeat
    timeout. ``rejecting`` contains the ids of instances that report that they reject writes.
    """
    owned = snapshot.topology.owned.tolist()
    timeout_ms = snapshot.rules.heartbeat_timeout_ms
    silence_ms = timeout_ms if silence_ms is None else silence_ms
    rows = tuple(
        _row(instance, share, now_ms, timeout_ms, silence_ms)
        for instance, share in zip(snapshot.instances, owned, strict=True)
    )
    by_state = dict.fromkeys([*(state.value for state in InstanceState), UNHEALTHY], 0)
    for row in rows:
        by_state[row.shown_state] += 1
    unhealthy = {row.id for row in rows if not row.healthy}
    findings = placement_findings(snapshot.rules, [row.zone for row in rows]) if rows else []
    absent = sorted(roster.absent(snapshot.ring).items())
    return RingStatus(
        name=name,
        replication_factor=snapshot.rules.replication_factor,
        zone_awareness_enabled=snapshot.rules.zone_awareness_enabled,
        heartbeat_timeout_seconds=timeout_ms / 1000,
        now=now_ms / 1000,
        instances=rows,
        zones=snapshot.topology.zones,
        tokens=len(snapshot.topology.tokens),
        by_state=by_state,
        writable_share=write_shares(write_shard(snapshot, "", 0), now_ms, unhealthy.union(rejecting)).writable,
        readable=read_extent(snapshot, now_ms, unhealthy, roster) is Coverage.ALL,
        notices=(*_notices(rows), *(finding.sentence for finding in findings if finding.weight is Severity.NOTICE)),
        revision=revision,
        stale_seconds=stale_seconds,
        absent=tuple(AbsentMember(*member) for member in absent if member[0] not in snapshot.ring.instances),
    )


def _row(instance: Instance, owned: int, now_ms: int, timeout_ms: int, silence_ms: int) -> InstanceStatus:
    healthy = instance.is_healthy(REPORTING, now_ms, silence_ms)
    return InstanceStatus(
        id=instance.id,
        addr=instance.addr,
        queue_redis=instance.queue_redis,
        zone=instance.zone,
        state=instance.state.value,
        healthy=healthy,
        shown_state=instance.state.value if healthy else UNHEALTHY,
        writable=instance.is_healthy(WRITE, now_ms, timeout_ms),
        readable=instance.is_healthy(READ, now_ms, timeout_ms),
        heartbeat_age_seconds=max(0, now_ms - instance.heartbeat_ms) / 1000,
        registered_at=instance.registered_ms / 1000 if instance.registered_ms else None,
        tokens=len(instance.tokens),
        ownership=owned / RING_SIZE,
        read_only=instance.read_only,
        read_only_updated_at=instance.read_only_changed_ms / 1000 if instance.read_only_changed_ms else None,
        versions=instance.versions,
    )


def _notices(rows: tuple[InstanceStatus, ...]) -> list[str]:
    texts = {
        InstanceState.PENDING: "is waiting to join",
        InstanceState.JOINING: "is joining",
        InstanceState.LEAVING: "is leaving: it accepts no new writes and uploads its remaining data",
    }
    notices = [f"{row.id} {texts[InstanceState(row.state)]}." for row in rows if row.healthy and row.state != "ACTIVE"]
    if len(rows) == 1 and rows[0].healthy:
        notices.append(
            f"{rows[0].id} is the only instance. Whenever it is unavailable, pushes are rejected and queries "
            "miss the data that it has not uploaded."
        )
    notices += [
        f"{row.id} is read-only: it accepts no pushes but still serves queries." for row in rows if row.read_only
    ]
    return notices
