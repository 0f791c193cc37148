"""Reads a selection from all sources and deduplicates the replicas.

The order of requests ensures that no data is missed while blocks move from ingesters to the bucket. Ingesters are
queried before the catalogue, and an ingester drops a block only after the catalogue lists it. If compaction has
replaced a block, its data is read from the compacted block, even if an ingester still has the original. A head or block
that is dropped between two requests is reported as *gone*, and the read starts again.

The cached ring only chooses the ingesters. Whether their replies are enough is decided by the authoritative ring, which
is checked after the replies and before the catalogue: an ingester reports a lost disk before it replies, and a repair
ends only after the catalogue lists its blocks. See :mod:`ingest.querier.catalogue_view` for when the queries of one
response share these two steps.
"""

import itertools
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

import msgspec
import numpy as np

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import Matcher, matchers_from_json, matchers_to_json
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import U64
from ingest.querier.catalogue_view import CatalogueView
from ingest.querier.plan import PartDigest, PartIdentities, PartRead, ReadPlan, is_all_of, make_plan, settle
from ingest.querier.ports import (
    BUCKET,
    BlockTotals,
    CanDoWithout,
    Catalogue,
    DeletionsOf,
    MinimizedReads,
    ReadRing,
    Sources,
)
from ingest.querier.read_sources import ReadSources
from ingest.querier.rollup_calls import BlockTotalsResult
from ingest.querier.rollups import RollupQuerier, RollupResult, rows_of_blocks
from ingest.querier.shared_reads import is_sharing_reads, read_once
from ingest.querier.time_weights import ProcessLayout
from ingest.querier.types import QueryRejectedError, SourceReport, UnavailableError
from ingest.query_executor.messages import (
    BlockRef,
    PartSelection,
    ReadOp,
    ReadReply,
    ReadRequest,
    i64_column,
    u64_bytes,
    u64_column,
)
from ingest.query_executor.samples import OF_SAMPLES
from ingest.query_executor.series_limit import TooManySeriesError
from ingest.query_executor.slices import LIGHT_BYTES, SLICE_BLOCKS, join_replies
from ingest.storage.block.meta import COMPACTED
from phlareweb.common.time_units import NS_PER_HOUR

#: A read is retried when a source fails or a part disappears between two requests, or the ring changes. Scaling
#: changes one ingester in each zone, and each change can cost an attempt.
MAX_ATTEMPTS = 6
_RING_CHANGED = "The ring changed while the query was running. Try again."
#: A shared view extends this far beyond the range of its first query, because later queries look a few hours back.
_VIEW_MARGIN_NS = 6 * NS_PER_HOUR
_NO_SERIES = matchers_to_json([Matcher(LABEL_PROFILE_TYPE, "=", "none")])


@dataclass(frozen=True, slots=True)
class FanoutResult:
    """Replies that together contain each selected row exactly once, and a report of the missing sources."""

    replies: tuple[ReadReply, ...]
    sources: SourceReport
    rows: int


@dataclass(frozen=True, slots=True)
class _Inventory:
    """What the sources have for a request, according to their digests and the catalogue."""

    replies: Mapping[str, ReadReply]  #: by source
    digests: Mapping[str, list[PartDigest]]  #: by source
    counted: list[PartDigest]  #: the digests to plan with, which omit the parts that compaction has replaced
    blocks: Mapping[str, BlockRef]  #: the blocks in the bucket, by ULID
    totals: Mapping[str, BlockTotalsResult]  #: the results that roll-ups gave for some of those blocks

    @classmethod
    def of(
        cls,
        replies: Mapping[str, ReadReply],
        blocks: Mapping[str, BlockRef],
        totals: Mapping[str, BlockTotalsResult],
        ignored: Collection[str],
    ) -> _Inventory:
        digests = {source: _digests_of(source, reply) for source, reply in replies.items()}
        counted = [digest for digest in itertools.chain(*digests.values()) if digest.part_id not in ignored]
        return cls(replies, digests, counted, blocks, totals)

    @property
    def read_ahead(self) -> dict[str, ReadReply]:
        """The replies of the sources that have also run the query speculatively."""
        return {source: reply for source, reply in self.replies.items() if reply.rows or reply.values}

    def usable_results(self, plan: ReadPlan) -> dict[str, ReadReply]:
        """Return the speculative results that have exactly the rows that the plan assigns to their source."""
        return {source: reply for source, reply in self.read_ahead.items() if is_all_of(self.digests[source], plan)}

    def with_processes_of(self, other: _Inventory) -> _Inventory:
        """Return a copy that counts only the series of the processes in ``other``."""
        processes = np.concatenate([np.zeros(0, np.uint64), *(digest.processes for digest in other.counted)])
        narrowed = (digest.only(np.isin(digest.processes, processes)) for digest in self.counted)
        return replace(self, counted=[digest for digest in narrowed if len(digest.fingerprint)])


class _StalePlanError(Exception):
    """A source failed or a part disappeared after planning, so the read must be planned again."""


class QueryFanout:
    """Sends read requests to the ingesters and the bucket. Thread-safe: each read has its own state."""

    def __init__(
        self,
        membership: ReadRing,
        sources: Sources,
        catalogue: Catalogue,
        timeout_seconds: float,
        max_blocks: int,
        minimized: MinimizedReads | None = None,
        deletions: DeletionsOf = lambda _tenant, _start_ns, _end_ns: [],
        rollups: RollupQuerier | None = None,
    ) -> None:
        """Create the fan-out. A query that needs more than ``max_blocks`` blocks from the bucket is rejected.

        ``minimized`` configures quorum reads; if it is not given, all ingesters are queried at once. ``deletions``
        returns the deletions for a tenant and time range.
        """
        self._membership = membership
        self._sources = sources
        self._catalogue = catalogue
        self._timeout_seconds = timeout_seconds
        self._max_blocks = max_blocks
        self._minimized = minimized
        self._deletions = deletions
        self._rollups = rollups
        self._rotation = itertools.count()

    def over(self, catalogue: Catalogue, deletions: DeletionsOf) -> QueryFanout:
        """Return a fan-out with the same sources and a different block catalogue."""
        sources, seconds = self._sources, self._timeout_seconds
        return QueryFanout(self._membership, sources, catalogue, seconds, self._max_blocks, self._minimized, deletions)

    def rows(self, request: ReadRequest, rotation: int, from_rollups: bool = False) -> FanoutResult:
        """Run an aggregating ``request`` over the deduplicated rows or their roll-ups.

        ``request.parts`` must not be set, because this method chooses the parts to read.
        """
        return self._read(request, partial(self._rows, rotation=rotation, from_rollups=from_rollups))

    def metadata(self, request: ReadRequest) -> FanoutResult:
        """Run a PROJECT, LABEL_NAMES or LABEL_VALUES request on all sources. These operations need no deduplication."""
        return self._read(request, self._metadata)

    def query_stored_totals(self, request: ReadRequest) -> tuple[FanoutResult, BlockTotals]:
        """Ask the ingesters how much data they have (a HELD request). Also return the catalogue's totals for the
        bucket.
        """
        reading = ReadSources(self._membership.read_set(request.tenant))
        replies = self._query_ingesters(reading, request)
        totals = self._catalogue.totals(request.tenant, request.start_ns, request.end_ns)
        return FanoutResult(tuple(replies.values()), reading.report(), 0), totals

    def local_parts(self, tenant: str, start_ns: int, end_ns: int) -> FanoutResult:
        """List the ingesters' heads and blocks in a range, except those that compaction has replaced."""
        reading = ReadSources(self._membership.read_set(tenant))
        superseded = [block.part_id for block in self._catalogue.superseded(tenant, start_ns, end_ns)]
        request = ReadRequest(ReadOp.HELD, tenant, _NO_SERIES, start_ns, end_ns, superseded=superseded)
        return FanoutResult(tuple(self._query_ingesters(reading, request).values()), reading.report(), 0)

    def read_bucket(self, request: ReadRequest) -> ReadReply | None:
        """Send a request to the block workers as it is. Return None if they fail."""
        reply = self._sources.ask({BUCKET: request}, self._timeout_seconds, _none_pending)[BUCKET]
        if not isinstance(reply, str) and reply.excess is not None:
            raise TooManySeriesError(reply.excess)
        return None if isinstance(reply, str) else reply

    def has_rollups_for(self, request: ReadRequest) -> bool:
        """Return whether roll-ups have the labels that the request selects by."""
        return self._rollups is not None and self._rollups.has_labels_of(request)

    def _read(
        self, request: ReadRequest, read: Callable[[ReadSources, CatalogueView, ReadRequest], FanoutResult]
    ) -> FanoutResult:
        """Call ``read`` with the request and the tenant's deletions, so that sources skip the deleted rows."""
        reading, view = ReadSources(self._membership.read_set(request.tenant)), self._view_for(request)
        request = msgspec.structs.replace(request, deleted=view.deletions(request))
        result = read(reading, view, request)
        # A replaced block stays in the bucket for as long as one query may take, but a response may take longer.
        if reading.has_reused_listing and reading.has_unreadable_blocks:
            view.forget_listing()
            return read(ReadSources(self._membership.read_set(request.tenant)), view, request)
        return result

    def _view_for(self, request: ReadRequest) -> CatalogueView:
        """Return a view that covers the request. Results about metrics outlive a response, so they share none."""
        start_ns, end_ns = request.scan_range
        if not is_sharing_reads() or request.op in OF_SAMPLES:
            return CatalogueView(self._catalogue, self._deletions, request.tenant, start_ns, end_ns)
        views = read_once((self, CatalogueView), list[CatalogueView])
        view = next((view for view in views if view.covers(request)), None)
        if view is None:
            wider = max(start_ns - _VIEW_MARGIN_NS, -(2**63)), min(end_ns + _VIEW_MARGIN_NS, 2**63 - 1)
            view = CatalogueView(self._catalogue, self._deletions, request.tenant, *wider)
            views.append(view)
        return view

    def _metadata(self, reading: ReadSources, view: CatalogueView, request: ReadRequest) -> FanoutResult:
        # As in ``_inventory``, ingesters skip their copies of compacted blocks unless the bucket fails.
        current = msgspec.structs.replace(request, superseded=view.superseded(request))
        replies, listed = self._query_and_list(reading, view, current.shared_by(len(reading.ingesters)))
        if blocks := _not_in(replies, listed):
            self._check_blocks(len(blocks))
            replies |= self._query_bucket(reading, request, blocks)
        if current.superseded and reading.lacks_bucket:
            replies |= self._send(reading, dict.fromkeys(reading.ingesters, request))
        return FanoutResult(tuple(replies.values()), reading.report(), 0)

    def _rows(
        self, reading: ReadSources, view: CatalogueView, request: ReadRequest, rotation: int, from_rollups: bool
    ) -> FanoutResult:
        for attempt in range(MAX_ATTEMPTS):
            try:
                return self._attempt(reading, view, request, rotation + attempt, from_rollups)
            except _StalePlanError:
                view.forget_listing()
        raise UnavailableError("The stored blocks changed while the query was running. Try again.")

    def _attempt(
        self, reading: ReadSources, view: CatalogueView, request: ReadRequest, rotation: int, from_rollups: bool
    ) -> FanoutResult:
        """Plan and read once. Raises ``_StalePlanError`` if the sources change meanwhile."""
        reading.forget_damage()

        # 1. Fetch a digest per series from every source.
        inventory = self._inventory(reading, view, request)
        if (wider := _without_sample_labels(request, inventory.replies.values())) is not None:
            # How long a gauge profile is valid also depends on the process's samples that do not match the selector.
            request = wider
            inventory = self._inventory(reading, view, request).with_processes_of(inventory)

        # 2. Assign each profile to one source. Where the replicas of a series differ, compare individual profiles.
        plan = make_plan(inventory.counted, rotation, inventory.read_ahead)
        reads = settle(plan, self._identities(reading, request, plan, inventory.blocks))
        layout = None if request.weighting is None else ProcessLayout(inventory.counted, reads)

        # 3. Skip the reads whose results are known from speculation or from roll-ups.
        speculated = inventory.usable_results(plan)
        rolled_up = self._rolled_up(request, inventory, reads, layout, from_rollups)
        remaining = [read for read in reads if read.part_id not in rolled_up.blocks and read.source not in speculated]

        # 4. Read the remaining rows.
        fetched = self._read_rows(reading, request, remaining, reads, layout, inventory.blocks)
        _check_not_restarted(reading, plan, remaining)

        replies = (*speculated.values(), *fetched, *rolled_up.replies)
        return FanoutResult(replies, rolled_up.report(reading.report()), sum(reply.rows for reply in replies))

    def _rolled_up(
        self,
        request: ReadRequest,
        inventory: _Inventory,
        reads: Sequence[PartRead],
        layout: ProcessLayout | None,
        from_rollups: bool,
    ) -> RollupResult:
        """Return the part of the result that roll-ups provide: stacks or costs if allowed, and otherwise totals."""
        if self._rollups is not None and from_rollups:
            rows = rows_of_blocks(inventory.counted, reads)
            return self._rollups.answer(request, rows, inventory.blocks, layout, inventory.counted)
        return RollupResult(set(inventory.totals), replies=tuple(total.reply for total in inventory.totals.values()))

    def _read_rows(
        self,
        reading: ReadSources,
        request: ReadRequest,
        remaining: Sequence[PartRead],
        all_reads: Sequence[PartRead],
        layout: ProcessLayout | None,
        blocks: Mapping[str, BlockRef],
    ) -> Collection[ReadReply]:
        """Run the ``remaining`` reads. To weight rows by time, each gets the adjacent timestamps of ``all_reads``."""
        selections = [_selection(read) for read in remaining]
        if layout is not None:
            wanted = layout.wanted_timestamps([read.part_id for read in remaining])
            timestamps = self._timestamps(reading, request, all_reads, wanted, blocks)
            selections = layout.with_neighbours(selections, timestamps)
        sources = [read.source for read in remaining]
        return self._query_parts(reading, request, zip(sources, selections, strict=True), blocks).values()

    def _inventory(self, reading: ReadSources, view: CatalogueView, request: ReadRequest) -> _Inventory:
        """Query the ingesters, then the catalogue, then the blocks that no ingester has."""
        digest_request = msgspec.structs.replace(request, op=ReadOp.DIGESTS)
        superseded = view.superseded(request)
        current = msgspec.structs.replace(digest_request, superseded=superseded)
        # Weights depend on the rows of all sources, so weighted rows cannot be read ahead. If blocks have been
        # compacted, a worker reads too, and the ingesters should read at the same time instead of before it.
        reads_ahead = request.weighting is None and not superseded
        replies, listed = self._query_and_list(reading, view, current, ahead=request.op if reads_ahead else None)
        blocks = {block.part_id: block for block in listed}
        totals = self._totals_from_rollups(request, blocks.values())
        unknown = [block for block in _not_in(replies, blocks.values()) if block.part_id not in totals]
        self._check_blocks(len(unknown))
        ahead = request.op if not totals and _is_read_ahead(request, unknown) else None
        replies |= self._query_bucket(reading, msgspec.structs.replace(digest_request, ahead=ahead), unknown)
        # The digests of a block with totals are needed only to recognise replicas of its rows.
        if shared := [blocks[ulid] for ulid in _overlapping_uncompacted(totals, replies.values())]:
            more = self._query_bucket(reading, digest_request, shared)
            if BUCKET in more and BUCKET in replies:
                more[BUCKET] = join_replies([replies[BUCKET], more[BUCKET]])
            replies |= more
        if not reading.lacks_bucket:
            return _Inventory.of(replies, blocks, totals, ignored=frozenset(superseded))
        # Compacted blocks contain all rows of superseded blocks, so superseded blocks are needed only if a bucket read
        # failed.
        if superseded:
            replies |= self._send(reading, dict.fromkeys(reading.ingesters, digest_request))
        if unsafe := _overlapping_uncompacted(totals, replies.values()):
            totals = {block: total for block, total in totals.items() if block not in unsafe}
            replies |= self._query_bucket(reading, digest_request, [*unknown, *map(blocks.__getitem__, unsafe)])
        return _Inventory.of(replies, blocks, totals, ignored=())

    def _totals_from_rollups(self, request: ReadRequest, blocks: Iterable[BlockRef]) -> dict[str, BlockTotalsResult]:
        if self._rollups is None or not request.totals:
            return {}
        compacted = {block.part_id for block in blocks if not block.owner}
        return self._rollups.totals(request, compacted)

    def _check_blocks(self, blocks: int) -> None:
        if blocks > self._max_blocks:
            message = (
                f"The query would read {blocks} blocks; the limit query_max_blocks is {self._max_blocks}. "
                "Query a shorter range."
            )
            raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, message))

    def _identities(
        self, reading: ReadSources, request: ReadRequest, plan: ReadPlan, blocks: Mapping[str, BlockRef]
    ) -> list[PartIdentities]:
        if not plan.disputed:
            return []
        disputed = (
            (source, PartSelection(part_id, whole=u64_bytes(fingerprint)))
            for (source, part_id), fingerprint in plan.disputed.items()
        )
        replies = self._query_parts(reading, msgspec.structs.replace(request, op=ReadOp.IDENTITIES), disputed, blocks)
        return [identities for source, reply in replies.items() for identities in _identities_of(source, reply)]

    def _timestamps(
        self,
        reading: ReadSources,
        request: ReadRequest,
        reads: Sequence[PartRead],
        wanted: Mapping[str, U64],
        blocks: Mapping[str, BlockRef],
    ) -> Collection[ReadReply]:
        """Fetch profile timestamps from the parts in ``wanted``.

        ``wanted`` maps each part to its interleaved processes. A process is interleaved if its profiles in this part
        alternate in time with its profiles in other parts.
        """
        selections = (
            (read.source, msgspec.structs.replace(_selection(read), interleaved=u64_bytes(wanted[read.part_id])))
            for read in reads
            if read.part_id in wanted
        )
        timestamp_request = msgspec.structs.replace(request, op=ReadOp.IDENTITIES, timestamps=True, functions=False)
        return self._query_parts(reading, timestamp_request, selections, blocks).values()

    def _query_parts(
        self,
        reading: ReadSources,
        request: ReadRequest,
        selections: Iterable[tuple[str, PartSelection]],
        blocks: Mapping[str, BlockRef],
    ) -> dict[str, ReadReply]:
        """Request each selection of rows from the source that has those rows."""
        by_source: dict[str, list[PartSelection]] = {}
        for source, selection in selections:
            by_source.setdefault(source, []).append(selection)
        requests = {
            source: _for_parts(request, [blocks[part.part_id] for part in parts] if source == BUCKET else [], parts)
            for source, parts in by_source.items()
        }
        return self._send_planned(reading, requests)

    def _send_planned(self, reading: ReadSources, requests: Mapping[str, ReadRequest]) -> dict[str, ReadReply]:
        """Send the requests of a plan. Any failure invalidates the plan and raises ``_StalePlanError``."""
        damage_before = reading.damage
        replies = self._send(reading, requests, can_do_without=_none_pending)
        if reading.damage != damage_before:
            reading.give_up_damaged_sources()
            raise _StalePlanError
        if len(replies) < len(requests) or any(reply.gone for reply in replies.values()):
            raise _StalePlanError
        return replies

    def _send(
        self, reading: ReadSources, requests: Mapping[str, ReadRequest], can_do_without: CanDoWithout | None = None
    ) -> dict[str, ReadReply]:
        """Send the requests and return the replies. Sources that fail are recorded in ``reading`` and omitted."""
        if not requests:
            return {}
        responses = self._sources.ask(requests, self._timeout_seconds, can_do_without or reading.can_do_without)
        return self._record_replies(reading, responses)

    def _query_ingesters(self, reading: ReadSources, request: ReadRequest) -> dict[str, ReadReply]:
        """Query enough ingesters to find every acknowledged write that is not in the catalogue afterwards."""
        for _ in range(MAX_ATTEMPTS):
            replies = self._query_quorum(reading, request)
            if reading.confirm_ring():
                return replies
        raise UnavailableError(_RING_CHANGED)

    def _query_and_list(
        self, reading: ReadSources, view: CatalogueView, request: ReadRequest, ahead: ReadOp | None = None
    ) -> tuple[dict[str, ReadReply], list[BlockRef]]:
        """Return the replies of enough ingesters, and the blocks that have every other acknowledged write."""
        for _ in range(MAX_ATTEMPTS):
            replies = self._query_quorum(reading, request, view, ahead)
            if (blocks := view.blocks_after(request, reading, replies)) is not None:
                return replies, blocks
        raise UnavailableError(_RING_CHANGED)

    def _query_quorum(
        self, reading: ReadSources, request: ReadRequest, view: CatalogueView | None = None, ahead: ReadOp | None = None
    ) -> dict[str, ReadReply]:
        """Query the ingesters. With minimized reads, query only a quorum, unless replicas are being repaired.

        The preferred replicas also run the ``ahead`` operation, which saves a round trip if the replicas agree.
        """
        requests = dict.fromkeys(reading.ingesters, request)
        if self._minimized is None:
            reading.expect(requests)
            return self._send(reading, requests)
        if not requests:
            return {}
        tracker = reading.new_tracker(self._minimized, next(self._rotation))
        if ahead is not None:
            eager = msgspec.structs.replace(request, ahead=ahead)
            requests |= dict.fromkeys(tracker.first(reading.apart) & requests.keys(), eager)
        quorum = tracker.first(reading.needed)
        if not reading.is_quorum_enough or (view is not None and _has_block_outside(quorum, reading, view, request)):
            reading.expect(requests)
            return self._send(reading, requests)
        responses = self._minimized.sources.query_quorum(requests, self._timeout_seconds, tracker)
        reading.expect(responses)
        return self._record_replies(reading, responses)

    def _query_bucket(
        self, reading: ReadSources, request: ReadRequest, blocks: Sequence[BlockRef]
    ) -> dict[str, ReadReply]:
        """Read ``blocks`` from the bucket.

        If the bucket or one of the blocks is unreadable, fall back to all ingesters, because ingesters retain their
        blocks for a while after uploading them.
        """
        readable = reading.want_from_bucket(blocks)
        replies: dict[str, ReadReply] = {}
        if readable and not reading.has_lost(BUCKET):
            replies = self._send(reading, {BUCKET: _for_parts(request, readable)})
        if blocks and reading.lacks_bucket:
            held = msgspec.structs.replace(request, op=ReadOp.HELD)
            held_replies = self._send(reading, dict.fromkeys(reading.ingesters, held))
            reading.note_copies({part.part_id for reply in held_replies.values() for part in reply.held})
            others = reading.not_queried
            reading.expect(reading.ingesters)
            replies |= self._send(reading, dict.fromkeys(others, request))
        return replies

    def _record_replies(self, reading: ReadSources, responses: Mapping[str, ReadReply | str]) -> dict[str, ReadReply]:
        replies: dict[str, ReadReply] = {}
        for source, reply in responses.items():
            if isinstance(reply, str):
                reading.lose(source, reply)
            elif reply.excess is not None:
                raise TooManySeriesError(reply.excess)
            else:
                replies[source] = reply
                reading.note_version(source, reply.parts_version)
                reading.note_damage(source, reply.damaged)
        return replies


def _has_block_outside(
    quorum: Collection[str], reading: ReadSources, view: CatalogueView, request: ReadRequest
) -> bool:
    """Return whether an available ingester outside ``quorum`` wrote a bucket block that the request needs.

    If so, querying that ingester too is faster than reading the block from the bucket. The ingester usually still has
    the block, which saves a request to a worker. The ingester also reports its heads. If only its block were read, the
    digests would differ from the quorum's digests, and all rows would be compared one by one.
    """
    others = set(reading.ingesters).difference(quorum)
    if not others or request.op in OF_SAMPLES:  # metric samples are sent in full, so another replica gains nothing
        return False
    return any(block.owner in others for block in view.recent_blocks(request))


def _check_not_restarted(reading: ReadSources, plan: ReadPlan, reads: Sequence[PartRead]) -> None:
    """Raise ``_StalePlanError`` if a source was queried again after its digests, and has restarted in between.

    Its disk may have been restored, and then has the same heads with fewer rows.
    """
    queried_again = {read.source for read in reads} | {source for source, _ in plan.disputed}
    if reading.has_restarted(queried_again):
        raise _StalePlanError


def _for_parts(request: ReadRequest, blocks: Sequence[BlockRef], parts: Sequence[PartSelection] = ()) -> ReadRequest:
    return msgspec.structs.replace(request, parts=list(parts), blocks=list(blocks))


def _is_read_ahead(request: ReadRequest, blocks: Sequence[BlockRef]) -> bool:
    """Return whether a worker should send the result with the digests, which saves a round trip.

    The blocks must fit into one slice and be no replicas of each other. Merges by name have roll-ups and a cache.
    """
    is_plain = request.op is ReadOp.POINTS or (request.op is ReadOp.MERGE and not request.by_name)
    is_one_slice = len(blocks) <= SLICE_BLOCKS and sum(block.size_bytes for block in blocks) <= LIGHT_BYTES
    return is_plain and request.weighting is None and is_one_slice and len({block.owner for block in blocks} - {""}) < 2


def _not_in(replies: Mapping[str, ReadReply], blocks: Iterable[BlockRef]) -> list[BlockRef]:
    """Return the blocks that none of the replies covers."""
    covered = {part_id for reply in replies.values() for part_id in reply.whole}
    return [block for block in blocks if block.part_id not in covered]


def _overlapping_uncompacted(totals: Mapping[str, BlockTotalsResult], replies: Iterable[ReadReply]) -> list[str]:
    """Return the blocks in ``totals`` that overlap in time with matching rows of a head or an uncompacted block."""
    digests = (digest for reply in replies for digest in reply.digests if totals and digest.owner != COMPACTED)
    spans = [
        (int(i64_column(digest.min_time_ns).min()), int(i64_column(digest.max_time_ns).max())) for digest in digests
    ]
    return [
        block
        for block, total in totals.items()
        if any(first <= total.times_ns[1] and total.times_ns[0] <= last for first, last in spans)
    ]


def _without_sample_labels(request: ReadRequest, digests: Iterable[ReadReply]) -> ReadRequest | None:
    """Return a copy of the request whose time weighting ignores the matchers on sample labels.

    The weights then take every profile of the matching processes into account. Returns None if the request has no time
    weighting or no matchers on sample labels.
    """
    if request.weighting is None:
        return None
    sample_labels = {name for reply in digests for name in reply.strings} - {LABEL_PROFILE_TYPE}
    matchers = matchers_from_json(request.matchers)
    of_processes = [matcher for matcher in matchers if matcher.name not in sample_labels]
    if len(of_processes) == len(matchers):
        return None
    weighting = msgspec.structs.replace(request.weighting, matchers=matchers_to_json(of_processes))
    return msgspec.structs.replace(request, weighting=weighting)


def _none_pending(pending: Collection[str]) -> bool:
    """Return True only if every source has responded, because a plan needs all of its sources."""
    return not pending


def _digests_of(source: str, reply: ReadReply) -> list[PartDigest]:
    return [
        PartDigest(
            source,
            digest.part_id,
            digest.owner,
            u64_column(digest.fingerprint),
            i64_column(digest.count),
            u64_column(digest.digest_hi),
            u64_column(digest.digest_lo),
            i64_column(digest.min_time_ns),
            i64_column(digest.max_time_ns),
            u64_column(digest.process) if digest.process else None,
            i64_column(digest.profiles) if digest.profiles else None,
        )
        for digest in reply.digests
    ]


def _identities_of(source: str, reply: ReadReply) -> list[PartIdentities]:
    return [
        PartIdentities(
            source,
            part.part_id,
            part.owner,
            u64_column(part.fingerprint),
            u64_column(part.id_hi),
            u64_column(part.id_lo),
        )
        for part in reply.identities
    ]


def _selection(read: PartRead) -> PartSelection:
    return PartSelection(
        read.part_id,
        u64_bytes(read.whole),
        u64_bytes(read.row_fingerprint),
        u64_bytes(read.row_hi),
        u64_bytes(read.row_lo),
    )
