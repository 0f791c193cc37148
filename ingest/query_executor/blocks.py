"""Runs read requests on bucket blocks, and caches the results that cover a whole block.

Caching pays off because the web UI repeatedly queries the same month, and blocks are immutable. Each block has its own
cache. The cache key contains the other inputs of a result: the selection, the sample filter and the deletions that
overlap the block.

The cache is not in Redis, because pushes need Redis's memory. Results for a query's whole time range are not cached,
because relative ranges change with every refresh.
"""

import hashlib
from collections.abc import Iterable
from typing import Final

import msgspec

from ingest.profiles.gauges import MAX_GAP_NS, is_settled
from ingest.query_executor.executor import execute_on_all_rows, execute_read
from ingest.query_executor.messages import (
    ReadOp,
    ReadReply,
    ReadRequest,
    decode_reply,
    encode_reply,
    encode_request,
    i64_column,
)
from ingest.query_executor.samples import OF_SAMPLES, execute_sample_read
from ingest.query_executor.series_limit import SeriesCounter, TooManySeriesError
from ingest.query_executor.slices import join_replies
from ingest.query_executor.sums import execute_on_sums
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.block.reader import Block
from ingest.storage.metrics.block import SampleBlock

#: Operations whose results are small but expensive to compute. Per-step function sums are not cached, because the step
#: boundaries shift with the current time.
_CACHEABLE_OPS: Final = frozenset(
    {ReadOp.DIGESTS, ReadOp.MERGE, ReadOp.PROJECT, ReadOp.LABEL_NAMES, ReadOp.LABEL_VALUES}
)
#: Like ``executor.AHEAD_ROWS``. The querier asks only for blocks without replicas, so the result is rarely discarded.
_AHEAD_ROWS: Final = 100_000


def execute_on_blocks(request: ReadRequest, blocks: Iterable[Block], damaged: list[str]) -> ReadReply:
    """Run one request on ``blocks`` like :func:`~ingest.query_executor.executor.execute_read`, using the blocks' result
    caches.
    """
    if request.op in OF_SAMPLES:
        return execute_sample_read(request, (SampleBlock(block, caches_series=True) for block in blocks), damaged)
    if request.sums:
        return execute_on_sums(request, blocks, damaged)
    if request.ahead is not None:
        return _execute_ahead(request, request.ahead, blocks, damaged)
    is_merge = request.op is ReadOp.MERGE
    names_parts = is_merge or request.timestamps
    if (
        not (request.op in _CACHEABLE_OPS or request.timestamps)
        or (is_merge and not request.by_name)
        or request.functions
    ):
        return execute_read(request, blocks, damaged)
    selections = {selection.part_id: selection for selection in request.parts}
    replies, counter = list[ReadReply](), SeriesCounter(request)
    for block in blocks:
        check_wanted()
        selection = selections.pop(block.part_id, None)
        if names_parts and selection is None:
            continue
        if replies and 0 < request.limit <= len(replies[-1].series) + len(replies[-1].strings):
            break
        parts = [] if selection is None else [selection]
        replies.append(_execute_cached(block, msgspec.structs.replace(request, parts=parts, blocks=[])))
        try:
            counter.add(replies[-1])
        except TooManySeriesError as error:
            return ReadReply(excess=error.excess)
    whole = join_replies(replies) if replies else ReadReply()
    gone = sorted(selections) if names_parts else []
    return msgspec.structs.replace(whole, gone=gone, damaged=damaged + whole.damaged)


def _execute_ahead(request: ReadRequest, op: ReadOp, blocks: Iterable[Block], damaged: list[str]) -> ReadReply:
    """Run a digest request. If few rows match, also run ``op`` on all of them."""
    digested, results, rows = [], [], 0
    for block in blocks:
        digested.append(_execute_cached(block, request))
        rows += sum(int(i64_column(digest.count).sum()) for digest in digested[-1].digests)
        if digested[-1].digests and rows <= _AHEAD_ROWS:
            results.append(execute_on_all_rows(msgspec.structs.replace(request, op=op), [block], []))
    digests = join_replies([*digested, ReadReply(damaged=damaged)])
    if rows > _AHEAD_ROWS or not results or any(reply.damaged for reply in (digests, *results)):
        return digests
    return msgspec.structs.replace(join_replies(results), digests=digests.digests, whole=digests.whole)


def _execute_cached(block: Block, request: ReadRequest) -> ReadReply:
    """Run a request on one block, or return the cached reply."""
    if not _is_cacheable(block, request):
        return execute_read(request, [block])
    key = _cache_key(block, request)
    cached = block.results.get(key)
    if cached is not None:
        return decode_reply(cached)
    reply = execute_read(request, [block])
    if not (reply.damaged or reply.excess):
        block.results.put(key, encode_reply(reply))
    return reply


def _is_cacheable(block: Block, request: ReadRequest) -> bool:
    """Return whether the reply for a block is independent of both the request's time range and the current time."""
    weighting = request.weighting
    if weighting is None or request.op is not ReadOp.MERGE:
        start_ns, end_ns = request.scan_range
        return start_ns <= block.min_time_ns and block.max_time_ns < end_ns
    is_inside = request.start_ns <= block.min_time_ns and block.max_time_ns + MAX_GAP_NS <= request.end_ns
    return weighting.is_gauge and is_inside and is_settled(block.max_time_ns, weighting.now_ns)


def _cache_key(block: Block, request: ReadRequest) -> bytes:
    """Return the cache key for a result over a whole block.

    The range and the timeline steps are left out, because they shift with the current time.
    """
    deleted = [deletion for deletion in request.deleted if deletion.overlaps(block.min_time_ns, block.max_time_ns)]
    weighting = request.weighting
    canonical = ReadRequest(
        request.op,
        request.tenant,
        request.matchers,
        0,
        0,
        parts=request.parts,
        labels=request.labels,
        choice=request.choice,
        deleted=deleted,
        costs=request.costs,
        weighting=weighting and msgspec.structs.replace(weighting, start_ns=0, end_ns=0, now_ns=0),
        timestamps=request.timestamps,
        limit=request.limit,
        min_values=request.min_values,
        estimates=request.estimates,
    )
    return hashlib.blake2b(encode_request(canonical), digest_size=16).digest()
