"""The protocol-independent form of incoming metric samples, before their labels are decoded."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.metrics.histograms import Histograms
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import I64, Labels

#: Maximum number of exemplars read per request, sampled evenly from it.
MAX_EXEMPLARS: Final = 20
#: The length to which each field of a metric's metadata is truncated when it is stored.
MAX_METADATA_CHARS: Final = 500
#: The bits of Prometheus' stale marker, in a sample's value or a histogram's sum.
STALE: Final = np.uint64(0x7FF0_0000_0000_0002)


class Metadata(NamedTuple):
    """Type, description and unit of a metric."""

    metric: str
    type: str  #: a Prometheus metric type, such as ``counter``
    help: str
    unit: str


class Exemplar(NamedTuple):
    """An example observation, with labels that link it to a trace."""

    series: int  #: index of its series in the request
    labels: Labels  #: the exemplar's own labels, such as ``trace_id``
    time_ms: int
    value: float


class SentHistograms(NamedTuple):
    """The native histograms of a request, grouped by series."""

    offsets: I64  #: int64[series + 1], of all series of the request
    times_ms: I64
    values: Histograms


@dataclass(frozen=True, slots=True)
class SentSamples:
    """The samples of a request, grouped by series."""

    keys: Sequence[bytes]  #: the encoded labels of each series, which are the same in every request
    labels_of: Callable[[bytes], Labels]
    """A function that decodes a series key to labels. The labels are sorted by name, and empty values are omitted.
    Invalid UTF-8 becomes lone surrogates. Raises MalformedMessageError.
    """
    offsets: I64  #: int64[series + 1], the first is 0
    times_ms: I64  #: int64[n]
    values: NDArray[np.float64]  #: float64[n], bit-exact, because the stale marker is a specific NaN
    refused: Sequence[tuple[Rejection, int]] = ()  #: (rejection, count) pairs for the samples that were dropped
    metadata: Sequence[Metadata] = ()
    exemplars: Sequence[Exemplar] = ()
    histograms: SentHistograms | None = None
    deltas: I64 | None = None
    """One int64 per series: 0 for a cumulative series, and a non-zero id for a delta series.

    The id identifies the sample's time interval more precisely than the sample's timestamp does.
    """
