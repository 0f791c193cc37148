"""Validates and normalizes incoming native histograms, for all protocols."""

from collections.abc import Iterator
from typing import Final, NamedTuple

import numpy as np

from ingest.metrics.histograms import (
    COARSEST,
    COUNT,
    CUSTOM,
    F64,
    FINEST,
    GAUGE,
    HINT,
    KEY_BASE,
    NO_HINT,
    RESET,
    SCHEMA,
    SUM,
    THRESHOLD,
    ZERO,
    Flags,
    Histograms,
    offsets_of,
)
from ingest.metrics.sent_samples import STALE, SentHistograms
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64

#: Maximum number of buckets per histogram. This covers 19 orders of magnitude at the finest schema. SDKs use at most
#: 160 buckets.
MAX_BUCKETS: Final = 16_384
#: The finest accepted schema. Schemas finer than PromQL supports are reduced by merging buckets.
_FINEST_SENT: Final = 52
#: Relative tolerance when comparing counts, because sums above 2 ** 53 are rounded.
_TOLERANCE: Final = 1e-14


class BucketSide(NamedTuple):
    """The buckets on one side (positive or negative) of a set of histograms, sorted by histogram and then by index."""

    rows: I64  #: each bucket's histogram index
    indices: I64
    counts: F64

    def joined(self, other: BucketSide) -> BucketSide:
        """Return these buckets followed by ``other``."""
        return BucketSide(
            np.append(self.rows, other.rows),
            np.append(self.indices, other.indices),
            np.append(self.counts, other.counts),
        )


class UncheckedHistograms(NamedTuple):
    """Decoded histograms that have not been validated yet."""

    series: I64  #: each histogram's series index in the request, ascending
    times_ms: I64
    heads: F64  #: see :mod:`ingest.metrics.histograms`
    negative: BucketSide
    positive: BucketSide
    bound_rows: I64  #: the histogram of each custom bound, ascending
    bounds: F64
    is_counted: Flags  #: integer histograms, whose buckets must add up to their count
    is_malformed: Flags  #: histograms whose bucket indexes could not be determined


def validate_histograms(draft: UncheckedHistograms, series: int) -> tuple[SentHistograms, list[tuple[Rejection, int]]]:
    """Return the valid histograms, and (rejection, count) pairs for the invalid histograms.

    ``series`` is the number of series in the request.
    """
    has_ended = draft.heads[:, SUM].view(np.uint64) == STALE  # stale markers are not validated
    is_good, rejected = ~has_ended, []
    for why, is_bad in _faults(draft):
        if count := int((is_bad & is_good).sum()):
            rejected.append((Rejection(Reason.BAD_REQUEST, f"A native histogram has {why}."), count))
            is_good &= ~is_bad
    selected = is_good | has_ended
    offsets = np.searchsorted(draft.series[selected], np.arange(series + 1))
    return SentHistograms(offsets, draft.times_ms[selected], _histograms(draft, is_good)[selected]), rejected


def _faults(draft: UncheckedHistograms) -> Iterator[tuple[str, Flags]]:
    """Yield each kind of validation error, with a mask of the histograms that have this error."""
    heads = draft.heads
    rows, indices, counts = draft.negative.joined(draft.positive)

    def number(of: I64) -> I64:
        return np.bincount(of, minlength=len(heads))

    schemas, is_custom = heads[:, SCHEMA], heads[:, SCHEMA] == CUSTOM
    is_exponential = (schemas >= COARSEST) & (schemas <= _FINEST_SENT)
    yield f"a schema below {COARSEST} or above {_FINEST_SENT}", ~(is_custom | is_exponential)
    yield "spans that do not fit its buckets", draft.is_malformed
    yield "a negative count", (heads[:, [ZERO, COUNT]] < 0).any(axis=1) | (number(rows[counts < 0]) > 0)
    yield "a zero threshold that is negative or NaN", ~(heads[:, THRESHOLD] >= 0)
    bounds = number(draft.bound_rows)
    yield f"more than {MAX_BUCKETS} buckets", np.maximum(number(rows[counts != 0]), bounds + 1) > MAX_BUCKETS
    is_unordered = ~(draft.bounds < np.inf)
    is_unordered[1:] |= (np.diff(draft.bound_rows) == 0) & ~(draft.bounds[1:] > draft.bounds[:-1])
    yield "custom bounds that are not finite and ascending", number(draft.bound_rows[is_unordered]) > 0
    has_exponential = (heads[:, [THRESHOLD, ZERO]] != 0).any(axis=1) | (number(draft.negative.rows) > 0)
    yield "both custom and exponential buckets", np.where(is_custom, has_exponential, bounds > 0)
    is_outside = np.where(
        is_custom[rows], (indices < 0) | (indices > bounds[rows]), np.abs(_coarser(indices, schemas[rows])) >= KEY_BASE
    )
    yield "a bucket index that is out of range", number(rows[is_outside]) > 0
    missing = heads[:, COUNT] - heads[:, ZERO] - np.bincount(rows, counts, len(heads))
    missing = np.where(np.isnan(heads[:, SUM]), -missing, np.abs(missing))  # NaN observations are in no bucket
    yield (
        "a count that differs from the sum of its buckets",
        draft.is_counted & (missing > _TOLERANCE * heads[:, COUNT]),
    )


def _coarser(indices: I64, schemas: F64) -> I64:
    """Reduce the resolution of histograms whose schema is higher than supported, by converting their bucket indexes.

    The bucket indexes of all other histograms are unchanged.
    """
    shifts = np.clip(schemas - FINEST, 0, _FINEST_SENT).astype(np.int64)
    return ((indices - 1) >> shifts) + 1


def _histograms(draft: UncheckedHistograms, is_good: Flags) -> Histograms:
    """Build all histograms. Histograms that are not marked in ``is_good`` get no buckets."""
    heads = draft.heads.copy()
    is_custom = is_good & (heads[:, SCHEMA] == CUSTOM)
    parts = [_custom(draft, is_custom)]
    for sign, side in ((-1, draft.negative), (1, draft.positive)):
        selected = np.flatnonzero((is_good & ~is_custom)[side.rows] & (side.counts != 0))[::sign]
        indices = _coarser(side.indices[selected], heads[side.rows[selected], SCHEMA])
        parts.append((side.rows[selected], (sign * (indices + KEY_BASE)).astype(np.float64), side.counts[selected]))
    rows, keys, counts = map(np.concatenate, zip(*parts, strict=True))
    order = np.argsort(rows, kind="stable")
    rows, keys = rows[order], keys[order]
    is_first = np.ones(len(rows), np.bool_)
    is_first[1:] = (rows[1:] != rows[:-1]) | (keys[1:] != keys[:-1])
    first = np.flatnonzero(is_first)
    heads[:, SCHEMA] = np.minimum(heads[:, SCHEMA], FINEST)
    # Drop "no reset" hints: they refer to the previous sample, which may be lost or deleted.
    heads[~np.isin(heads[:, HINT], (RESET, GAUGE)), HINT] = NO_HINT
    offsets = np.searchsorted(rows[first], np.arange(len(heads) + 1))
    return Histograms(heads, offsets, keys[first], np.add.reduceat(counts[order], first))


def _custom(draft: UncheckedHistograms, is_custom: Flags) -> tuple[I64, F64, F64]:
    """Return all custom buckets as three arrays: each bucket's histogram index, its key and its count."""
    selected = is_custom[draft.bound_rows]
    sizes = np.bincount(draft.bound_rows[selected], minlength=len(is_custom))
    keys = np.insert(draft.bounds[selected], np.cumsum(sizes)[is_custom], np.inf)
    sizes += is_custom
    counts, (rows, indices, sent) = np.zeros(len(keys)), draft.positive
    here = is_custom[rows]
    counts[offsets_of(sizes)[rows[here]] + indices[here]] = sent[here]
    return np.repeat(np.arange(len(sizes)), sizes), keys, counts


def signed(zigzag: I64) -> I64:
    """Decode zigzag-encoded integers (protobuf's ``sint``)."""
    return (zigzag.view(np.uint64) >> np.uint64(1)).view(np.int64) ^ -(zigzag & 1)


def running_sums(numbers: I64, offsets: I64) -> I64:
    """Return the cumulative sums of ``numbers``, restarting at each index in ``offsets``."""
    sums = offsets_of(numbers)
    found: I64 = sums[1:] - np.repeat(sums[offsets[:-1]], np.diff(offsets))
    return found
