"""Converts OpenTelemetry's ``ExponentialHistogramDataPoint`` messages to native histograms."""

from typing import Final

import numpy as np

from ingest.metrics.histograms import COARSEST, COUNT, HEAD_NUMBERS, SCHEMA, SUM, THRESHOLD, ZERO, Flags
from ingest.metrics.sent_histograms import BucketSide, UncheckedHistograms, signed
from ingest.metrics.sent_samples import STALE
from ingest.profiles.formats.message_fields import Fields, ranges
from ingest.profiles.pprof.varint_kernels import FIXED64, VARINT
from ingest.profiles.stacks.columns import I64

_COUNT, _SUM, _SCALE, _ZERO, _POSITIVE, _NEGATIVE, _THRESHOLD = 4, 5, 6, 7, 8, 9, 14
#: The zero threshold that Prometheus' OTLP receiver uses. It is the default for data points without a threshold.
_MIN_THRESHOLD: Final = 1e-128
_LOW_32: Final = 0xFFFF_FFFF


def read_exponential(fields: Fields, series: I64, times_ms: I64, is_stale: Flags) -> UncheckedHistograms:
    """Convert data points to unvalidated histograms, one series per point. Raises MalformedMessageError."""
    count = len(series)
    total, observed, zero, threshold = (
        fields.of(number, FIXED64).bits(count) for number in (_SUM, _COUNT, _ZERO, _THRESHOLD)
    )
    heads = np.zeros((count, HEAD_NUMBERS))
    # Clamp the scale, so that a very coarse scale is not mistaken for the custom bucket schema.
    heads[:, SCHEMA] = np.maximum(signed(fields.of(_SCALE, VARINT).numbers(count)), COARSEST - 1)
    heads[:, THRESHOLD] = np.where(threshold, threshold.view(np.float64), _MIN_THRESHOLD)
    heads[:, ZERO], heads[:, COUNT], heads[:, SUM] = zero, observed, np.where(is_stale, STALE, total).view(np.float64)
    (negative, is_bad), (positive, is_also_bad) = (_side(fields.of(number), count) for number in (_NEGATIVE, _POSITIVE))
    no_bounds = np.zeros(0, np.int64), np.zeros(0)
    return UncheckedHistograms(
        series, times_ms, heads, negative, positive, *no_bounds, np.ones(count, np.bool_), is_bad | is_also_bad
    )


def _side(found: Fields, points: int) -> tuple[BucketSide, Flags]:
    """Decode the positive or the negative buckets of each data point.

    Also returns a mask of the data points in which the buckets field occurs more than once.
    """
    fields = found.inner()
    counts, offsets = fields.repeated(2).lists(len(found))
    sizes = np.diff(offsets)
    # OpenTelemetry indexes a bucket by its lower bound, Prometheus by its upper bound.
    firsts = signed(fields.of(1, VARINT).numbers(len(found)) & _LOW_32) + 1
    side = BucketSide(np.repeat(found.message, sizes), ranges(firsts, sizes), counts.view(np.uint64).astype(np.float64))
    return side, np.bincount(found.message, minlength=points) > 1
