"""A profile counts once although it is in compacted blocks, ingester blocks and heads."""

import random
from collections.abc import Callable

import pytest

from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.querier.fanout import QueryFanout
from ingest.querier.ports import BUCKET
from ingest.querier.shared_reads import sharing_reads
from ingest.querier.types import MissingSource
from ingest.query_executor.messages import ReadOp, ReadRequest
from ingest.storage.parts.deletions import Deletion
from tests.support.querying.compacting_cluster import OWNERS, TENANT, CompactingCluster, profile

HOUR = 1000  #: any unit will do
DAY = 24 * HOUR


def half_a_day_compacted() -> CompactingCluster:
    """Return a cluster with a profile every half hour, of which the first twelve hours are compacted.

    The ingesters still have their blocks of the last two of these hours.
    """
    cluster = CompactingCluster()
    for number in range(48):
        if number in (20, 24):
            for owner in OWNERS:
                cluster.upload(owner)
                if number == 20:
                    cluster.evict(owner)
        for owner in OWNERS:
            cluster.store(owner, profile(number, number * HOUR // 2, service=number % 2))
    cluster.compact(cluster.kept, HOUR)
    return cluster


def test_day_split_between_compacted_blocks_and_ingesters_is_read_without_requesting_ids() -> None:
    cluster = half_a_day_compacted()
    counted, gathered = cluster.read(0, DAY)
    assert counted == {f"p{number}": 1 for number in range(48)}
    assert gathered.sources.complete
    assert ReadOp.IDENTITIES not in {op for _, op in cluster.requests}
    merged = [source for source, op in cluster.requests if op is ReadOp.MERGE]
    assert len(merged) == 2, "the bucket, and one of three ingesters that agree"
    assert BUCKET in merged


def test_out_of_order_profile_in_compacted_hours_is_deduplicated_by_id() -> None:
    cluster = half_a_day_compacted()
    for owner in OWNERS:
        cluster.store(owner, profile(100, 6 * HOUR + 7, service=0))
    counted, _ = cluster.read(0, DAY)
    assert counted == {f"p{number}": 1 for number in (*range(48), 100)}
    assert ReadOp.IDENTITIES in {op for _, op in cluster.requests}


@pytest.mark.parametrize("unavailable", [(), (BUCKET,), ("a",)])
def test_deleted_profiles_are_excluded_from_every_replica(unavailable: tuple[str, ...]) -> None:
    cluster = half_a_day_compacted()
    late = profile(100, 6 * HOUR + 7, service=0)
    cluster.store("b", late)
    counted, _ = cluster.read(10 * HOUR, DAY)
    matchers = matchers_to_json([Matcher("service_name", "=", "service-0")])
    cluster.deletions, cluster.unavailable = [Deletion(matchers, 5 * HOUR, 20 * HOUR)], unavailable
    found, _ = cluster.read(10 * HOUR, DAY)
    assert found == {f"p{number}": 1 for number in range(20, 48) if number % 2 or number >= 40}
    assert len(found) == len(counted) - 10
    if not unavailable:
        assert "p100" not in cluster.read(0, DAY)[0]


def test_without_the_bucket_ingesters_serve_the_replicas_that_compaction_replaced() -> None:
    cluster = half_a_day_compacted()
    cluster.unavailable = (BUCKET,)
    counted, gathered = cluster.read(0, DAY)
    assert counted == {f"p{number}": 1 for number in range(20, 48)}
    assert not gathered.sources.complete
    assert MissingSource(BUCKET, "no answer") in gathered.sources.missing


class Chance:
    """Applies seeded random operations to a cluster and records the acknowledged profiles."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.cluster = CompactingCluster()
        self.stored: list[int] = []
        self.times_ns: dict[int, int] = {}

    def push(self) -> None:
        """Store a new profile or an old one again, mostly in order of time, on all ingesters or on two."""
        chance = self.random
        again = bool(self.stored) and chance.random() < 0.15
        number = chance.choice(self.stored) if again else len(self.stored)
        late = random.Random(number)  # the same profile has the same time whenever it comes
        time_ns = number * HOUR // 7 - (late.randrange(5 * HOUR) if late.random() < 0.1 else 0)
        for owner in chance.sample(OWNERS, chance.choice((2, 3, 3))):
            self.cluster.store(owner, profile(number, max(time_ns, 0), service=number % 3))
        self.times_ns[number] = max(time_ns, 0)
        if not again:
            self.stored.append(number)

    def move(self) -> None:
        """Upload, evict or compact."""
        chance, cluster = self.random, self.cluster
        owner = chance.choice(OWNERS)
        steps: list[Callable[[], None]] = [lambda: cluster.upload(owner), lambda: cluster.evict(owner), self._compact]
        chance.choice(steps)()

    def _compact(self) -> None:
        waiting = sorted(self.cluster.kept)
        if waiting:
            some = self.random.sample(waiting, self.random.randint(1, len(waiting)))
            self.cluster.compact(some, self.random.choice((HOUR, 4 * HOUR)))


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(60))
def test_profiles_count_once_under_any_uploads_evictions_and_compactions(seed: int) -> None:
    chance = Chance(seed)
    for _ in range(60):
        chance.random.choice((chance.push, chance.push, chance.push, chance.move))()
    moves = iter([chance.move] * 2)  # while the query runs
    chance.cluster.between = lambda: next(moves, lambda: None)()
    chance.cluster.unavailable = chance.random.choice(((), (), ("a",), ("b",)))
    counted, gathered = chance.cluster.read(0, DAY, rotation=seed)
    assert counted == {f"p{number}": 1 for number in chance.stored}
    assert gathered.sources.complete


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(30))
def test_the_queries_of_one_response_have_all_profiles_of_their_ranges_while_blocks_move(seed: int) -> None:
    chance = Chance(seed)
    for _ in range(60):
        chance.random.choice((chance.push, chance.push, chance.push, chance.move))()
    chance.cluster.between = lambda: chance.move() if chance.random.random() < 0.3 else None
    with sharing_reads():
        for rotation in range(8):
            start_ns, end_ns = sorted(chance.random.sample(range(7 * HOUR), 2))
            counted, gathered = chance.cluster.read(start_ns, end_ns, rotation)
            assert counted == {f"p{number}": 1 for number, at in chance.times_ns.items() if start_ns <= at < end_ns}
            assert gathered.sources.complete


@pytest.mark.parametrize("unavailable", [(), (BUCKET,)])
def test_label_listings_use_replaced_blocks_only_if_the_bucket_fails(unavailable: tuple[str, ...]) -> None:
    cluster = CompactingCluster(unavailable=unavailable)
    for owner in OWNERS:
        cluster.store(owner, profile(1, 10))
        cluster.upload(owner)
    cluster.compact(set(cluster.kept), 100)
    request = ReadRequest(ReadOp.LABEL_VALUES, TENANT, "[]", 0, 100, labels=["service_name"])
    replies = QueryFanout(cluster, cluster, cluster, 1.0, max_blocks=10).metadata(request).replies
    assert {value for reply in replies for value in reply.strings} == {"service-0"}
    assert {part for reply in replies for part in reply.whole} == (cluster.replaced if unavailable else cluster.kept)
