"""Samples of series as senders of metrics have them, whatever the protocol: the labels are not looked at yet."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.metrics.histograms import Histograms
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import I64, Labels

#: Exemplars of a request that are looked at, from all parts of it.
MOST_EXEMPLARS: Final = 20
#: Bits of the value, or of the sum of a histogram, with which Prometheus says that a series ended.
STALE: Final = np.uint64(0x7FF0_0000_0000_0002)


class Metadata(NamedTuple):
    """Type, description and unit of a metric."""

    metric: str
    type: str  #: a word of Prometheus, such as ``counter``
    help: str
    unit: str


class Exemplar(NamedTuple):
    """A value with what leads to its cause."""

    series: int  #: number of the series that it is of
    labels: Labels  #: its own, such as ``trace_id``
    time_ms: int
    value: float


class SentHistograms(NamedTuple):
    """The native histograms of a request; those of a series lie side by side."""

    offsets: I64  #: int64[series + 1], of all series of the request
    times_ms: I64
    values: Histograms


@dataclass(frozen=True, slots=True)
class SentSamples:
    """The samples of a request; those of a series lie side by side."""

    keys: Sequence[bytes]  #: what says the labels of each series: senders repeat it with every request
    labels_of: Callable[[bytes], Labels]
    """Reads a key: labels by name, without empty values; what is no UTF-8 has lone surrogates. Raises
    MalformedMessageError.
    """
    offsets: I64  #: int64[series + 1], the first is 0
    times_ms: I64  #: int64[n]
    values: NDArray[np.float64]  #: float64[n], with the bits as they came: one NaN says that a series ended
    refused: Sequence[tuple[Rejection, int]] = ()  #: why some samples are not among these, and how many
    metadata: Sequence[Metadata] = ()
    exemplars: Sequence[Exemplar] = ()
    histograms: SentHistograms | None = None
    deltas: I64 | None = None
    """int64[series]: 0, or the series has a delta, what was counted since its last sample; then a number that tells its
    period from others more exactly than its time does."""
