"""Finds out whose profiles an encoded push request has, so that its loss can be counted."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress

from phlareweb.agent.schemas import RUNS

#: Stands for the services of a damaged request.
UNKNOWN_SERVICE = "[unknown service]"
_SERIES_FIELD = _LABEL_FIELD = 1


def runs_by_service(body: bytes) -> Counter[str]:
    """Return the number of runs of each service in a request of ``encode_push_request``. It may be 0."""
    runs: Counter[str] = Counter()
    with suppress(IndexError, KeyError):
        for series in _values(memoryview(body), _SERIES_FIELD):
            pairs = [dict(_fields(pair)) for pair in _values(series, _LABEL_FIELD)]
            labels = {bytes(pair[1]): bytes(pair.get(2, b"")).decode(errors="replace") for pair in pairs}
            runs[labels[b"service_name"]] += labels[b"__name__"] == RUNS.name
    return runs or Counter({UNKNOWN_SERVICE: 0})


def _values(message: memoryview, number: int) -> Iterator[memoryview]:
    return (value for field, value in _fields(message) if field == number)


def _fields(message: memoryview) -> Iterator[tuple[int, memoryview]]:
    """Yield the numbers and values of a message that has only length-delimited fields with numbers below 16."""
    position = 0
    while position < len(message):
        number, size, shift = message[position] >> 3, 0, 0
        while True:
            position += 1
            size |= (message[position] & 0x7F) << shift
            shift += 7
            if message[position] < 0x80 or shift > 35:
                break
        yield number, message[position + 1 : position + 1 + size]
        position += 1 + size
