"""Responses in the JSON format of the Prometheus HTTP API."""

from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import compress, pairwise
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from django.http import HttpResponse

from ingest.api.http.json_responses import json_response
from ingest.metrics.histograms import COUNT, SUM, Histograms, offsets_of
from ingest.promql.aggregate import number_text
from ingest.promql.evaluate import Range, Value
from ingest.promql.series import F64, Flags, Labels, QueryError, QuerySyntaxError, Series, Vector
from ingest.scheduling.account import reserve_memory
from ingest.scheduling.cancellation import check_wanted
from phlareweb.common.time_units import MS_PER_SECOND

_TEXTS = pa.large_binary()
#: Limit for the text of a result's float points. One number can have 300 digits, so their count does not bound it.
_MAX_POINTS_BYTES = 256 << 20
#: The text is in memory as lines, as the whole response, and as its compressed form or the web server's copy.
_COPIES = 3
#: Text of a typical point.
_BYTES_PER_POINT = 40
#: Points that are formatted at once. Each is a Python object meanwhile, and the GIL is not released.
_POINTS_PER_BATCH = 50_000

#: The float points or histogram points of one series, already encoded as JSON.
_Line = msgspec.Raw | None


class _ResultSize:
    """Reserves the memory for a result's text, and enforces its limit. Raises QueryError and QueryCancelledError."""

    def __init__(self, points: int, values_bytes: int) -> None:
        self._values_bytes = values_bytes
        self._text_bytes = 0
        reserve_memory(values_bytes + _COPIES * min(_BYTES_PER_POINT * points, _MAX_POINTS_BYTES))

    def add(self, text_bytes: int) -> None:
        check_wanted()
        self._text_bytes += text_bytes
        if self._text_bytes > _MAX_POINTS_BYTES:
            raise QueryError(
                f"the result is larger than {_MAX_POINTS_BYTES >> 20} MiB; choose fewer series or a longer step"
            )
        reserve_memory(self._values_bytes + _COPIES * self._text_bytes)


def success(data: Any, *, warnings: Sequence[str] = (), infos: Sequence[str] = ()) -> HttpResponse:
    """Return a success response with optional warnings and infos."""
    notes = {"warnings": warnings, "infos": infos}
    return json_response(
        {"status": "success", "data": data, **{name: messages for name, messages in notes.items() if messages}}
    )


def limited_success(found: Sequence[Any], limit: int, *, notes: Sequence[str] = ()) -> HttpResponse:
    """Return a success response with the first ``limit`` items. A limit of 0 means all."""
    return success(found[: limit or None], warnings=[*notes, *truncation(found, limit)])


def truncation(found: Sequence[Any], limit: int) -> Sequence[str]:
    """Return the truncation warning if ``found`` has more than ``limit`` items."""
    return ("results truncated due to limit",) if 0 < limit < len(found) else ()


def failure(status: int, kind: str, message: str, **fields: Any) -> HttpResponse:
    """Return an error response with ``kind`` as its ``errorType``, and any additional ``fields``."""
    return json_response({"status": "error", "errorType": kind, "error": _encodable(message), **fields}, status=status)


def syntax_failure(error: QuerySyntaxError) -> HttpResponse:
    """Return the response to an invalid query, with the location of the error."""
    location = {"start": error.start, "end": error.end, "message": _encodable(error.problem)}
    return failure(400, "bad_data", str(error), location=location)


def _encodable(message: str) -> str:
    return message.encode("utf-8", "replace").decode()


def instant(value: Value | Series, time_ms: int, *, are_ordered: bool = False) -> dict[str, Any]:
    """Encode the result of an instant query. Series are sorted by labels unless ``are_ordered`` is set.

    Without sorting, the order of table rows and the colours of series would depend on which ingesters responded.
    """
    time = time_ms / MS_PER_SECOND
    if isinstance(value, str):
        return {"resultType": "string", "result": [time, value]}
    if isinstance(value, np.ndarray):
        return {"resultType": "scalar", "result": [time, number_text(value[0])]}
    if isinstance(value, Series):
        return _matrix(value.labels, _lines(value.floats()), _histogram_lines(value))
    rows = np.flatnonzero(value.present[:, 0]).tolist()
    if not are_ordered:
        rows.sort(key=value.labels.__getitem__)
    cells = value.is_histogram
    histograms = dict(zip(np.flatnonzero(cells[:, 0]).tolist(), _histogram_texts(value.table_of(cells)), strict=True))
    found = [
        {"metric": dict(value.labels[row]), "histogram": [time, msgspec.Raw(histograms[row])]}
        if row in histograms
        else {"metric": dict(value.labels[row]), "value": [time, number_text(value.values[row, 0])]}
        for row in rows
    ]
    return {"resultType": "vector", "result": found}


def over_time(value: Value, when: Range) -> dict[str, Any]:
    """Encode the result of a range query."""
    assert not isinstance(value, str)
    times, whole_line = _written_steps(when)
    if isinstance(value, np.ndarray):
        value = Vector([()], value[None, :], np.ones((1, len(times)), np.bool_))
    floats = value.floats()
    size = _ResultSize(int(np.count_nonzero(value.present)), value.values.nbytes + value.present.nbytes)
    lines: list[_Line] = []
    series_per_batch = max(1, _POINTS_PER_BATCH // len(times))
    for first in range(0, len(floats.labels), series_per_batch):
        rows = slice(first, first + series_per_batch)
        batch = _lines_at_steps(floats.values[rows], floats.present[rows], times, whole_line)
        size.add(sum(map(len, filter(None, batch))))
        lines += batch
    if value.histograms is None:
        return _matrix(value.labels, lines, [None] * len(lines))
    cells = value.is_histogram
    offsets, times_ms = offsets_of(cells.sum(axis=1)), np.broadcast_to(when.steps, cells.shape)[cells]
    histograms = Series(value.labels, offsets, times_ms, value.values[cells], value.histograms_at(cells))
    return _matrix(value.labels, lines, _histogram_lines(histograms))


def _lines_at_steps(values: F64, present: Flags, times: list[bytes], whole_line: bytes) -> list[_Line]:
    """Encode the points of some series. ``times`` and ``whole_line`` are from :func:`_written_steps`."""
    numbers = _number_texts(values[present])
    lines: list[_Line] = []
    first = 0
    for row, count in enumerate(present.sum(axis=1).tolist()):
        own = numbers[first : first + count]
        if count == len(times):
            lines.append(msgspec.Raw(whole_line % tuple(own)))
        else:
            lines.append(msgspec.Raw(b"[%b]" % _pairs(compress(times, present[row].tolist()), own)) if count else None)
        first += count
    return lines


@lru_cache(16)  # the panels of a dashboard share one range
def _written_steps(when: Range) -> tuple[list[bytes], bytes]:
    """Return the encoded step timestamps, and a format string for a series that has a value at every step."""
    times = _encode_numbers(when.steps / MS_PER_SECOND).split(b",")
    return times, b"[[" + b',"%b"],['.join(times) + b',"%b"]]'


def _matrix(labels: Sequence[Labels], floats: Sequence[_Line], histograms: Sequence[_Line]) -> dict[str, Any]:
    """Build a matrix result, sorted by labels. Series without points are omitted."""
    found = []
    for row in sorted(range(len(labels)), key=labels.__getitem__):
        kinds = {"values": floats[row], "histograms": histograms[row]}
        if points := {name: line for name, line in kinds.items() if line is not None}:
            found.append({"metric": dict(labels[row]), **points})
    return {"resultType": "matrix", "result": found}


def _lines(series: Series) -> list[_Line]:
    """Encode raw samples in batches, which may begin and end within a series."""
    size = _ResultSize(len(series.times_ms), series.times_ms.nbytes + series.values.nbytes)
    pieces: list[list[bytes]] = [[] for _ in series.labels]
    for start in range(0, len(series.times_ms), _POINTS_PER_BATCH):
        batch = slice(start, start + _POINTS_PER_BATCH)
        times = _encode_numbers(series.times_ms[batch] / MS_PER_SECOND).split(b",")
        numbers = _number_texts(series.values[batch])
        bounds = np.clip(series.offsets - start, 0, len(times))
        for row in np.flatnonzero(np.diff(bounds)).tolist():
            own = slice(bounds[row], bounds[row + 1])
            pieces[row].append(_pairs(times[own], numbers[own]))
            size.add(len(pieces[row][-1]))
    return [msgspec.Raw(b"[%b]" % b",".join(own)) if own else None for own in pieces]


def _histogram_lines(series: Series) -> list[_Line]:
    if (placed := series.histograms) is None:
        return [None] * len(series.labels)
    times = _encode_numbers(series.times_ms[placed.flags] / MS_PER_SECOND).split(b",")
    points = list(map(b",".join, zip(times, _histogram_texts(placed.table), strict=True)))
    return [
        msgspec.Raw(b"[[" + b"],[".join(points[first:last]) + b"]]") if first < last else None
        for first, last in pairwise(offsets_of(placed.flags)[series.offsets].tolist())
    ]


def _histogram_texts(table: Histograms) -> list[bytes]:
    """Encode each histogram as a JSON object."""
    if not len(table):
        return []
    rows, lower, upper, counts = table.buckets()
    is_custom = table.is_custom[rows]
    has_lower, has_upper = np.where(is_custom, np.isneginf(lower), lower <= 0), is_custom | (upper >= 0)
    # Boundary rule of each bucket: 0 includes the upper bound, 1 the lower bound, 3 both.
    rules = pa.array([b"0", b"1", b"3"], _TEXTS).take(has_lower.astype(np.int8) * (1 + has_upper))
    buckets = _joined(b"[", rules, b',"', _column(lower), b'","', _column(upper), b'","', _column(counts), b'"]')
    offsets = np.searchsorted(rows, np.arange(len(table) + 1))
    lists = pc.binary_join(pa.LargeListArray.from_arrays(offsets, buckets), pa.scalar(b",", _TEXTS))
    ends = pc.if_else(np.diff(offsets) > 0, _joined(b'","buckets":[', lists, b"]}"), pa.scalar(b'"}', _TEXTS))
    counted, summed = (_column(table.heads[:, column]) for column in (COUNT, SUM))
    found: list[bytes] = _joined(b'{"count":"', counted, b'","sum":"', summed, ends).to_pylist()
    return found


def _column(numbers: F64) -> Any:
    """Format histogram numbers as an Arrow array. Very small and very large numbers use exponent notation."""
    bits, places = np.unique(numbers.view(np.uint64), return_inverse=True)
    distinct = bits.view(np.float64)
    texts, sizes = _number_texts(distinct), np.abs(distinct)
    for place in np.flatnonzero(((sizes > 0) & (sizes < 1e-6)) | ((sizes >= 1e21) & (sizes < np.inf))).tolist():
        texts[place] = repr(float(distinct[place])).encode()
    return pa.array(texts, _TEXTS).take(places)


def _joined(*parts: Any) -> Any:
    """Concatenate Arrow string arrays and constant byte strings element by element."""
    return pc.binary_join_element_wise(
        *(pa.scalar(part, _TEXTS) if isinstance(part, bytes) else part for part in (*parts, b""))
    )


def exemplars(series: Labels, found: Sequence[tuple[int, float, Mapping[str, str]]]) -> dict[str, Any]:
    """Encode the exemplars of a series, given as (time, value, labels) tuples."""
    shown = [
        {"labels": own, "value": number_text(value), "timestamp": time_ms / MS_PER_SECOND}
        for time_ms, value, own in found
    ]
    return {"seriesLabels": dict(series), "exemplars": shown}


def _pairs(times: Iterable[bytes], numbers: Iterable[bytes]) -> bytes:
    """Join timestamps and values into the items of a JSON list.

    A response may have a million points, so this function avoids creating a Python object for each point.
    """
    return b"[" + b'"],['.join(map(b',"'.join, zip(times, numbers, strict=True))) + b'"]'


def _number_texts(values: F64) -> list[bytes]:
    """Format values like :func:`number_text`, but faster: encode them as JSON and strip each trailing ``.0``."""
    written = _encode_numbers(values)
    texts = (written + b",").replace(b".0,", b",").split(b",")
    if b"e" in written or b"n" in written:  # an exponent, or null for NaN and infinity
        for place in [place for place, text in enumerate(texts) if b"e" in text or b"n" in text]:
            texts[place] = number_text(values[place]).encode()
    return texts


def _encode_numbers(numbers: F64) -> bytes:
    """Encode numbers as a JSON list without its brackets."""
    return msgspec.json.encode(numbers.tolist())[1:-1]
