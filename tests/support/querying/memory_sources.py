"""In-memory sources for querier tests. Real heads serve real requests."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from ingest.profiles.limits import Limits
from ingest.querier.fanout import QueryFanout
from ingest.querier.ports import BlockTotals, CanDoWithout, ReadSet
from ingest.querier.service import Querier
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import (
    BlockRef,
    ReadReply,
    ReadRequest,
    decode_reply,
    decode_request,
    encode_reply,
    encode_request,
)
from ingest.storage.head.head import Head
from tests.support.storage.pushes import Group, push

TENANT = "team-a"
HOUR_MS = 3_600_000
NOW_MS = 1_800_000_000_000


@dataclass
class MemorySources:
    """Implements the membership, sources and catalogue ports, with one head per owner."""

    heads: dict[str, Head] = field(default_factory=dict)
    asked: int = 0
    stored: BlockTotals = field(default_factory=BlockTotals)  #: the bucket's blocks, for queries that do not read them

    def add(self, owner: str, *groups: Group) -> None:
        head = self.heads.setdefault(owner, Head(f"head-{owner}", TENANT, owner, 0))
        for group in groups:
            head.append(push(group, tenant=TENANT))

    def read_set(self, tenant: str) -> ReadSet:
        return ReadSet(tuple(sorted(self.heads)), (), {}, 3)

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return []

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return ()

    def totals(self, tenant: str, start_ns: int, end_ns: int) -> BlockTotals:
        return self.stored

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        self.asked += 1
        return {source: self._travelled(request, self.heads[source]) for source, request in requests.items()}

    def _travelled(self, request: ReadRequest, head: Head) -> ReadReply:
        """Serve a request, passing both the request and the response through their wire encoding."""
        return decode_reply(encode_reply(execute_read(decode_request(encode_request(request)), [head.snapshot()])))

    def querier(self, limits: Limits | None = None, now_ms: int = NOW_MS) -> Querier:
        chosen = limits if limits is not None else Limits()
        fanout = QueryFanout(self, self, self, 1.0, max_blocks=100)
        return Querier(fanout, lambda tenant: chosen, lambda: now_ms)
