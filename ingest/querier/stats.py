"""Computes the time range of a tenant's data and the cost of a query, without reading any profiles."""

from collections.abc import Sequence
from dataclasses import astuple

from ingest.querier.fanout import FanoutResult
from ingest.querier.ports import BlockTotals
from ingest.querier.types import DataStats, Extent
from phlareweb.common.time_units import NS_PER_MS


def extent_of(found: FanoutResult, stored: BlockTotals) -> Extent | None:
    """Return the time range of the data in the ingesters and the bucket, or None if there is no data."""
    held = [part for reply in found.replies for part in reply.held if part.max_time_ns >= part.min_time_ns]
    ranges = [(part.min_time_ns, part.max_time_ns) for part in held]
    if stored.blocks:
        ranges.append((stored.min_time_ns, stored.max_time_ns))
    if not ranges:
        return None
    return Extent(min(first for first, _ in ranges) // NS_PER_MS, max(last for _, last in ranges) // NS_PER_MS)


def held_by_ingesters(found: FanoutResult) -> DataStats:
    """Return the number of rows and bytes that ingesters have for a query. Heads and blocks without a matching row are
    skipped.
    """
    replies = [[part for part in reply.held if part.rows] for reply in found.replies]
    held = [part for parts in replies for part in parts]
    return DataStats(
        sources=sum(1 for parts in replies if parts),
        parts=len(held),
        series=sum(part.series for part in held),
        profiles=sum(part.rows for part in held),
        samples=sum(part.samples for part in held),
        size_bytes=sum(part.size_bytes for part in held),
    )


def held_by_bucket(stored: BlockTotals) -> DataStats:
    """Return the rows and bytes of blocks in the bucket. The catalogue has totals only for whole blocks."""
    return DataStats(
        sources=1 if stored.blocks else 0,
        parts=stored.blocks,
        series=stored.series,
        profiles=stored.profiles,
        samples=stored.samples,
        size_bytes=stored.size_bytes,
    )


def owners_of(found: FanoutResult) -> set[str]:
    """Return the ids of the ingesters whose heads or local blocks have matching rows."""
    return {part.owner for reply in found.replies for part in reply.held if part.rows}


def added(holdings: Sequence[DataStats]) -> DataStats:
    """Return the field-by-field sum of the statistics."""
    return DataStats(*(sum(column) for column in zip(*(astuple(stats) for stats in holdings), strict=True)))
