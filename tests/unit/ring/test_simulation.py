"""Fixed histories of the cluster simulation, and planted bugs that it must find. ``make simulate`` plays more."""

from collections import Counter

import numpy as np
import pytest

from ring.core.quorum import KeyTracker
from ring.core.replication import quorum_set
from ring.core.roster import NO_ROSTER
from ring.replica import Replica
from tests.support.ring.simulation.history import InvariantError, RingSimulation
from tests.support.ring.simulation.operations import simulation_of

HISTORIES, HISTORIES_PER_TEST = 1000, 100

LEAVE = Replica.leave


def leave_without_a_copy(replica: Replica) -> None:
    LEAVE(replica)
    replica._disk.save_roster(NO_ROSTER)
    replica._archive.roster = NO_ROSTER


#: The function that each bug replaces, and its replacement.
BUGS = {
    "an empty disk counts for the quorum": ("ring.core.roster.Roster.after_loss", lambda roster, *_: roster),
    "earlier replication is ignored": ("ring.core.replication.Replication.is_weaker_than", lambda *_: False),
    "two processes share a name": ("ring.lease.NameLease._swap", lambda *_: None),
    "a restored disk is taken for intact": ("ring.replica.Replica.on_commit", lambda _: None),
    "a query trusts its cached ring": ("ring.client.RingClient.catch_up", lambda _: None),
    "the roster is lost with Redis": ("ring.core.roster.Roster.merged", lambda roster, *_, **__: roster),
    "forgetting starts no repair": (
        "ring.core.roster.Roster.after_forgetting",
        lambda roster, name: roster.without(name),
    ),
    "a changed zone is ignored": ("ring.core.roster.Roster.with_position", lambda roster, *_: roster),
    "leaving erases the last copy of the roster": ("ring.replica.Replica.leave", leave_without_a_copy),
    "substitutes raise the write quorum": (
        "ring.core.hashring.quorum_set",
        lambda walked, healthy, factor, has_zones: quorum_set(walked, healthy, max(factor, len(walked)), has_zones),
    ),
    "a shard has no substitute for a leaver": ("ring.core.lifecycle._with_bypass", lambda entry, *_: entry),
    "a dead lease ends a process": ("ring.lease.LeaseHolder.is_renewal_of", lambda *_: True),
    "a lost zone starts no upload": ("ring.replica.Replica._watch_peers", lambda *_: None),
    "a query trusts an outdated Redis": ("ring.client.RingClient._reject_outdated", lambda *_: None),
    "a query trusts an outdated database": (
        "ingest.adapters.catalogue.rollback_guard.RollbackGuard.check",
        lambda _: None,
    ),
    "one ack is a quorum": ("ingest.distributor.batcher.KeyTracker", lambda size, _: KeyTracker(size, size - 1)),
    "divergent replicas are all counted": (
        "ingest.querier.plan._first_claims",
        lambda parts: [np.ones(len(part.fingerprint), np.bool_) for part in parts],
    ),
    "a page misses an upload": ("tests.support.ring.simulation.ingester.parts_version", lambda process, _: process),
    "a page lists replaced blocks after the visible ones": (
        "ingest.querier.catalogue_view.CatalogueView.superseded",
        lambda view, _: [block.part_id for block in view._catalogue.superseded(*view._scope)],
    ),
}


@pytest.fixture(autouse=True)
def without_ring_log(caplog: pytest.LogCaptureFixture) -> None:
    """Keep the report of a failure short."""
    caplog.set_level("WARNING", logger="ring")


def play(seeds: range) -> Counter[str]:
    counts = Counter[str]()
    for seed in seeds:
        simulation = simulation_of(seed)
        simulation.run()
        counts += simulation.counts
    return counts


@pytest.mark.slow
@pytest.mark.parametrize("first_seed", range(0, HISTORIES, HISTORIES_PER_TEST))
@pytest.mark.generated
def test_the_invariants_hold_and_most_queries_succeed(first_seed: int) -> None:
    counts = play(range(first_seed, first_seed + HISTORIES_PER_TEST))
    assert counts["complete queries"] > counts["failed queries"] > 0
    assert counts["queries that list no blocks"] > 0


def test_a_web_process_that_starts_on_an_outdated_redis_revives_no_repair(monkeypatch: pytest.MonkeyPatch) -> None:
    rare_history = range(5944, 5945)
    play(rare_history)
    monkeypatch.setattr("ring.core.roster.Roster.supersedes", lambda *_: False)
    with pytest.raises(InvariantError, match="a query fails"):
        play(rare_history)


def test_a_seed_determines_its_history() -> None:
    first, second = RingSimulation(7), RingSimulation(7)
    first.run()
    second.run()
    assert (first.history, first.bucket) == (second.history, second.bucket)


@pytest.mark.generated
@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*BUGS[bug])
    with pytest.raises(InvariantError, match=r"^seed \d+: ") as violation:
        play(range(HISTORIES))
    print(f"{bug}: {str(violation.value).splitlines()[0]}")
