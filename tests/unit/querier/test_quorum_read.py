"""Which sources a quorum read queries and when, in simulated time, and the resulting response."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

import pytest

from ingest.profiles.labels.selector import matchers_to_json
from ingest.profiles.record.record import decode_stack_profile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.ports import BUCKET, CanDoWithout, MinimizedReads, ReadSet
from ingest.querier.quorum_read import QuorumGroup, QuorumReadTracker
from ingest.querier.types import MissingSource
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import BlockRef, ReadOp, ReadReply, ReadRequest
from ingest.storage.head.head import Head
from ingest.storage.parts.part import Part
from tests.support.storage.pushes import CPU, push, samples, view_of
from tests.support.storage.pushes import Group as Pushed

TENANT = "team-a"
NEVER = 1e9
HEDGE = 1.0


def groups(layout: str) -> list[QuorumGroup]:
    """Parse zones such as ``a2 b2 c2!``: name, instance count, and ``!`` if some instances are unavailable."""
    made = []
    for word in layout.split():
        name, count = word[0], int(word[1])
        made.append(QuorumGroup(name, tuple(f"{name}{number}" for number in range(count)), not word.endswith("!")))
    return made


@dataclass
class Run:
    """Drives a plan. ``delays`` are by source or zone, and ``failing`` sources return an error after their delay."""

    tracker: QuorumReadTracker
    delays: Mapping[str, float] = field(default_factory=dict)
    failing: Collection[str] = ()
    deadline: float = 30.0
    queried_at: dict[str, float] = field(default_factory=dict)
    ended_at: float = 0.0

    def go(self) -> Run:
        now, pending = 0.0, dict[str, float]()
        step = self.tracker.on_start(now)
        while True:
            for source in step.ask:
                assert source not in self.queried_at, "no source is queried twice"
                self.queried_at[source] = now
                pending[source] = now + self.delays.get(source, self.delays.get(source[0], 0.01))
            if step.done:
                break
            wake = min(self.deadline, NEVER if step.wake_at_seconds is None else step.wake_at_seconds)
            source = min(pending, key=pending.__getitem__, default="")
            if source and pending[source] <= wake:
                now = pending.pop(source)
                step = self.tracker.on_reply(source, source not in self.failing and source[0] not in self.failing, now)
            elif wake >= self.deadline:
                now = self.deadline
                break
            else:
                now = wake
                step = self.tracker.on_timer(now)
        self.ended_at = now
        return self


@pytest.mark.parametrize(
    ("layout", "needed", "delays", "failing", "queried", "complete"),
    [
        pytest.param("a1 b1 c1", 3, {}, "", "a0@0 b0@0 c0@0", True, id="all are needed"),
        pytest.param("a1 b1 c1", 3, {}, "b", "a0@0 b0@0 c0@0", False, id="all are needed and one fails"),
        pytest.param("a1 b1 c1", 2, {}, "", "a0@0 b0@0", True, id="the third zone is never asked"),
        pytest.param("a1 b1 c1", 2, {}, "a", "a0@0 b0@0 c0@0", True, id="one fails: the third at once"),
        pytest.param("a1 b1 c1", 2, {}, "ab", "a0@0 b0@0 c0@0", False, id="two of three fail"),
        pytest.param("a2 b2 c2 d2 e2", 3, {}, "ab", "a0 a1 b0 b1 c0 c1 d0 d1 e0 e1", True, id="five zones"),
        pytest.param("a1 b1 c1 d1", 2, {}, "", "a0@0 b0@0", True, id="two of four"),
        pytest.param("a1 b1 c1 d1", 2, {}, "a", "a0@0 b0@0 c0@0", True, id="two of four, one fails"),
        pytest.param("a1 b1 c1 d1", 2, dict.fromkeys("abcd", 9), "", "a0@0 b0@0 c0@1 d0@2", True, id="all are slow"),
        pytest.param("a1 b1 c1", 2, {"a": NEVER}, "", "a0@0 b0@0 c0@1", True, id="one dead: the third after the delay"),
        pytest.param("a1 b1 c1", 2, {"a": NEVER, "b": NEVER}, "", "a0@0 b0@0 c0@1", False, id="two dead"),
        pytest.param("a2 b2 c2", 2, {"a1": NEVER}, "", "a0@0 a1@0 b0@0 b1@0 c0@1 c1@1", True, id="half a zone"),
        pytest.param("a1! b1 c1", 2, {}, "", "b0@0 c0@0", True, id="a zone that lacks one is not asked"),
        pytest.param("a1! b1 c1", 2, {}, "b", "b0@0 c0@0 a0@0", False, id="but helps an answer that is incomplete"),
        pytest.param("a1! b1! c1", 2, {}, "", "c0@0 a0@0 b0@0", False, id="too few whole zones: everybody"),
        pytest.param("a1", 1, {}, "", "a0@0", True, id="alone"),
        pytest.param("", 1, {}, "", "", False, id="nobody"),
    ],
)
def test_queried_sources_and_their_timing(
    layout: str, needed: int, delays: dict[str, float], failing: str, queried: str, complete: bool
) -> None:
    run = Run(QuorumReadTracker(groups(layout), needed, HEDGE), delays, failing).go()
    expected = {word[:2]: float(word[3:] or 0) for word in queried.split()}
    assert run.queried_at == pytest.approx(expected, abs=0.02)
    assert run.tracker.is_complete is complete


def test_complete_result_waits_for_no_further_source() -> None:
    run = Run(QuorumReadTracker(groups("a1 b1 c1"), 2, HEDGE), {"a": 5.0}).go()
    assert run.ended_at == pytest.approx(1.01)


def test_incomplete_read_ends_when_all_sources_have_responded() -> None:
    run = Run(QuorumReadTracker(groups("a1 b1 c1"), 2, HEDGE), failing="ab").go()
    assert run.ended_at < HEDGE


def test_negative_delay_and_zero_quorum_are_rejected() -> None:
    assert QuorumReadTracker([QuorumGroup("a", ("a",))], 1, hedge_seconds=0).on_start(0).ask == ("a",)
    with pytest.raises(ValueError, match="must not be negative"):
        QuorumReadTracker(groups("a1"), 1, -0.1)
    with pytest.raises(ValueError, match="at least one source"):
        QuorumReadTracker(groups("a1"), 0, 1.0)


@pytest.mark.parametrize(
    ("instances", "missing", "zones", "factor", "needed"),
    [
        pytest.param("abcde", "", "", 1, 5, id="one copy, no zones"),
        pytest.param("abcde", "", "", 3, 4, id="three copies, no zones"),
        pytest.param("abcd", "e", "", 3, 4, id="one of five is stale"),
        pytest.param("a", "", "", 3, 1, id="never nobody"),
        pytest.param("a", "", "x", 1, 1, id="one copy, one zone"),
        pytest.param("ab", "", "xy", 2, 1, id="two copies, two zones"),
        pytest.param("abc", "", "xyz", 3, 2, id="three zones"),
        pytest.param("abcd", "", "xxyy", 3, 1, id="fewer zones than copies"),
        pytest.param("ab", "", "xx", 3, 1, id="a single zone is needed"),
        pytest.param("abcde", "", "vwxyz", 5, 3, id="five zones"),
        pytest.param("abcd", "", "wxyz", 3, 3, id="more zones than copies"),
    ],
)
def test_required_number_of_zones_or_ingesters(
    instances: str, missing: str, zones: str, factor: int, needed: int
) -> None:
    by_zone = dict(zip(instances, zones, strict=True)) if zones else {}
    gone = tuple(MissingSource(name, "stale") for name in missing)
    assert ReadSet(tuple(instances), gone, by_zone, factor).needed == needed


def test_local_zone_is_queried_first_and_the_others_rotate() -> None:
    members = ReadSet(tuple("abcd"), (), {"a": "w", "b": "x", "c": "y", "d": "z"}, 3)
    orders = [[group.name for group in members.groups((), "y", turn)] for turn in range(4)]
    assert orders == [["y", "w", "x", "z"], ["y", "x", "z", "w"], ["y", "z", "w", "x"], ["y", "z", "w", "x"]]
    assert [members.groups((), "", turn)[0].name for turn in range(4)] == ["w", "x", "y", "z"]


def test_a_zone_with_a_stale_or_lost_member_is_not_whole() -> None:
    zones = {"a": "x", "b": "x", "c": "y", "d": "z"}
    members = ReadSet(("a", "c", "d"), (MissingSource("b", "stale"),), zones, 3)
    assert members.groups(["d"], "", 0) == [
        QuorumGroup("x", ("a",), False),
        QuorumGroup("y", ("c",)),
        QuorumGroup("z", (), False),
    ]


@dataclass
class Cluster:
    """Real heads behind a plan. Each instance is named after its zone. Unresponsive instances never reply."""

    parts: dict[str, list[Part | Head]]
    blocks_in_bucket: list[BlockRef] = field(default_factory=list)
    unresponsive: Collection[str] = ""
    damaged: str = ""
    missing: tuple[MissingSource, ...] = ()
    requests: list[tuple[str, ReadOp]] = field(default_factory=list)

    def read_set(self, tenant: str) -> ReadSet:
        gone = {one.name for one in self.missing}
        return ReadSet(tuple(name for name in "abc" if name not in gone), self.missing, {n: n for n in "abc"}, 3)

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return self.blocks_in_bucket

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return ()

    def reply(self, source: str, request: ReadRequest) -> ReadReply:
        self.requests.append((source, request.op))
        if source in self.damaged and request.op is ReadOp.DIGESTS:
            return ReadReply(damaged=[f"head-{source} checksum differs"])
        return execute_read(request, list(map(view_of, self.parts.get(source, []))))

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        return {
            source: "no response" if source in self.unresponsive else self.reply(source, request)
            for source, request in requests.items()
        }

    def query_quorum(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, tracker: QuorumReadTracker
    ) -> Mapping[str, ReadReply | str]:
        run = Run(tracker, dict.fromkeys(self.unresponsive, NEVER), self.damaged).go()
        return {
            source: "no response within 30.0 s" if source in self.unresponsive else self.reply(source, requests[source])
            for source in run.queried_at
        }

    def fanout(self) -> QueryFanout:
        return QueryFanout(self, self, self, 30.0, max_blocks=100, minimized=MinimizedReads(self, HEDGE))

    def read(self) -> FanoutResult:
        return self.fanout().rows(ReadRequest(ReadOp.MERGE, TENANT, matchers_to_json(()), 0, 1000), 0)

    def digested(self) -> set[str]:
        return {source for source, op in self.requests if op is ReadOp.DIGESTS} - {BUCKET}


def head(part_id: str, owner: str, *numbers: int) -> Head:
    made = Head(part_id, TENANT, owner, 0)
    for number in numbers:
        made.append(push(Pushed(samples(main__work=(1, 1)), number=number, time_ns=number), tenant=TENANT))
    return made


def three(*numbers: int) -> dict[str, list[Part | Head]]:
    return {owner: [head(f"head-{owner}", owner, *numbers)] for owner in "abc"}


def profiles(gathered: FanoutResult) -> int:
    merged = [decode_stack_profile(reply.profile) for reply in gathered.replies if reply.profile]
    return int(merge_profiles(merged).node_self.sum()) // len(CPU) if merged else 0


def test_two_zones_of_three_respond_and_the_third_is_neither_queried_nor_missing() -> None:
    cluster = Cluster(three(1, 2, 3))
    gathered = cluster.read()
    assert profiles(gathered) == 3
    assert cluster.digested() == {"a", "b"}
    assert gathered.sources.asked == ("a", "b")
    assert gathered.sources.missing == ()
    assert gathered.sources.complete


@pytest.mark.parametrize("holders", ["ab", "ac", "bc"])
def test_result_has_everything_that_two_of_three_zones_acknowledged(holders: str) -> None:
    parts = {name: [head(f"head-{name}", name, 1, *([2] if name in holders else []))] for name in "abc"}
    for unresponsive in ("", "a", "b", "c"):
        gathered = Cluster(dict(parts), unresponsive=unresponsive).read()
        assert profiles(gathered) == 2
        assert gathered.sources.complete


def test_unresponsive_zone_is_replaced_by_the_third_and_reported() -> None:
    cluster = Cluster(three(1), unresponsive="a")
    gathered = cluster.read()
    assert cluster.digested() == {"b", "c"}
    assert [one.name for one in gathered.sources.missing] == ["a"]
    assert gathered.sources.complete


def test_two_unresponsive_zones_make_the_result_incomplete() -> None:
    gathered = Cluster(three(1), unresponsive="ab").read()
    assert profiles(gathered) == 1
    assert not gathered.sources.complete


def test_a_zone_with_damage_does_not_count_so_the_third_is_queried() -> None:
    cluster = Cluster(three(1, 2), damaged="a")
    gathered = cluster.read()
    assert cluster.digested() == {"a", "b", "c"}
    assert profiles(gathered) == 2
    assert gathered.sources.complete


def test_a_stale_zone_leaves_the_two_others_needed() -> None:
    cluster = Cluster(three(1), missing=(MissingSource("a", "no heartbeat for 61 s"),))
    assert cluster.read().sources.complete
    assert cluster.digested() == {"b", "c"}


def test_an_uploaded_block_of_a_zone_that_is_not_queried_is_read_from_the_bucket_and_counts_once() -> None:
    parts = {"a": [head("head-a", "a", 1)], "b": [head("block-b", "b", 1, 2)], "c": [head("block-c", "c", 2)]}
    cluster = Cluster(
        {**parts, BUCKET: [head("block-b", "b", 1, 2), head("block-c", "c", 2)]},
        blocks_in_bucket=[BlockRef("block-b", TENANT, TENANT, 1), BlockRef("block-c", TENANT, TENANT, 1)],
    )
    assert profiles(cluster.read()) == 2
    assert cluster.digested() == {"a", "b"}


def test_block_evicted_before_its_zone_was_queried_is_read_from_the_bucket() -> None:
    cluster = Cluster({"a": [], "b": [], "c": [], BUCKET: [head("block-b", "b", 1, 2), head("block-c", "c", 1, 2)]})
    cluster.blocks_in_bucket = [BlockRef(one, TENANT, TENANT, 1) for one in ("block-b", "block-c")]
    gathered = cluster.read()
    assert profiles(gathered) == 2
    assert gathered.sources.complete


def test_bucket_outage_falls_back_to_uploaded_blocks_on_ingesters() -> None:
    parts = {"a": [head("head-a", "a", 1)], "b": [head("head-b", "b", 1)], "c": [head("block-c", "c", 1, 2)]}
    cluster = Cluster(parts, [BlockRef("block-c", TENANT, TENANT, 1)], unresponsive=[BUCKET])
    gathered = cluster.read()
    assert profiles(gathered) == 2
    assert gathered.sources.complete
    assert [one.name for one in gathered.sources.missing] == [BUCKET]

    labels = ReadRequest(ReadOp.LABEL_NAMES, TENANT, matchers_to_json(()), 0, 1000)
    assert cluster.fanout().metadata(labels).sources.complete

    cluster.blocks_in_bucket.append(BlockRef("block-of-last-week", TENANT, TENANT, 1))
    assert not cluster.read().sources.complete


def test_result_is_complete_when_ingesters_cover_a_bucket_failure() -> None:
    class Failing(Cluster):
        def ask(
            self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
        ) -> Mapping[str, ReadReply | str]:
            replies = dict(super().ask(requests, timeout_seconds, can_do_without))
            if BUCKET in requests and requests[BUCKET].op is ReadOp.MERGE:
                replies[BUCKET] = "no response"
            return replies

    block = head("block-c", "c", 1, 2)
    parts: dict[str, list[Part | Head]] = {"a": [head("head-a", "a", 1)], "b": [head("head-b", "b", 1)], "c": [block]}
    gathered = Failing({**parts, BUCKET: [block]}, [BlockRef("block-c", TENANT, TENANT, 1)]).read()
    assert profiles(gathered) == 2
    assert gathered.sources.complete
