"""Three ingesters, a bucket and a catalogue in memory. Blocks can be uploaded and compacted in the middle of a query.

Every profile has a unique stack, so a result shows how often each profile was counted.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from ingest.profiles.record.record import decode_stack_profile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.ports import BUCKET, BlockTotals, CanDoWithout, ReadSet
from ingest.query_executor.executor import execute_read
from ingest.query_executor.local_parts import execute_on_ingester
from ingest.query_executor.messages import BlockRef, ReadOp, ReadReply, ReadRequest
from ingest.query_executor.slices import join_replies, split_request
from ingest.storage.block.meta import COMPACTED
from ingest.storage.head.head import Head
from ingest.storage.parts.deletions import Deletion
from tests.support.profiles.stack_model import read_profile
from tests.support.storage.pushes import Group, push, samples

TENANT = "team-a"
OWNERS = ("a", "b", "c")


def profile(number: int, time_ns: int, service: int = 0) -> Group:
    """Return a profile whose one stack is named after its number."""
    labels = (("__name__", "process_cpu"), ("service_name", f"service-{service}"))
    return Group(samples(**{f"p{number}": (1, 0)}), number, time_ns, labels)


@dataclass
class HeldPart:
    """A head or a block, and the profiles in it."""

    part: Head
    groups: list[Group] = field(default_factory=list)

    def add(self, group: Group) -> None:
        self.groups.append(group)
        self.part.append(push(group, tenant=TENANT))


@dataclass
class CompactingCluster:
    """Implements the membership, sources and catalogue ports.

    ``between`` runs after each request to the ingesters or the catalogue.
    """

    parts: dict[str, list[HeldPart]] = field(default_factory=lambda: {owner: [] for owner in OWNERS})
    bucket: dict[str, HeldPart] = field(default_factory=dict)  #: replaced blocks stay readable for a while
    kept: set[str] = field(default_factory=set)
    replaced: set[str] = field(default_factory=set)
    unavailable: Collection[str] = ()
    deletions: Sequence[Deletion] = ()
    between: Callable[[], None] = lambda: None
    requests: list[tuple[str, ReadOp]] = field(default_factory=list)
    made: int = 0
    listings: int = 0  #: of the visible blocks
    ring: ReadSet = field(default_factory=lambda: ReadSet(OWNERS, (), {}, 3))
    process_ids: dict[str, int] = field(default_factory=lambda: dict.fromkeys(OWNERS, 1))

    def new_part(self, owner: str, groups: Iterable[Group] = ()) -> HeldPart:
        self.made += 1
        held = HeldPart(Head(f"part-{self.made:04}", TENANT, owner, 0))
        for group in groups:
            held.add(group)
        return held

    def store(self, owner: str, group: Group) -> None:
        """Append to the ingester's head, the last of its parts that is not in the bucket."""
        if not self.parts[owner] or self.parts[owner][-1].part.part_id in self.bucket:
            self.parts[owner].append(self.new_part(owner))
        self.parts[owner][-1].add(group)

    def upload(self, owner: str) -> None:
        """Seal the ingester's head and upload it; the ingester retains its local copy."""
        for held in self.parts[owner]:
            if held.part.part_id not in self.bucket:
                self.bucket[held.part.part_id] = held
                self.kept.add(held.part.part_id)

    def evict(self, owner: str) -> None:
        """Delete the ingester's local copies of uploaded blocks."""
        self.parts[owner] = [held for held in self.parts[owner] if held.part.part_id not in self.bucket]

    def compact(self, part_ids: Collection[str], window_ns: int) -> None:
        """Replace these blocks with one deduplicated block per window."""
        sources = sorted(part_ids)
        groups = {(one.labels, one.number): one for name in sources for one in self.bucket[name].groups}
        windows: dict[int, list[Group]] = {}
        for group in groups.values():
            windows.setdefault(group.time_ns // window_ns, []).append(group)
        for _, inside in sorted(windows.items()):
            held = self.new_part(COMPACTED, inside)
            self.bucket[held.part.part_id] = held
            self.kept.add(held.part.part_id)
        self.kept.difference_update(sources)
        self.replaced.update(sources)

    def read_set(self, tenant: str) -> ReadSet:
        return self.ring

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        found = self._blocks_in(self.kept, start_ns, end_ns)
        self.listings += 1
        self.between()
        return found

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        found = self._blocks_in(self.replaced, start_ns, end_ns)
        self.between()
        return found

    def totals(self, tenant: str, start_ns: int, end_ns: int) -> BlockTotals:
        return BlockTotals()

    def _blocks_in(self, names: Collection[str], start_ns: int, end_ns: int) -> list[BlockRef]:
        return [
            BlockRef(part.part_id, TENANT, TENANT, 1, min_time_ns=part.min_time_ns, max_time_ns=part.max_time_ns)
            for part in (self.bucket[name].part.snapshot() for name in sorted(names))
            if part.min_time_ns < end_ns and part.max_time_ns >= start_ns
        ]

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        replies: dict[str, ReadReply | str] = {}
        for source, request in requests.items():
            self.requests.append((source, request.op))
            if source in self.unavailable:
                replies[source] = "no answer"
            elif source == BUCKET:
                replies[source] = join_replies([self.read_slice(one) for one in split_request(request)])
            else:
                replies[source] = self._read_ingester(source, request)
        self.between()
        return replies

    def _read_ingester(self, owner: str, request: ReadRequest) -> ReadReply:
        parts = [held.part.snapshot() for held in self.parts[owner]]
        return execute_on_ingester(request, parts, self.process_ids[owner])

    def read_slice(self, request: ReadRequest) -> ReadReply:
        return execute_read(request, [self.bucket[ref.part_id].part.snapshot() for ref in request.blocks])

    @cached_property
    def fanout(self) -> QueryFanout:
        return QueryFanout(self, self, self, 1.0, max_blocks=1000, deletions=lambda *_: self.deletions)

    def read(self, start_ns: int, end_ns: int, rotation: int = 0) -> tuple[dict[str, int], FanoutResult]:
        """Query a range. Returns each profile's count, keyed by its stack name, and the fan-out result."""
        gathered = self.fanout.rows(ReadRequest(ReadOp.MERGE, TENANT, "[]", start_ns, end_ns), rotation)
        profiles = [decode_stack_profile(reply.profile) for reply in gathered.replies if reply.profile]
        merged = read_profile(merge_profiles(profiles)) if profiles else {}
        return {stack[-1].functions[0][0]: value for stack, value in merged.items()}, gathered
