"""Splits a request that covers many bucket blocks into slices, one per worker task, and merges the replies.

A worker handles one slice at a time, so the slice size determines how long other queries wait.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from operator import attrgetter
from typing import Any

import msgspec
import numpy as np

from ingest.profiles.coverage import Coverage
from ingest.profiles.record.record import decode_stack_profile, encode_stack_profile
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.profiles.stacks.weighted_sum import merge_weighted
from ingest.query_executor.messages import BlockRef, PartSelection, ReadOp, ReadReply, ReadRequest, u64_column

#: Maximum blocks and selected bytes per slice. A larger block gets its own slice. Larger slices make short queries wait
#: longer behind long queries; ``make bench ARGS=shared_reads`` measures this.
SLICE_BLOCKS = 4
SLICE_BYTES = 2 << 20
#: Sum blocks per slice: a week.
SLICE_SUMS = 8
#: Operations that read no samples. Their slices have more blocks, because each slice costs a message. The byte limit
#: matters only if a worker must download the blocks first.
LIGHT = frozenset({
    ReadOp.DIGESTS, ReadOp.IDENTITIES, ReadOp.HELD, ReadOp.PROJECT, ReadOp.LABEL_NAMES, ReadOp.LABEL_VALUES,
})  # fmt: skip
LIGHT_TIMES = 8
LIGHT_BYTES = 512 << 20
#: A selection with at most this share of a block's series, such as one service of many, counts as half a block.
#: Larger slices would save messages, but leave all threads but one idle.
NARROW = 1 / 8
#: The lists of a reply whose entries the querier combines itself, so that joining only concatenates them.
_CONCATENATED = (
    "gone", "damaged", "whole", "held", "digests", "identities", "timestamps", "points", "integrals", "totals",
    "functions", "costs", "cardinalities", "samples", "weights",
)  # fmt: skip


def split_request(request: ReadRequest) -> list[ReadRequest]:
    """Split ``request`` into one or more requests, each for a consecutive subset of its blocks."""
    if request.sums:
        starts = range(0, len(request.sums), SLICE_SUMS)
        return [msgspec.structs.replace(request, sums=request.sums[at : at + SLICE_SUMS]) for at in starts]
    if len(request.blocks) < 2:
        return [request]
    selections = {part.part_id: part for part in request.parts}
    slices = []
    most = (LIGHT_TIMES * SLICE_BLOCKS, LIGHT_BYTES) if request.op in LIGHT else (SLICE_BLOCKS, SLICE_BYTES)
    runs = list(_runs(request.blocks, selections, *most))
    request = request.shared_by(len(runs))
    for blocks in runs:
        parts = [selections[block.part_id] for block in blocks if block.part_id in selections]
        slices.append(msgspec.structs.replace(request, blocks=blocks, parts=parts))
    return slices


def join_replies(replies: Sequence[ReadReply]) -> ReadReply:
    """Merge the replies to all slices. Apart from ordering, the result is the same as for the unsliced request."""
    if len(replies) == 1:
        return replies[0]
    profile, weight = merged_profiles(replies)
    lists: dict[str, Any] = {name: _all(map(attrgetter(name), replies)) for name in _CONCATENATED}
    return ReadReply(
        **lists,
        rows=sum(reply.rows for reply in replies),
        profile=b"" if profile is None else encode_stack_profile(profile),
        weight=weight,
        coverage=_coverage(replies),
        series=_distinct_series(replies),
        strings=_each_once(reply.strings for reply in replies),
        values=_value_range(replies),
        sampled=_joined_sampled(replies),
        excess=next((reply.excess for reply in replies if reply.excess), None),
        has_merged_senders=any(reply.has_merged_senders for reply in replies),
    )


def merged_profiles(replies: Sequence[ReadReply]) -> tuple[StackProfile | None, float]:
    """Return the merged profile of the replies and its time weight.

    The profile is None if no reply has a profile. The weight is 0 if the values are plain sums.
    """
    with_profile = [reply for reply in replies if reply.profile]
    profiles = (decode_stack_profile(reply.profile) for reply in with_profile)
    if not any(reply.weight for reply in with_profile):
        return merge_profiles(profiles) if with_profile else None, 0.0
    return merge_weighted(zip(profiles, (reply.weight for reply in with_profile), strict=True))


def _distinct_series(replies: Sequence[ReadReply]) -> list[msgspec.Raw]:
    """Equal labels have equal encodings, so they need not be decoded."""
    return [msgspec.Raw(encoded) for encoded in _each_once(map(bytes, reply.series) for reply in replies)]


def _value_range(replies: Sequence[ReadReply]) -> tuple[int, int] | None:
    ranges = [reply.values for reply in replies if reply.values is not None]
    if not ranges:
        return None
    return min(low for low, _ in ranges), max(high for _, high in ranges)


def _joined_sampled(replies: Sequence[ReadReply]) -> list[ReadReply]:
    sampled = _all(reply.sampled for reply in replies)
    return [join_replies(sampled)] if sampled else []


def _coverage(replies: Sequence[ReadReply]) -> bytes:
    """Return the union of the time ranges that the replies cover."""
    covered = [Coverage.from_bytes(reply.coverage) for reply in replies if reply.coverage]
    return Coverage.union(covered).to_bytes() if covered else b""


def _runs(
    blocks: Sequence[BlockRef], selections: Mapping[str, PartSelection], most_blocks: int, most_bytes: int
) -> Iterator[list[BlockRef]]:
    run: list[BlockRef] = []
    count, size_bytes = 0.0, 0.0
    for block in blocks:
        more, more_bytes = _cost(block, selections.get(block.part_id))
        if run and (count + more > most_blocks or size_bytes + more_bytes > most_bytes):
            yield run
            run, count, size_bytes = [], 0, 0
        run.append(block)
        count, size_bytes = count + more, size_bytes + more_bytes
    yield run


def _cost(block: BlockRef, selection: PartSelection | None) -> tuple[float, float]:
    """Estimate the work for a selection in blocks and in bytes, from its share of the series."""
    if selection is None or not block.series:
        return 1, block.size_bytes
    share = (len(u64_column(selection.whole)) + len(np.unique(u64_column(selection.row_fingerprint)))) / block.series
    if share > NARROW:
        return 1, share * block.size_bytes
    # A sample takes about one byte. The rest of a larger block is span ids, which few queries read.
    return 1 / 2, share * min(block.size_bytes, block.samples or block.size_bytes)


def _all[T](lists: Iterable[list[T]]) -> list[T]:
    return list(chain.from_iterable(lists))


def _each_once[T](lists: Iterable[Iterable[T]]) -> list[T]:
    return list(dict.fromkeys(chain.from_iterable(lists)))
