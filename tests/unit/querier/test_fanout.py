"""Which sources serve a query, and what is reported as missing when some sources do not respond."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, combinations

import msgspec
import pytest

from ingest.profiles.labels.selector import matchers_to_json
from ingest.profiles.record.record import decode_stack_profile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.ports import BUCKET, CanDoWithout, ReadSet
from ingest.querier.types import MissingSource, UnavailableError
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import BlockRef, ReadOp, ReadReply, ReadRequest
from ingest.storage.head.head import Head
from ingest.storage.parts.part import Part
from ring.core.replication import ReplicaSet
from ring.core.states import WRITE
from ring.core.tokens import token_for
from tests.support.ring.rings import NOW_MS, random_ring, snapshot
from tests.support.storage.pushes import CPU, Group, push, samples, view_of

TENANT = "team-a"
ZONES = {"a": "zone-a", "b": "zone-b", "c": "zone-c"}


def head(part_id: str, owner: str, *numbers: int) -> Head:
    made = Head(part_id, TENANT, owner, 0)
    for number in numbers:
        made.append(push(Group(samples(main__work=(1, 1)), number=number, time_ns=number), tenant=TENANT))
    return made


Fault = Callable[[str, ReadRequest], ReadReply | str | None]


@dataclass
class Cluster:
    """In-memory sources. ``fault`` may respond instead of a source; ``after`` runs after each round of requests."""

    parts: dict[str, list[Part | Head]]
    blocks: list[BlockRef] = field(default_factory=list)
    missing: tuple[MissingSource, ...] = ()
    fault: Fault = lambda source, request: None
    after: Callable[[], None] = lambda: None
    zones: Mapping[str, str] = field(default_factory=lambda: ZONES)
    copies: int = 3
    dispensable: list[list[str]] = field(default_factory=list)
    requests: list[tuple[str, ReadOp]] = field(default_factory=list)

    def read_set(self, tenant: str) -> ReadSet:
        names = tuple(sorted({*self.parts} - {BUCKET}))
        return ReadSet(names, self.missing, self.zones, self.copies)

    def catalogue(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return list(self.blocks)

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        self.dispensable.append(sorted(source for source in requests if can_do_without([source])))
        replies: dict[str, ReadReply | str] = {}
        for source, request in requests.items():
            self.requests.append((source, request.op))
            failed = self.fault(source, request)
            replies[source] = (
                failed if failed is not None else execute_read(request, list(map(view_of, self.parts.get(source, []))))
            )
        self.after()
        return replies

    def fanout(self) -> QueryFanout:
        class Blocks:
            blocks = staticmethod(self.catalogue)
            superseded = staticmethod(lambda tenant, start_ns, end_ns: ())

        return QueryFanout(self, self, Blocks(), 1.0, max_blocks=100)

    def read(self) -> FanoutResult:
        return self.fanout().rows(ReadRequest(ReadOp.MERGE, TENANT, matchers_to_json(()), 0, 1000), 0)

    def read_without(self, failing: Collection[str]) -> FanoutResult:
        """Read while these ingesters do not respond."""
        self.fault = lambda source, request: "it failed" if source in failing else None
        self.requests.clear()
        return self.read()


def total(gathered: FanoutResult) -> int:
    profiles = [decode_stack_profile(reply.profile) for reply in gathered.replies if reply.profile]
    return int(merge_profiles(profiles).node_self.sum()) if profiles else 0


def rows(profiles: int) -> int:
    return profiles * len(CPU)


def three(*numbers: int) -> dict[str, list[Part | Head]]:
    return {owner: [head(f"head-{owner}", owner, *numbers)] for owner in "abc"}


def test_three_equal_replicas_are_read_once_from_a_single_one() -> None:
    cluster = Cluster(three(1, 2, 3))
    gathered = cluster.read()
    assert gathered.rows == total(gathered) == rows(3)
    assert [op for _, op in cluster.requests].count(ReadOp.MERGE) == 1
    assert ReadOp.IDENTITIES not in {op for _, op in cluster.requests}
    assert gathered.sources.complete


def test_replicas_with_different_holes_give_their_union() -> None:
    cluster = Cluster({"a": [head("a", "a", 1, 2)], "b": [head("b", "b", 2, 3)], "c": [head("c", "c", 1, 3)]})
    gathered = cluster.read()
    assert gathered.rows == total(gathered) == rows(3)


def test_one_ingester_of_three_zones_that_does_not_respond_is_named_and_nothing_can_be_lost() -> None:
    cluster = Cluster(three(1), fault=lambda source, request: "no answer" if source == "b" else None)
    gathered = cluster.read()
    assert total(gathered) == rows(1)
    assert gathered.sources.missing == (MissingSource("b", "no answer"),)
    assert gathered.sources.complete


def test_two_ingesters_of_three_that_do_not_respond_make_the_result_incomplete() -> None:
    cluster = Cluster(three(1), fault=lambda source, request: "no answer" if source != "a" else None)
    gathered = cluster.read()
    assert total(gathered) == rows(1)
    assert [one.name for one in gathered.sources.missing] == ["b", "c"]
    assert not gathered.sources.complete


def test_an_ingester_without_heartbeat_is_not_queried_and_is_named() -> None:
    parts = three(1)
    del parts["c"]
    cluster = Cluster(parts, missing=(MissingSource("c", "no heartbeat for 61 s"),))
    gathered = cluster.read()
    assert {source for source, _ in cluster.requests} == {"a", "b"}
    assert gathered.sources.missing == (MissingSource("c", "no heartbeat for 61 s"),)
    assert gathered.sources.complete


def test_a_source_that_fails_after_its_digest_is_replaced_by_another_replica() -> None:
    failed: list[str] = []

    def fault(source: str, request: ReadRequest) -> str | None:
        if request.op is ReadOp.MERGE and not failed:
            failed.append(source)
            return "connection lost"
        return None

    gathered = Cluster(three(1, 2), fault=fault).read()
    assert total(gathered) == rows(2)
    assert [one.name for one in gathered.sources.missing] == failed
    assert gathered.sources.complete


def test_a_head_that_became_a_block_of_the_bucket_between_two_requests_is_found_there() -> None:
    cluster = Cluster({"a": [head("block-1", "a", 1, 2)], BUCKET: [head("block-1", "a", 1, 2)]})

    def upload_and_evict() -> None:
        cluster.parts["a"] = []
        cluster.blocks = [BlockRef("block-1", TENANT, "team-a", 1)]

    cluster.after = upload_and_evict
    gathered = cluster.read()
    assert total(gathered) == rows(2)
    assert gathered.sources.missing == ()


def test_a_block_that_is_uploaded_and_still_local_counts_once() -> None:
    cluster = Cluster(
        {"a": [head("block-1", "a", 1, 2)], BUCKET: [head("block-1", "a", 1, 2)]},
        blocks=[BlockRef("block-1", TENANT, "team-a", 1)],
    )
    assert total(cluster.read()) == rows(2)


def test_blocks_of_three_replicas_in_the_bucket_count_once() -> None:
    blocks = [head(f"block-{owner}", owner, 1, 2) for owner in "abc"]
    cluster = Cluster(
        {"a": [], "b": [], "c": [], BUCKET: list(blocks)},
        blocks=[BlockRef(one.part_id, TENANT, "team-a", 1) for one in blocks],
    )
    assert total(cluster.read()) == rows(2)


def test_a_bucket_that_cannot_be_read_makes_the_result_incomplete() -> None:
    cluster = Cluster(
        three(1),
        blocks=[BlockRef("block-x", TENANT, "team-a", 1)],
        fault=lambda source, request: "no worker" if source == BUCKET else None,
    )
    gathered = cluster.read()
    assert total(gathered) == rows(1)
    assert not gathered.sources.complete
    assert MissingSource(BUCKET, "no worker") in gathered.sources.missing


def test_a_damaged_part_is_named_and_its_rows_come_from_the_other_replicas() -> None:
    def fault(source: str, request: ReadRequest) -> ReadReply | None:
        if source == "a" and request.op is ReadOp.DIGESTS:
            return ReadReply(damaged=["head-a checksum differs"])
        return None

    gathered = Cluster(three(1, 2), fault=fault).read()
    assert total(gathered) == rows(2)
    assert gathered.sources.missing == (MissingSource("a/head-a", "checksum differs"),)
    assert gathered.sources.complete


def test_any_one_zone_may_fail_for_digests_but_none_after_planning() -> None:
    cluster = Cluster(three(1))
    cluster.read()
    assert cluster.dispensable == [["a", "b", "c"], []]


def test_no_second_zone_may_fail() -> None:
    parts = three(1)
    del parts["c"]
    cluster = Cluster(parts, missing=(MissingSource("c", "no heartbeat for 61 s"),))
    cluster.read()
    assert cluster.dispensable == [[], []]


def test_constantly_changing_sources_end_in_a_clear_error() -> None:
    def fault(source: str, request: ReadRequest) -> ReadReply | None:
        return ReadReply(gone=["head-a"]) if request.op is ReadOp.MERGE else None

    with pytest.raises(UnavailableError, match="blocks changed while the query was running"):
        Cluster(three(1), fault=fault).read()


def test_a_row_that_arrives_between_plan_and_read_is_never_counted_twice() -> None:
    a, b = head("a", "a", 1, 2), head("b", "b", 2, 3)
    cluster = Cluster({"a": [a], "b": [b]})

    def late() -> None:
        for one in (a, b):
            one.append(push(Group(samples(main__work=(1, 1)), number=9, time_ns=9), tenant=TENANT))

    cluster.after = late
    assert total(cluster.read()) in (rows(3), rows(4))


def test_blocks_that_an_ingester_has_served_are_not_read_again() -> None:
    read: list[str] = []

    def respond(source: str, request: ReadRequest) -> ReadReply:
        read.extend(block.part_id for block in request.blocks)
        return ReadReply() if source == BUCKET else ReadReply(whole=["known"])

    blocks = [BlockRef(part_id, TENANT, "", 1) for part_id in ("known", "merged")]
    cluster = Cluster({"a": [], "b": []}, blocks, fault=respond)
    cluster.fanout().metadata(ReadRequest(ReadOp.SAMPLES, TENANT, matchers_to_json(()), 0, 1000))
    assert read == ["merged"]


def with_blocks_of_three(damaged: str, owners: str = "abc", at: ReadOp = ReadOp.DIGESTS) -> FanoutResult:
    """Read two profiles that ingesters have uploaded, with the ``damaged`` blocks of some of them."""
    blocks = [head(f"block-{owner}", owner, 1, 2) for owner in "abc"]

    def fault(source: str, request: ReadRequest) -> ReadReply | None:
        requested = {block.part_id for block in request.blocks}
        found = [f"block-{one} checksum differs" for one in damaged if f"block-{one}" in requested]
        if source != BUCKET or not found or request.op not in (at, ReadOp.MERGE):
            return None
        readable = [one for one in blocks if one.part_id in requested and one.part_id[-1] not in damaged]
        return msgspec.structs.replace(execute_read(request, list(map(view_of, readable))), damaged=found)

    refs = [BlockRef(one.part_id, TENANT, "team-a", 1, one.owner if one.owner in owners else "") for one in blocks]
    return Cluster({"a": [], "b": [], "c": [], BUCKET: list(blocks)}, refs, fault=fault).read()


def test_damaged_block_of_one_ingester_is_replaced_by_other_replicas() -> None:
    gathered = with_blocks_of_three("a")
    assert total(gathered) == rows(2)
    assert gathered.sources.missing == (MissingSource(f"{BUCKET}/block-a", "checksum differs"),)
    assert gathered.sources.complete


def test_block_with_damaged_samples_is_replaced_by_other_replicas() -> None:
    each = [with_blocks_of_three(owner, at=ReadOp.MERGE) for owner in "abc"]
    assert [total(one) for one in each] == [rows(2)] * 3
    assert all(one.sources.complete for one in each)
    assert [len(one.sources.missing) for one in each].count(1) == 1, "one of the three was read"


@pytest.mark.parametrize(("damaged", "owners"), [("ab", "abc"), ("a", "bc")])
def test_damaged_blocks_of_two_ingesters_or_a_merged_one_leave_the_result_incomplete(damaged: str, owners: str) -> None:
    gathered = with_blocks_of_three(damaged, owners)
    assert len(gathered.sources.missing) == len(damaged)
    assert not gathered.sources.complete


SERIES = 24
EVERYTHING = SERIES * len(CPU)


def filled(zones: str, factor: int) -> Cluster:
    """Return a cluster with one ingester per letter of ``zones``, named ``i000`` and so on.

    The ring is zone-aware if there are several zones, and it places the series. Each series is stored on a bare quorum
    of its replicas; the other replicas missed it.
    """
    aware = len(set(zones)) > 1
    ring = snapshot(random_ring(len(zones), sorted(set(zones))), factor, aware)
    heads = {one.id: Head(f"head-{one.id}", TENANT, one.id, 0) for one in ring.instances}
    for number in range(SERIES):
        service = f"service-{number}"
        found = ring.replica_sets([token_for(TENANT, service)], WRITE, NOW_MS)[0]
        assert isinstance(found, ReplicaSet)
        labels = (("__name__", "process_cpu"), ("service_name", service))
        for turn in range(found.min_success):
            holder = found.ids[(number + turn) % len(found.ids)]
            heads[holder].append(push(Group(samples(main=1), number, number, labels), tenant=TENANT))
    by_zone = {one.id: one.zone for one in ring.instances} if aware else {}
    return Cluster({name: [head] for name, head in heads.items()}, zones=by_zone, copies=factor)


def in_zones(cluster: Cluster, zones: str) -> list[str]:
    return [name for name, zone in cluster.zones.items() if zone in zones]


@pytest.mark.parametrize(
    ("zones", "factor", "failing", "complete"),
    [
        pytest.param("aaa", 1, "i000", False, id="one copy: nobody may fail"),
        pytest.param("aaa", 3, "i000", True, id="three copies: one may fail"),
        pytest.param("aaa", 3, "i000 i001", False, id="three copies: two may not"),
        pytest.param("abc", 3, "zone a", True, id="one zone of three may fail"),
        pytest.param("abc", 3, "zone ab", False, id="two zones of three may not"),
        pytest.param("abcdeabcde", 5, "zone ab", True, id="two zones of five may fail"),
        pytest.param("abcdeabcde", 5, "zone abc", False, id="three zones of five may not"),
        pytest.param("abcabc", 3, "i000", True, id="half a zone is a zone"),
        pytest.param("abcabc", 3, "i000 i001", False, id="halves of two zones are two zones"),
        pytest.param("abcabc", 3, "", True, id="nobody fails"),
    ],
)
def test_result_is_complete_while_every_quorum_survives_the_failures(
    zones: str, factor: int, failing: str, complete: bool
) -> None:
    cluster = filled(zones, factor)
    names = in_zones(cluster, failing.removeprefix("zone ")) if failing.startswith("zone") else failing.split()
    gathered = cluster.read_without(names)
    assert gathered.sources.complete is complete
    assert gathered.rows == EVERYTHING if complete else gathered.rows <= EVERYTHING
    assert [one.name for one in gathered.sources.missing] == sorted(names)


@pytest.mark.parametrize(("zones", "factor"), [("abcabc", 3), ("aaaaa", 3), ("aaa", 1), ("aabb", 2), ("aaaaa", 5)])
def test_complete_result_has_no_gaps_or_duplicates_for_any_failures(zones: str, factor: int) -> None:
    cluster = filled(zones, factor)
    names = sorted(cluster.parts)
    calls_itself_complete = 0
    for failing in chain.from_iterable(combinations(names, size) for size in range(len(names))):
        gathered = cluster.read_without(failing)
        if gathered.sources.complete:
            assert gathered.rows == EVERYTHING, failing
            calls_itself_complete += 1
        assert gathered.rows <= EVERYTHING, failing
    assert calls_itself_complete >= 1


def test_the_other_half_of_a_broken_zone_still_helps() -> None:
    cluster = filled("abcabc", 3)
    gathered = cluster.read_without(["i000"])
    assert gathered.rows == EVERYTHING
    assert {source for source, op in cluster.requests if op is ReadOp.DIGESTS} == set(cluster.parts)


def test_rows_are_requested_from_no_more_ingesters_than_needed() -> None:
    cluster = filled("abc", 3)
    for (held,) in cluster.parts.values():  # now everybody holds everything
        for number in range(SERIES):
            labels = (("__name__", "process_cpu"), ("service_name", f"service-{number}"))
            held.append(push(Group(samples(main=1), number, number, labels), tenant=TENANT))
    assert cluster.read().rows == EVERYTHING
    assert [op for _, op in cluster.requests].count(ReadOp.MERGE) == 1
    gathered = cluster.read_without(["i000"])
    assert gathered.rows == EVERYTHING
    assert [source for source, op in cluster.requests if op is ReadOp.MERGE] == ["i001"]
