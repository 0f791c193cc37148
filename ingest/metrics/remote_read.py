"""Decodes Prometheus remote read requests, and encodes the responses.

See https://prometheus.io/docs/prometheus/latest/querying/remote_read_api/. Only the response type ``SAMPLES`` is
implemented, because every client supports it.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice, pairwise
from typing import Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from ingest.metrics.histograms import Flags, Histograms, offsets_of
from ingest.metrics.remote_histograms import written_histograms
from ingest.profiles.budget import too_many_items
from ingest.profiles.formats.message_fields import MalformedMessageError, walk
from ingest.profiles.labels.selector import Matcher, charge_matcher
from ingest.profiles.pprof.varint_kernels import BYTES, VARINT
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, Labels
from ingest.text.regex import RegexBudget

#: Prometheus and Thanos send one query per request, with a few matchers.
MAX_QUERIES: Final = 100
MAX_MATCHERS: Final = 100

_SNAPPY: Final = pa.Codec("snappy")
#: Indexed by the protocol's matcher type.
_OPERATORS: Final = ("=", "!=", "=~", "!~")
_NO_REQUEST: Final = Rejection(Reason.BAD_REQUEST, "The body is not a Prometheus remote read request (ReadRequest).")
#: An encoded ``Sample`` with its tag and length. Varints may be padded, so every timestamp takes 7 bytes, which covers
#: 17,000 years.
_SAMPLE: Final = np.dtype(
    [("tag", "u1"), ("size", "u1"), ("value_tag", "u1"), ("value", "<f8"), ("time_tag", "u1"), ("time", "u1", 7)]
)


@dataclass(frozen=True, slots=True)
class RemoteReadQuery:
    """A query for the samples with ``start_ms <= time <= end_ms`` in the series that satisfy all matchers."""

    start_ms: int
    end_ms: int
    matchers: tuple[Matcher, ...]


def read_request(message: bytes) -> Sequence[RemoteReadQuery] | Rejection:
    """Return the queries of a ``prometheus.ReadRequest``."""
    try:
        queries = _spans(message, 0, len(message), 1)
        if len(queries) > MAX_QUERIES:
            return too_many_items("queries", MAX_QUERIES)
        if any(len(_spans(message, start, end, 3)) > MAX_MATCHERS for start, end in queries):
            return too_many_items("matchers in a query", MAX_MATCHERS)
        budget = RegexBudget()
        return [_query(message, start, end, budget) for start, end in queries]
    except MalformedMessageError, IndexError:
        return _NO_REQUEST
    except ValueError as error:  # invalid regular expression
        return Rejection(Reason.BAD_SELECTOR, str(error))


def _spans(message: bytes, start: int, end: int, number: int) -> list[tuple[int, int]]:
    """Return the start and end of each embedded message with this field number.

    Stops after ``max(MAX_QUERIES, MAX_MATCHERS) + 1`` messages, which is enough to detect an exceeded limit.
    """
    fields = walk(message, start, end)
    spans = ((first, last) for field, kind, first, last in fields if (field, kind) == (number, BYTES))
    return list(islice(spans, max(MAX_QUERIES, MAX_MATCHERS) + 1))


def _query(message: bytes, start: int, end: int, budget: RegexBudget) -> RemoteReadQuery:
    times = {1: 0, 2: 0}
    matchers = []
    for field, kind, first, last in walk(message, start, end):
        if kind == VARINT and field in times:
            times[field] = first - (first >> 63 << 64)  # an int64: negative times are in two's complement
        elif (field, kind) == (3, BYTES):
            matchers.append(_matcher(message, first, last, budget))
    return RemoteReadQuery(times[1], times[2], tuple(matchers))


def _matcher(message: bytes, start: int, end: int, budget: RegexBudget) -> Matcher:
    operator, texts = 0, {2: "", 3: ""}
    for field, kind, first, last in walk(message, start, end):
        if kind == BYTES and field in texts:
            texts[field] = message[first:last].decode("utf-8", "surrogateescape")
        elif (field, kind) == (1, VARINT):
            operator = first
    charge_matcher(budget, _OPERATORS[operator], texts[3])
    return Matcher(texts[2], _OPERATORS[operator], texts[3])


def packed_response(results: Iterable[Iterable[bytes]]) -> bytes:
    """Return a ``prometheus.ReadResponse`` with these series for each query, compressed with snappy."""
    message = b"".join(_field(1, b"".join(_field(1, series) for series in found)) for found in results)
    packed: bytes = _SNAPPY.compress(message, asbytes=True)
    return packed


def written_series(
    labels: Sequence[Labels],
    offsets: I64,
    times_ms: I64,
    values: NDArray[np.float64],
    histograms: tuple[Flags, Histograms] | None = None,
) -> Iterator[bytes]:
    """Yield an encoded ``TimeSeries`` for each series that has samples, sorted by labels.

    ``histograms`` is a pair: a mask that marks the histogram samples, and the histograms in sample order.
    """
    written: list[bytes] = []
    before = np.zeros_like(offsets)  # number of histograms before each series
    if histograms is not None:
        is_histogram, table = histograms
        written, before = written_histograms(times_ms[is_histogram], table), offsets_of(is_histogram)[offsets]
        offsets, times_ms, values = offsets - before, times_ms[~is_histogram], values[~is_histogram]
    samples = np.zeros(len(times_ms), _SAMPLE)
    samples["tag"], samples["size"] = 0x12, _SAMPLE.itemsize - 2
    samples["value_tag"], samples["value"], samples["time_tag"] = 0x09, values, 0x10
    septets = (times_ms[:, None] >> np.arange(0, 49, 7)) & 0x7F
    samples["time"] = septets | ([0x80] * 6 + [0])
    bounds = pairwise(offsets.tolist()), pairwise(before.tolist())
    for label_set, (start, end), (first, last) in sorted(zip(labels, *bounds, strict=True)):
        if start < end or first < last:
            named = b"".join([_field(1, _text(1, name) + _text(2, value)) for name, value in label_set])
            yield b"".join((named, samples[start:end].tobytes(), *written[first:last]))


def _text(number: int, text: str) -> bytes:
    return _field(number, text.encode("utf-8", "surrogateescape"))


def _field(number: int, content: bytes) -> bytes:
    """Encode a length-delimited field. ``number`` must be below 16."""
    size, length = len(content), bytearray()
    while size > 0x7F:
        length.append(size & 0x7F | 0x80)
        size >>= 7
    return bytes((number << 3 | 2, *length, size)) + content
