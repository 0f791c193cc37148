"""Reads one selection from all sources so that each profile counts once.

The order of the questions carries the guarantee that nothing is missed while blocks move from ingesters to the bucket:
ingesters are asked first and the catalogue after them, and an ingester only lets go of a block once the catalogue has
it. Blocks that compaction replaced are in the catalogue's compacted blocks, whatever ingesters still hold of them. What
is let go between two questions comes back as *gone*, and the reading starts again.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

import msgspec
import numpy as np

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import matchers_from_json, matchers_to_json
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import U64
from ingest.querier.plan import PartDigest, PartIdentities, PartRead, ReadPlan, is_all_of, make_plan, settle
from ingest.querier.ports import (
    BUCKET,
    BlockTotals,
    CanDoWithout,
    Catalogue,
    DeletionsOf,
    Membership,
    MinimizedReads,
    Sources,
)
from ingest.querier.read_sources import ReadSources
from ingest.querier.rollups import RollupQuerier, RollupResult, rows_of_blocks
from ingest.querier.time_weights import ProcessLayout
from ingest.querier.types import QueryRejectedError, SourceReport, UnavailableError
from ingest.reading.messages import (
    BlockRef,
    PartSelection,
    ReadOp,
    ReadReply,
    ReadRequest,
    i64_column,
    u64_bytes,
    u64_column,
)

#: How often a reading starts again because a source failed or a part went away between two questions.
MAX_ATTEMPTS = 3


@dataclass(frozen=True, slots=True)
class FanoutResult:
    """The replies that together hold every row of the selection once, and who is missing from them."""

    replies: tuple[ReadReply, ...]
    sources: SourceReport
    rows: int


class _StalePlanError(Exception):
    """A source failed or a part went away after the plan was made: the plan has to be made again."""


class QueryFanout:
    """Asks sources. Thread-safe: each reading keeps its own state."""

    def __init__(
        self,
        membership: Membership,
        sources: Sources,
        catalogue: Catalogue,
        timeout_seconds: float,
        max_blocks: int,
        minimized: MinimizedReads | None = None,
        deletions: DeletionsOf = lambda _tenant, _start_ns, _end_ns: [],
        rollups: RollupQuerier | None = None,
    ) -> None:
        """``max_blocks`` of the bucket are read for one query at most; one that needs more is refused.

        Without ``minimized`` every ingester is asked at once. ``deletions`` says what of a tenant and range is deleted.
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
        """Return a gatherer with the same sources and another catalogue of blocks."""
        sources, seconds = self._sources, self._timeout_seconds
        return QueryFanout(self._membership, sources, catalogue, seconds, self._max_blocks, self._minimized, deletions)

    def rows(self, request: ReadRequest, rotation: int, from_rollups: bool = False) -> FanoutResult:
        """Answer ``request`` (one that counts rows, without parts) over de-duplicated rows, or sums of them."""
        reading = ReadSources(self._membership.read_set(request.tenant))
        request = self._without_deleted(request)
        for attempt in range(MAX_ATTEMPTS):
            try:
                return self._attempt(reading, request, rotation + attempt, from_rollups)
            except _StalePlanError:
                continue
        raise UnavailableError("Data moved while the query was running. Try again.")

    def metadata(self, request: ReadRequest) -> FanoutResult:
        """Answer ``request`` (PROJECT, LABEL_NAMES or LABEL_VALUES) from every source; nothing has to be counted."""
        reading = ReadSources(self._membership.read_set(request.tenant))
        request = self._without_deleted(request)
        replies = self._ask_ingesters(reading, request.shared_by(len(reading.ingesters)))
        answered = {part_id for reply in replies.values() for part_id in reply.whole}
        blocks = [
            block
            for block in self._catalogue.blocks(request.tenant, request.start_ns, request.end_ns)
            if block.part_id not in answered
        ]
        if blocks:
            self._check_blocks(len(blocks))
            replies |= self._ask_bucket(reading, request, blocks)
        return FanoutResult(tuple(replies.values()), reading.report(), 0)

    def held(self, request: ReadRequest) -> tuple[FanoutResult, BlockTotals]:
        """Answer ``request`` (HELD) from the ingesters, and say what the catalogue knows of the bucket."""
        reading = ReadSources(self._membership.read_set(request.tenant))
        replies = self._ask_ingesters(reading, request)
        totals = self._catalogue.totals(request.tenant, request.start_ns, request.end_ns)
        return FanoutResult(tuple(replies.values()), reading.report(), 0), totals

    def _without_deleted(self, request: ReadRequest) -> ReadRequest:
        """Return the request with what its sources are to pass over."""
        deleted = self._deletions(request.tenant, *request.scan_range)
        return msgspec.structs.replace(request, deleted=list(deleted))

    def _attempt(self, reading: ReadSources, request: ReadRequest, rotation: int, from_rollups: bool) -> FanoutResult:
        reading.forget_damage()
        # 1. Ask everybody what they hold: a digest per series. Some have answered the whole question as well.
        told, ignored, blocks = self._digests(reading, request)
        ahead = {source: reply for source, reply in told.items() if reply.rows or reply.values}
        digests = {source: _digests_of(source, reply) for source, reply in told.items()}
        counted = [one for each in digests.values() for one in each if one.part_id not in ignored]
        if (wider := _without_sample_labels(request, told.values())) is not None:
            # The holds of gauge profiles also depend on the samples of the same processes that do not match.
            selected = np.concatenate([np.zeros(0, np.uint64), *(one.processes for one in counted)])
            request = wider
            told, ignored, blocks = self._digests(reading, request)
            every = (one for source, reply in told.items() for one in _digests_of(source, reply))
            counted = [one.only(np.isin(one.processes, selected)) for one in every if one.part_id not in ignored]
            counted = [one for one in counted if len(one.fingerprint)]
        # 2. Plan from whom each profile is taken, so that none counts twice. What was answered ahead may be all of it.
        plan = make_plan(counted, rotation, ahead)
        done = {source: reply for source, reply in ahead.items() if is_all_of(digests[source], plan)}
        # 3. Compare single profiles where copies of a series differ.
        identities = self._identities(reading, request, plan, blocks) if plan.disputed else []
        reads = settle(plan, identities)
        layout = None if request.weighting is None else ProcessLayout(counted, reads)
        # 4. Use the roll-ups that can stand in for rows.
        summed = RollupResult()
        if self._rollups is not None and from_rollups:
            summed = self._rollups.answer(request, rows_of_blocks(counted, reads), blocks, layout, counted)
        rest = [read for read in reads if read.part_id not in summed.blocks and read.source not in done]
        selections = [_selection(read) for read in rest]
        # 5. If rows are weighted by time, give each part the adjacent timestamps that other parts have.
        if layout is not None:
            wanted = layout.wanted_timestamps([read.part_id for read in rest])
            selections = layout.with_neighbours(selections, self._timestamps(reading, request, reads, wanted, blocks))
        # 6. Read the rest by the plan.
        planned = zip((read.source for read in rest), selections, strict=True)
        replies = (*done.values(), *self._ask_parts(reading, request, planned, blocks).values(), *summed.replies)
        if layout is not None:
            replies = tuple(layout.upgraded(request, reply) for reply in replies)
        return FanoutResult(replies, summed.report(reading.report()), sum(reply.rows for reply in replies))

    def _digests(
        self, reading: ReadSources, request: ReadRequest
    ) -> tuple[dict[str, ReadReply], frozenset[str], dict[str, BlockRef]]:
        """Return the digests of each source, the parts that do not count, and the blocks of the bucket."""
        ask = msgspec.structs.replace(request, op=ReadOp.DIGESTS)
        # Weights depend on the rows of all sources, so weighted rows cannot be read ahead.
        replies = self._ask_ingesters(reading, ask, ahead=request.op if request.weighting is None else None)
        tenant_and_range = request.tenant, *request.scan_range
        # Before the blocks: what is replaced between the two questions is then seen twice, which the plan settles. The
        # other way round neither the replaced nor those that replace them would be seen.
        superseded = self._catalogue.superseded(*tenant_and_range)
        blocks = {block.part_id: block for block in self._catalogue.blocks(*tenant_and_range)}
        known = {digest.part_id for reply in replies.values() for digest in reply.digests}
        unknown = [block for part_id, block in blocks.items() if part_id not in known]
        self._check_blocks(len(unknown))
        replies |= self._ask_bucket(reading, ask, unknown)
        # What compacted blocks have replaced is all in them, and counts only while one of them cannot be read.
        ignored = frozenset() if reading.lacks_bucket else frozenset(superseded)
        return replies, ignored, blocks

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
        disputed = (
            (source, PartSelection(part_id, whole=u64_bytes(fingerprint)))
            for (source, part_id), fingerprint in plan.disputed.items()
        )
        replies = self._ask_parts(reading, msgspec.structs.replace(request, op=ReadOp.IDENTITIES), disputed, blocks)
        return [found for source, reply in replies.items() for found in _identities_of(source, reply)]

    def _timestamps(
        self,
        reading: ReadSources,
        request: ReadRequest,
        reads: Sequence[PartRead],
        wanted: Mapping[str, U64],
        blocks: Mapping[str, BlockRef],
    ) -> Collection[ReadReply]:
        """Fetch timestamps from the ``wanted`` parts, which are given with their interleaved processes."""
        selections = (
            (read.source, msgspec.structs.replace(_selection(read), interleaved=u64_bytes(wanted[read.part_id])))
            for read in reads
            if read.part_id in wanted
        )
        ask = msgspec.structs.replace(request, op=ReadOp.IDENTITIES, timestamps=True, functions=False)
        return self._ask_parts(reading, ask, selections, blocks).values()

    def _ask_parts(
        self,
        reading: ReadSources,
        request: ReadRequest,
        selections: Iterable[tuple[str, PartSelection]],
        blocks: Mapping[str, BlockRef],
    ) -> dict[str, ReadReply]:
        """Send the request for each selection to the source that it is paired with."""
        by_source: dict[str, list[PartSelection]] = {}
        for source, selection in selections:
            by_source.setdefault(source, []).append(selection)
        requests = {
            source: _for_parts(request, [blocks[one.part_id] for one in parts] if source == BUCKET else [], parts)
            for source, parts in by_source.items()
        }
        return self._ask_planned(reading, requests)

    def _ask_planned(self, reading: ReadSources, requests: Mapping[str, ReadRequest]) -> dict[str, ReadReply]:
        """Send the requests of a plan. Any failure means that the plan no longer holds."""
        damage_before = reading.damage
        replies = self._ask(reading, requests, can_do_without=_nobody)
        if reading.damage != damage_before:
            reading.give_up_damaged_sources()
            raise _StalePlanError
        if len(replies) < len(requests) or any(reply.gone for reply in replies.values()):
            raise _StalePlanError
        return replies

    def _ask(
        self, reading: ReadSources, requests: Mapping[str, ReadRequest], can_do_without: CanDoWithout | None = None
    ) -> dict[str, ReadReply]:
        """Ask; sources that do not answer are noted in the reading and left out."""
        if not requests:
            return {}
        asked = self._sources.ask(requests, self._timeout_seconds, can_do_without or reading.can_do_without)
        return self._noted(reading, asked)

    def _ask_ingesters(
        self, reading: ReadSources, request: ReadRequest, ahead: ReadOp | None = None
    ) -> dict[str, ReadReply]:
        """Ask all ingesters, or as few as hold every acknowledged write. Those whose copies are the first choice do
        ``ahead`` at once, which saves another question where the copies turn out to agree.
        """
        requests = dict.fromkeys(reading.ingesters, request)
        if self._minimized is None:
            reading.expect(requests)
            return self._ask(reading, requests)
        if not requests:
            return {}
        asking = reading.asking(self._minimized, next(self._rotation))
        if ahead is not None:
            eager = msgspec.structs.replace(request, ahead=ahead)
            requests |= dict.fromkeys(asking.first(reading.apart) & requests.keys(), eager)
        asked = self._minimized.sources.query_quorum(requests, self._timeout_seconds, asking)
        reading.expect(asked)
        return self._noted(reading, asked)

    def _ask_bucket(
        self, reading: ReadSources, request: ReadRequest, blocks: Sequence[BlockRef]
    ) -> dict[str, ReadReply]:
        """Ask the bucket for these blocks, and all ingesters when it, or one of the blocks, cannot be read: each keeps
        its blocks for a while after their upload.
        """
        readable = reading.want_from_bucket(blocks)
        replies: dict[str, ReadReply] = {}
        if readable and not reading.has_lost(BUCKET):
            replies = self._ask(reading, {BUCKET: _for_parts(request, readable)})
        if blocks and reading.lacks_bucket:
            held = msgspec.structs.replace(request, op=ReadOp.HELD)
            found = self._ask(reading, dict.fromkeys(reading.ingesters, held))
            reading.note_copies({part.part_id for reply in found.values() for part in reply.held})
            others = reading.not_asked
            reading.expect(reading.ingesters)
            replies |= self._ask(reading, dict.fromkeys(others, request))
        return replies

    def _noted(self, reading: ReadSources, asked: Mapping[str, ReadReply | str]) -> dict[str, ReadReply]:
        replies: dict[str, ReadReply] = {}
        for source, reply in asked.items():
            if isinstance(reply, str):
                reading.lose(source, reply)
            else:
                replies[source] = reply
                reading.note_damage(source, reply.damaged)
        return replies


def _for_parts(request: ReadRequest, blocks: Sequence[BlockRef], parts: Sequence[PartSelection] = ()) -> ReadRequest:
    """Return the request for these blocks and parts."""
    return msgspec.structs.replace(request, parts=list(parts), blocks=list(blocks))


def _without_sample_labels(request: ReadRequest, digests: Iterable[ReadReply]) -> ReadRequest | None:
    """Return the request scanning all samples of its processes, or None if it does not select by sample labels."""
    if request.weighting is None:
        return None
    sample_labels = {name for reply in digests for name in reply.strings} - {LABEL_PROFILE_TYPE}
    matchers = matchers_from_json(request.matchers)
    of_processes = [one for one in matchers if one.name not in sample_labels]
    if len(of_processes) == len(matchers):
        return None
    weighting = msgspec.structs.replace(request.weighting, matchers=matchers_to_json(of_processes))
    return msgspec.structs.replace(request, weighting=weighting)


def _nobody(silent: Collection[str]) -> bool:
    """Return True if no source is silent: a plan needs all its sources."""
    return not silent


def _digests_of(source: str, reply: ReadReply) -> list[PartDigest]:
    return [
        PartDigest(
            source,
            one.part_id,
            one.owner,
            u64_column(one.fingerprint),
            i64_column(one.count),
            u64_column(one.digest_hi),
            u64_column(one.digest_lo),
            i64_column(one.min_time_ns),
            i64_column(one.max_time_ns),
            u64_column(one.process) if one.process else None,
        )
        for one in reply.digests
    ]


def _identities_of(source: str, reply: ReadReply) -> list[PartIdentities]:
    return [
        PartIdentities(
            source, one.part_id, one.owner, u64_column(one.fingerprint), u64_column(one.id_hi), u64_column(one.id_lo)
        )
        for one in reply.identities
    ]


def _selection(read: PartRead) -> PartSelection:
    return PartSelection(
        read.part_id,
        u64_bytes(read.whole),
        u64_bytes(read.row_fingerprint),
        u64_bytes(read.row_hi),
        u64_bytes(read.row_lo),
    )
