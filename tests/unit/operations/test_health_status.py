"""The health status for each fault: what still works, since when, the cause and the remedy."""

import json
from collections.abc import Sequence
from dataclasses import replace

import numpy as np
import pytest

from ingest.operations.facts import (
    DamagedBlock,
    HealthFacts,
    IngesterReport,
    RedisFault,
    RedisFaultKind,
    Service,
    Shards,
    StorageFacts,
)
from ingest.operations.health_status import HealthState, judge, judge_without, stop_risks
from ingest.operations.query_load import QueueLoad
from ingest.profiles.tenant import DEFAULT_TENANT, SERVER_QUEUE, UNAUTHENTICATED_QUEUE
from ring.core.availability import Coverage
from ring.core.hashring import Snapshot
from ring.core.replication import RingRejection
from ring.core.roster import Roster, RosterMember
from ring.core.states import WRITE, InstanceState
from ring.core.tenant_shards import write_shard
from tests.support.ring.rings import NOW_MS, instance, random_ring, snapshot, spaced

ALL, SOME, NONE = Coverage.ALL, Coverage.SOME, Coverage.NONE
SILENCE_MS = 15_000
DISK = IngesterReport(
    rejection="/srv has 400 MiB free, less than the 512 MiB that must stay free.", rejecting_since_ms=NOW_MS - 5_000
)


def facts(ring: Snapshot | None = None, **more: object) -> HealthFacts:
    """Return the facts of a ring; by default three ingesters in three zones."""
    return HealthFacts(three() if ring is None else ring, NOW_MS, SILENCE_MS, **more)  # type: ignore[arg-type]


def three(states: str = "AAA", read_only: Sequence[int] = ()) -> Snapshot:
    """Return a ring with one ingester in each of three zones. State S means no heartbeat for a long time."""
    members = spaced(states, "abc")
    return snapshot(
        [
            replace(one, read_only=True, read_only_updated_ms=NOW_MS - 60_000 + 10_000 * number)
            if number in read_only
            else one
            for number, one in enumerate(members)
        ],
        zones=True,
    )


def on(*redises: str, zones: bool = True, copies: int = 3) -> Snapshot:
    """Return a ring of ingesters in zones a, b, c in turn, with their queues on the given Redis servers."""
    members = spaced("A" * len(redises), ("abc" * len(redises))[: len(redises)])
    placed = [replace(one, queue_redis=name) for one, name in zip(members, redises, strict=True)]
    return snapshot(placed, copies, zones=zones)


DEAD, FULL, UNKNOWN = (
    RedisFault(RedisFaultKind.AWAY, NOW_MS - 7_000),
    RedisFault(RedisFaultKind.FULL),
    RedisFault(RedisFaultKind.UNKNOWN),
)
CUT_OFF = IngesterReport(queue_problem="The ingester's queue on Redis x cannot be read: wrong password")

#: The facts, the expected capabilities, and the text that the status must contain.
FAULTS = {
    "all is well": (facts(), HealthState.OK, ALL, ALL, []),
    "two are read-only": (
        facts(three(read_only=(0, 1))), HealthState.DOWN, NONE, ALL,
        ["i0, i1 are read-only.", '"phlareweb ring read-only i0 --off"'],
    ),
    "one stopped, one read-only": (
        facts(three("SAA", read_only=(1,))), HealthState.DOWN, NONE, ALL,
        ["i0 has sent no heartbeat for over 15 s. Start i0 again", "i1 is read-only."],
    ),
    "one is read-only": (facts(three(read_only=(1,))), HealthState.DEGRADED, ALL, ALL, ["i1 is read-only"]),
    "no disk has room": (
        facts(reports=dict.fromkeys(("i0", "i1", "i2"), DISK)), HealthState.DOWN, NONE, ALL,
        ["i0, i1, i2 store no pushes. /srv has 400 MiB free, less", "PHLARE_MIN_FREE_DISK_BYTES"],
    ),
    "one disk has no room": (facts(reports={"i1": DISK}), HealthState.DEGRADED, ALL, ALL, ["i1 stores no pushes."]),
    "one zone is gone": (facts(three("SAA")), HealthState.DEGRADED, ALL, ALL, ["i0 has sent no heartbeat"]),
    "two zones are gone": (facts(three("SSA")), HealthState.DOWN, NONE, SOME, ["i0, i1 have sent no heartbeat"]),
    "all are gone": (facts(three("SSS")), HealthState.DOWN, NONE, NONE, ["i0, i1, i2 have sent no heartbeat"]),
    "no bucket": (facts(away={Service.BUCKET: 5}), HealthState.DEGRADED, ALL, SOME, ["The bucket cannot", "/status"]),
    "no database": (
        facts(away={Service.DATABASE: 5}), HealthState.DOWN, ALL, NONE, ["The database does not", "PHLARE_DATABASE_URL"]
    ),
    "no Redis": (facts(away={Service.REDIS: 5}), HealthState.DOWN, NONE, NONE, ["Redis does not", "PHLARE_REDIS_URL"]),
    "a full Redis": (facts(is_redis_full=True), HealthState.DOWN, NONE, ALL, ["nearly full", "phlareweb queues"]),
    "a Redis for each zone": (facts(on("x", "y", "z")), HealthState.OK, ALL, ALL, []),
    "two Redis for each zone": (facts(on("u", "v", "w", "x", "y", "z")), HealthState.OK, ALL, ALL, []),
    "two zones on the main Redis": (facts(on("x", "main", "main")), HealthState.OK, ALL, ALL, []),
    "two zones on another Redis": (
        facts(on("x", "x", "y")), HealthState.DEGRADED, ALL, ALL,
        ["Pushes fail if Redis x is lost, because it hosts the queues of a, b. Give each zone"],
    ),
    "two ingesters without zones on one Redis": (
        facts(on("x", "y", "z", "x", zones=False)), HealthState.DEGRADED, ALL, ALL,
        ["x is lost, because it hosts the queues of i0, i3"]
    ),
    "one copy survives no loss anyway": (facts(on("x", "x", "y", copies=1)), HealthState.OK, ALL, ALL, []),
    "the Redis of one zone is away": (
        facts(on("x", "y", "z"), redis_faults={"x": DEAD}, reports={"i0": CUT_OFF}), HealthState.DEGRADED, ALL, ALL,
        ["Redis x does not respond, so no pushes reach i0. Start that Redis", "PHLARE_QUEUE_REDIS_URLS"],
    ),
    "the Redis of two zones is away": (
        facts(on("x", "x", "y"), redis_faults={"x": DEAD}), HealthState.DOWN, NONE, ALL, ["no pushes reach i0, i1."]
    ),
    "a Redis is away, and an ingester on another": (
        facts(on("x", "y", "z"), redis_faults={"x": DEAD}, reports={"i1": DISK}), HealthState.DOWN, NONE, ALL,
        ["no pushes reach i0.", "i1 stores no pushes"],
    ),
    "one Redis of several is full": (
        facts(on("main", "y", "z"), redis_faults={"main": FULL}), HealthState.DEGRADED, ALL, ALL,
        ["Redis main is nearly full, so no pushes reach i0."],
    ),
    "the main Redis is away, the queues are not": (
        facts(on("x", "y", "main"), away={Service.REDIS: 5}), HealthState.DOWN, ALL, NONE, ["Redis does not respond"]
    ),
    "this process knows the main Redis only": (
        facts(on("x", "y", "z"), redis_faults=dict.fromkeys("xyz", UNKNOWN)), HealthState.DEGRADED, ALL, ALL,
        ["Redis x is not configured in this process, so pushes for i0 are sent", "with x listed in"],
    ),
    "and that is away": (
        facts(on("x", "y", "z"), redis_faults=dict.fromkeys("xyz", UNKNOWN), away={Service.REDIS: 5}),
        HealthState.DOWN, NONE, NONE, ["Redis does not respond"],
    ),
    "an ingester cannot read its Redis": (
        facts(on("x", "y", "z"), reports={"i0": CUT_OFF}), HealthState.DEGRADED, ALL, ALL,
        ["i0 gets no pushes. i0: The ingester's queue on Redis x cannot be read: wrong password"],
    ),
    "no worker": (facts(away={Service.WORKER: 5}), HealthState.DEGRADED, ALL, SOME, ["No worker"]),
    "no beat": (facts(away={Service.BEAT: 5}), HealthState.DEGRADED, ALL, ALL, ["Periodic tasks", "beat"]),
    "two are too slow": (
        facts(reports=dict.fromkeys(("i0", "i2"), IngesterReport(is_behind=True))), HealthState.DOWN, NONE, ALL,
        ["i0, i2 cannot keep up"]
    ),
    "nobody joined": (
        facts(snapshot([])), HealthState.DOWN, NONE, NONE, ["No ingester has joined", "docs/how-to/deployment.md"],
    ),
    "one of three joined": (
        facts(snapshot(spaced("A"))), HealthState.DOWN, NONE, ALL, ["has 1 instance: 2 replicas are needed"]
    ),
    "one is enough": (facts(snapshot(spaced("A"), 1)), HealthState.OK, ALL, ALL, []),
    "nobody joined yet": (facts(snapshot([]), is_young=True), HealthState.STARTING, NONE, NONE, ["No ingester"]),
    "all start after a crash": (facts(three("SSS"), is_young=True), HealthState.STARTING, NONE, NONE, ["no heartbeat"]),
    "two replay their logs": (
        facts(three("SSA"), reports=dict.fromkeys(("i0", "i1"), IngesterReport(is_starting=True))),
        HealthState.STARTING, NONE, SOME,
        ["i0, i1 are starting and replay"],
    ),
    "two are joining": (facts(three("JPA")), HealthState.STARTING, NONE, ALL, ["i0, i1 are joining"]),
    "read-only is no start": (
        facts(three(read_only=(0, 1)), is_young=True), HealthState.DOWN, NONE, ALL, ["read-only"],
    ),
    "kernels are loaded": (
        facts(unprepared=("Loading.",), is_young=True), HealthState.STARTING, NONE, NONE, ["Loading."],
    ),
}  # fmt: skip


@pytest.mark.parametrize(("given", "state", "pushes", "queries", "words"), FAULTS.values(), ids=FAULTS)
def test_each_fault_is_reported_with_a_remedy(
    given: HealthFacts, state: HealthState, pushes: Coverage, queries: Coverage, words: list[str]
) -> None:
    found = judge(given)
    assert (found.state, found.pushes, found.queries) == (state, pushes, queries), found
    assert bool(found.causes) == bool(words)
    for part in words:
        assert part in " ".join(found.lines[1:])
    assert all(cause.advice for cause in found.causes)
    assert json.loads(json.dumps(found.as_json()))["lines"] == list(found.lines)


def test_redis_outage_is_a_single_cause_dated_from_its_start() -> None:
    found = judge(facts(on("x", "y", "z"), redis_faults={"x": DEAD}, reports={"i0": CUT_OFF}))
    assert ([cause.kind for cause in found.causes], found.since_ms) == (["redis-away"], DEAD.since_ms)


def takers(ring: Snapshot, tenant: str, size: int, rejecting: frozenset[str]) -> list[bool]:
    """Return for some series of a tenant whether a push would find a quorum, as a distributor would see it."""
    keys = np.random.default_rng(len(tenant)).integers(0, 2**32, 200).astype(np.uint32)
    sets = write_shard(ring, tenant, size).replica_sets(keys, WRITE, NOW_MS)
    return [
        not isinstance(found, RingRejection) and len(set(found.ids) - rejecting) >= found.min_success for found in sets
    ]


@pytest.mark.generated
@pytest.mark.parametrize("zones", ["abc", ""])
@pytest.mark.parametrize("seed", range(12))
def test_status_never_promises_more_write_availability_than_a_push_gets(seed: int, zones: str) -> None:
    rng = np.random.default_rng(seed)
    members = random_ring(9, zones or ("",), tokens=16, seed=seed, states="AAAAAAAALJS")
    members = [replace(one, read_only=bool(rng.random() < 0.15)) for one in members]
    ring = snapshot(members, zones=bool(zones))
    rejecting = frozenset(one.id for one in members if rng.random() < 0.15)
    found = judge(facts(ring, reports=dict.fromkeys(rejecting, DISK), shards=Shards(has_others=True)))
    tenants = [takers(ring, f"team-{number}", 3, rejecting) for number in range(40)]
    pushes = [outcome for of_tenant in (*tenants, takers(ring, "whole", 0, rejecting)) for outcome in of_tenant]
    assert found.pushes is not ALL or all(pushes)
    assert found.pushes is not NONE or not any(pushes)


def test_rejected_share_of_pushes_is_reported() -> None:
    ring = snapshot(random_ring(9, "abc", tokens=64, states="A"), zones=True)
    found = judge(facts(ring, reports={"i000": DISK, "i001": DISK}))
    rejected = 1 - np.mean(takers(ring, "any", 0, frozenset({"i000", "i001"})))
    assert found.pushes is SOME
    assert float(found.summary.split()[2]) == pytest.approx(100 * rejected, abs=8)


@pytest.mark.parametrize(
    ("given", "since_ms"),
    [
        pytest.param(facts(), None, id="all is well"),
        pytest.param(
            facts(three(read_only=(0, 1, 2))), NOW_MS - 50_000, id="since the second of three became read-only"
        ),
        pytest.param(
            facts(three(read_only=(0,)), reports={"i1": DISK}), NOW_MS - 5_000, id="since a disk was full as well"
        ),
        pytest.param(facts(away={Service.DATABASE: 5, Service.BUCKET: 3}), 5, id="the worse of two services"),
        pytest.param(facts(snapshot(spaced("A"))), None, id="nobody knows"),
        pytest.param(facts(three("SAA")), NOW_MS - 120_000 + SILENCE_MS + 1, id="since its silence was noticed"),
    ],
)
def test_fault_start_time_is_known_without_earlier_observations(given: HealthFacts, since_ms: int | None) -> None:
    assert judge(given).since_ms == since_ms


def test_rejection_of_an_action_is_known_in_advance() -> None:
    now = facts(three(read_only=(0,)))
    assert judge(now).pushes is ALL
    for then in (judge_without(now, read_only=("i1",)), judge_without(now, stopped=("i1",))):
        assert (then.state, then.pushes, then.queries) == (HealthState.DOWN, NONE, ALL)
    assert judge_without(facts(), read_only=("i1",)).pushes is ALL


def test_ingester_changes_count_as_changes_but_sizes_and_ages_do_not() -> None:
    def key(name: str, free: str) -> object:
        return judge(facts(reports={name: IngesterReport(rejection=f"{free} free.")})).news

    assert key("i1", "400 MiB") == key("i1", "399 MiB")
    assert key("i1", "400 MiB") != key("i2", "400 MiB")


def test_large_ring_is_summarised_briefly() -> None:
    members = [instance(f"i{number:02d}", (number * 1000,), "S", "abc"[number % 3]) for number in range(30)]
    unresponsive = judge(facts(snapshot(members, zones=True)))
    assert "i00, i01, i02, i03, i04 and 25 more have sent no heartbeat" in unresponsive.lines[1]
    full = judge(
        facts(
            snapshot([replace(one, heartbeat_ms=NOW_MS) for one in members], zones=True),
            reports={one.id: DISK for one in members},
        )
    )
    assert "i00, i01, i02, i03, i04 and 25 more store no pushes." in full.lines[1]
    assert full.lines[1].count("400 MiB free") == 5


@pytest.mark.parametrize(
    ("storage", "kind", "named"),
    [
        (StorageFacts(quarantined=("01JBLOCK",)), "quarantined-blocks", "01JBLOCK"),
        (StorageFacts(quarantined=("01JBLOCK",), quarantined_tenants=("b",)), "quarantined-blocks", "the tenant b."),
        (StorageFacts(overdue=("team-a: The period is too short.",)), "retention", "team-a: The period"),
    ],
)
def test_data_that_does_not_expire_degrades_health(storage: StorageFacts, kind: str, named: str) -> None:
    status = judge(facts(storage=storage, is_young=True))
    [cause] = status.causes
    assert (status.state, status.pushes, status.queries, cause.kind) == (HealthState.DEGRADED, ALL, ALL, kind)
    assert named in cause.text


@pytest.mark.parametrize(("hides_tenants", "affected"), [(False, "the tenant acme"), (True, "1 tenant")])
def test_with_access_control_no_tenant_is_named(hides_tenants: bool, affected: str) -> None:
    storage = StorageFacts(
        damaged=(DamagedBlock("A", "acme/A", "bad"),), quarantined=("B",), quarantined_tenants=("acme",)
    )
    reports = {three().instances[0].id: IngesterReport(upload_problem="denied", failing_tenants=("acme",))}

    verdict = judge(facts(storage=storage, reports=reports, hides_tenants=hides_tenants))

    assert [cause.text.endswith(f"This affects {affected}.") for cause in verdict.causes] == [True] * 3
    assert ("acme" in json.dumps(verdict.as_json())) is not hides_tenants


@pytest.mark.parametrize(
    ("queue", "state", "queries"),
    [
        (QueueLoad("analytics", 8, 30, 9.0), HealthState.OK, ALL),
        (QueueLoad("analytics", 8, 30, 11.0), HealthState.DEGRADED, ALL),
        (QueueLoad("analytics", 8, 256, 1.0, has_rejections=True), HealthState.DEGRADED, SOME),
    ],
)
def test_queries_that_wait_long_or_are_rejected_are_an_overload(
    queue: QueueLoad, state: HealthState, queries: Coverage
) -> None:
    status = judge(facts(query_queues=(queue, QueueLoad("shop", 1))))
    assert (status.state, status.pushes, status.queries) == (state, ALL, queries)
    assert all(cause.text.endswith("the tenant analytics.") for cause in status.causes)
    assert "analytics" not in " ".join(judge(facts(query_queues=(queue,), hides_tenants=True)).lines)


@pytest.mark.parametrize("name", [DEFAULT_TENANT, SERVER_QUEUE, UNAUTHENTICATED_QUEUE])
def test_an_overload_names_no_tenant_that_the_operator_did_not_create(name: str) -> None:
    [cause] = judge(facts(query_queues=(QueueLoad(name, 8, 30, 11.0),))).causes
    assert cause.text == "Queries arrive faster than they finish: 30 are queued."


def test_queries_that_wait_for_a_missing_worker_are_not_blamed() -> None:
    status = judge(facts(query_queues=(QueueLoad("analytics", 8, 30, 60.0),), away={Service.WORKER: None}))
    assert [cause.kind for cause in status.causes] == ["worker"]


def test_forgetting_is_forecast_with_the_repairs_that_it_causes() -> None:
    ring = three("ASS")
    written = frozenset({ring.rules.replication})
    roster = Roster("r", 1, {one.id: RosterMember("x", zone=one.zone, replications=written) for one in ring.instances})
    assert judge_without(facts(ring, roster=roster), forgotten=["i1"]).queries is SOME
    assert roster.loss_by_forgetting("i1", ring.rules.replication) == ""
    warning = roster.after_forgetting("i1").loss_by_forgetting("i2", ring.rules.replication)
    assert "i2 may have the last copy of acknowledged data, because i1 was forgotten" in warning


def test_the_risk_of_a_stop_names_pushes_and_queries_if_both_would_fail() -> None:
    assert stop_risks(facts(three("AAS")))["i0"].startswith("Pushes and queries would fail")


def test_a_shutdown_that_completes_a_fault_is_its_start() -> None:
    read_only, other, active = three(read_only=(0,)).instances
    leaving = replace(other, state=InstanceState.LEAVING, read_only_updated_ms=NOW_MS - 5_000)
    assert judge(facts(snapshot([read_only, leaving, active], zones=True))).since_ms == NOW_MS - 5_000


def test_a_fault_has_no_start_if_a_member_may_have_left_since() -> None:
    read_only, _, active = three(read_only=(0,)).instances
    status = judge(facts(snapshot([read_only, active], zones=True)))
    assert (status.pushes, status.since_ms) == (NONE, None)
