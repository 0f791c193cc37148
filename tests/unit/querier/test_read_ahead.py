"""A query takes one round trip if replicas agree, and read-ahead never changes its result."""

import itertools
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import msgspec
import pytest

from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.profiles.record.record import decode_stack_profile
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.ports import CanDoWithout, MinimizedReads, ReadSet
from ingest.querier.quorum_read import QuorumReadTracker
from ingest.query_executor import executor as read
from ingest.query_executor.executor import execute_read_ahead
from ingest.query_executor.messages import BlockRef, ReadOp, ReadReply, ReadRequest, i64_column
from tests.support.querying.memory_sources import TENANT, MemorySources
from tests.support.storage.pushes import Group, samples

ZONES = {"a": "zone-1", "b": "zone-2", "c": "zone-3"}
REQUEST = ReadRequest(ReadOp.MERGE, TENANT, matchers_to_json(()), 0, 1000, step_ns=100, origin_ns=1000)
PROFILES = [Group(samples(main=1 + number), number, 10 * number) for number in range(4)]


@dataclass
class Copies(MemorySources):
    """Three zones, of which two are queried, starting with ``a``. The sources need not support read-ahead."""

    knows_ahead: bool = True
    uploaded: list[str] = field(default_factory=list)  #: the owners whose heads the catalogue lists as blocks

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return [BlockRef(self.heads[owner].part_id, tenant, "", 0, owner) for owner in self.uploaded]

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        self.calls += 1
        return {source: execute_read_ahead(one, [self.heads[source].snapshot()]) for source, one in requests.items()}

    def read_set(self, tenant: str) -> ReadSet:
        return ReadSet(tuple(sorted(self.heads)), (), {name: ZONES[name] for name in self.heads}, 3)

    def query_quorum(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, tracker: QuorumReadTracker
    ) -> Mapping[str, ReadReply | str]:
        self.calls += 1
        found: dict[str, ReadReply | str] = {}
        step = tracker.on_start(0.0)
        for source in step.ask:
            request = requests[source]
            if not self.knows_ahead:
                request = msgspec.structs.replace(request, ahead=None)
            found[source] = execute_read_ahead(request, [self.heads[source].snapshot()])
            tracker.on_reply(source, True, 0.0)
        return found

    def read(self, request: ReadRequest = REQUEST) -> FanoutResult:
        self.calls = 0
        minimized = MinimizedReads(self, 1.0, "zone-1")
        fanout = QueryFanout(self, self, self, 1.0, max_blocks=100, minimized=minimized)
        return fanout.metadata(request) if request.op is ReadOp.LABEL_NAMES else fanout.rows(request, 1)


def total(found: FanoutResult) -> int:
    return sum(int(decode_stack_profile(reply.profile).node_self.sum()) for reply in found.replies if reply.profile)


def by_step(found: FanoutResult) -> Counter[int]:
    totals: Counter[int] = Counter()
    for point in itertools.chain.from_iterable(reply.points for reply in found.replies):
        for step, value in zip(i64_column(point.step), i64_column(point.total), strict=True):
            totals[int(step)] += int(value)
    return totals


def spread(found: FanoutResult) -> tuple[int, int] | None:
    values = [reply.values for reply in found.replies if reply.values is not None]
    return (min(low for low, _ in values), max(high for _, high in values)) if values else None


def test_matching_replicas_are_read_in_one_round_trip() -> None:
    sources = Copies()
    for owner in ZONES:
        sources.add(owner, *PROFILES)
    found = sources.read()
    assert sources.calls == 1
    sources.knows_ahead = False
    again = sources.read()
    assert sources.calls == 2, "an ingester that has not read ahead is asked again"
    assert (found.rows, total(found)) == (again.rows, total(again))
    assert found.rows


@pytest.mark.parametrize("op", [ReadOp.MERGE, ReadOp.LABEL_NAMES])
@pytest.mark.parametrize("matchers", [(), (Matcher("service_name", "=", "none"),)])
@pytest.mark.parametrize(("uploaded", "queried"), [("", "ab"), ("ab", "ab"), ("abc", "abc")])
def test_uploaded_blocks_are_read_from_their_ingesters_in_one_round(
    op: ReadOp, matchers: tuple[Matcher, ...], uploaded: str, queried: str
) -> None:
    sources = Copies()
    for owner in ZONES:
        sources.add(owner, *PROFILES)
    request = msgspec.structs.replace(REQUEST, op=op, matchers=matchers_to_json(matchers))
    before = sources.read(request)
    sources.uploaded = list(uploaded)
    found = sources.read(request)
    assert (sources.calls, found.sources.asked, found.sources.complete) == (1, tuple(queried), True)
    assert (found.rows, total(found)) == (before.rows, total(before))


def test_large_data_is_not_read_ahead(monkeypatch: pytest.MonkeyPatch) -> None:
    sources = Copies()
    for owner in ZONES:
        sources.add(owner, *PROFILES)
    rows = sources.read().rows
    monkeypatch.setattr(read, "AHEAD_ROWS", rows - 1)
    assert sources.read().rows == rows
    assert sources.calls == 2


@pytest.mark.slow
@pytest.mark.parametrize("op", [ReadOp.MERGE, ReadOp.POINTS, ReadOp.VALUES])
def test_read_ahead_does_not_change_the_result_for_any_replica_contents(op: ReadOp) -> None:
    every = [subset for size in (1, 2, 4) for subset in itertools.combinations(PROFILES, size)]
    for first, second in itertools.product(every, repeat=2):
        sources = Copies()
        for owner, held in (("a", first), ("b", second), ("c", first)):
            sources.add(owner, *held)
        request = msgspec.structs.replace(REQUEST, op=op)
        ahead = sources.read(request)
        sources.knows_ahead = False
        plain = sources.read(request)
        assert ahead.rows == plain.rows
        assert total(ahead) == total(plain)
        assert by_step(ahead) == by_step(plain)
        assert spread(ahead) == spread(plain)
