"""Remote read requests are decoded, and samples are encoded so that clients can read them."""

import math
import struct

import numpy as np
import pytest

from ingest.metrics.remote_read import RemoteReadQuery, packed_response, read_request, written_series
from ingest.metrics.remote_write import unpack_snappy
from ingest.profiles.formats.message_fields import walk
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.reasons import Rejection
from tests.support.writing.remote_write import field, varint


def query(start_ms: int, end_ms: int, *matchers: tuple[int, bytes, bytes]) -> bytes:
    found = [field(3, b"\x08" + varint(kind) + field(2, name) + field(3, value)) for kind, name, value in matchers]
    return field(1, b"\x08" + varint(start_ms) + b"\x10" + varint(end_ms) + b"".join(found))


def test_each_query_of_a_request_is_read() -> None:
    message = query(1, 5000, (0, b"__name__", b"up"), (3, b"job", b"a|b")) + query(7, 9) + b"\x10\x01"
    conditions = (Matcher("__name__", "=", "up"), Matcher("job", "!~", "a|b"))
    assert read_request(message) == [RemoteReadQuery(1, 5000, conditions), RemoteReadQuery(7, 9, ())]


def test_times_before_1970_are_negative() -> None:
    assert read_request(query(-(1 << 63), -1)) == [RemoteReadQuery(-(1 << 63), -1, ())]


@pytest.mark.parametrize(
    "message",
    [b"\x0a\x7f", query(1, 2, (9, b"a", b"b")), query(1, 2, (2, b"a", b"("))],
    ids=["cut", "operator", "regex"],
)
def test_invalid_request_is_rejected(message: bytes) -> None:
    assert isinstance(read_request(message), Rejection)


def test_samples_are_written_as_they_are() -> None:
    times = np.array([1, 1_790_000_000_123, 1_790_000_000_124])
    values = np.array([0.0, -1.5, math.inf])
    series = [(("__name__", "up"), ("job", "ü")), (("__name__", "none"),), (("__name__", "down"),)]
    packed = packed_response([written_series(series, np.array([0, 1, 1, 3]), times, values), []])
    message = unpack_snappy(packed, 1000)
    assert isinstance(message, bytes)
    results = [message[start:end] for _, _, start, end in walk(message, 0, len(message))]
    found = []
    for _, _, start, end in walk(results[0], 0, len(results[0])):
        one = results[0][start:end]
        parts = [(number, one[first:last]) for number, _, first, last in walk(one, 0, len(one))]
        labels = [
            b"=".join(text[a:b] for _, _, a, b in walk(text, 0, len(text))) for number, text in parts if number == 1
        ]
        samples = []
        for text in (text for number, text in parts if number == 2):
            (_, _, at, _), (_, _, time_ms, _) = walk(text, 0, len(text))
            samples.append((time_ms, *struct.unpack_from("<d", text, at)))
        found.append((labels, samples))
    assert found == [
        ([b"__name__=down"], [(1_790_000_000_123, -1.5), (1_790_000_000_124, math.inf)]),
        ([b"__name__=up", "job=ü".encode()], [(1, 0.0)]),
    ]
    assert results[1] == b"", "a query without samples has a result too"
