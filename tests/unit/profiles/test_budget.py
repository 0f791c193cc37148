"""All compressed streams of a request share one budget, whatever their codec."""

import gzip
import random
import tracemalloc

import pyarrow as pa
import pytest

from ingest.profiles.budget import (
    CURRENT_BUDGET,
    MAX_RESPONSE_BYTES,
    MAX_VALUES,
    MIN_INFLATED_BYTES,
    RequestBudget,
    allow_body,
    check_json_values,
    check_response,
)
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.unpack import unpack
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.reasons import Reason, Rejection

MIB = 1 << 20
CODECS = ["gzip", "zstd", "lz4"]


def compressed(codec: str, content: bytes) -> bytes:
    sink = pa.BufferOutputStream()
    with pa.CompressedOutputStream(sink, codec) as stream:
        stream.write(content)
    return sink.getvalue().to_pybytes()


@pytest.mark.parametrize("codec", ["gzip", "zstd"])
def test_a_stream_is_limited_by_its_ratio(codec: str) -> None:
    with pytest.raises(ConversionError, match="max_decompression_ratio"):
        unpack(compressed(codec, bytes(8 * MIB)), DEFAULT_LIMITS)


@pytest.mark.parametrize("codec", CODECS)
def test_streams_are_accepted_until_their_total_exceeds_the_budget(codec: str) -> None:
    with RequestBudget(received_bytes=1000):
        for _ in range(MIN_INFLATED_BYTES // MIB):
            assert len(unpack(compressed(codec, bytes(MIB)), DEFAULT_LIMITS)) == MIB
        with pytest.raises(ConversionError, match="in total"):
            unpack(compressed(codec, b"x"), DEFAULT_LIMITS)
    assert CURRENT_BUDGET.get() is None


@pytest.mark.parametrize("codec", CODECS)
def test_a_damaged_stream_is_charged_too(codec: str) -> None:
    with RequestBudget() as budget, pytest.raises(ConversionError):
        unpack(compressed(codec, bytes(MIB // 2))[:-4] + b"\xff" * 4, DEFAULT_LIMITS)
    assert budget.inflated_bytes >= MIB // 2


def test_a_stream_that_is_read_twice_in_a_row_counts_once() -> None:
    stream = gzip.compress(bytes(1000))
    with RequestBudget() as budget:
        assert gunzip_bounded(stream, MIB) == gunzip_bounded(stream, MIB) == bytes(1000)
    assert budget.inflated_bytes == 1000


@pytest.mark.parametrize(("received_bytes", "limit_bytes"), [(1, 32 * MIB), (MIB, 100 * MIB), (9 * MIB, 200 * MIB)])
def test_the_budget_grows_with_the_body_up_to_the_limit_of_the_endpoint(received_bytes: int, limit_bytes: int) -> None:
    with RequestBudget(received_bytes) as budget:
        allow_body(200 * MIB)
    assert budget.remaining_bytes(max_ratio=100) == limit_bytes


@pytest.mark.parametrize("size_bytes", [16 * MIB, 16 * MIB + 1, 16 * MIB + 2, 40 * MIB])
def test_content_that_is_measured_first_is_returned_whole(size_bytes: int) -> None:
    content = (random.Random(1).randbytes(1021) * (size_bytes // 1021 + 1))[:size_bytes]
    for stream in (gzip.compress(content, 1), gzip.compress(content[:-9], 1) + gzip.compress(content[-9:])):
        is_whole = gunzip_bounded(stream, size_bytes, max_ratio=1032) == content
        assert is_whole
        assert gunzip_bounded(stream, size_bytes - 1, max_ratio=1032).reason is Reason.DECOMPRESSED_TOO_LARGE
        assert gunzip_bounded(stream[:-1], size_bytes, max_ratio=1032).reason is Reason.BAD_GZIP


def test_a_bomb_is_rejected_without_holding_its_content() -> None:
    bomb = gzip.compress(bytes(8 * MIB)) * 40
    tracemalloc.start()
    try:
        result = gunzip_bounded(bomb, 256 * MIB, max_ratio=1032)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert (isinstance(result, Rejection), peak_bytes < 64 * MIB) == (True, True)


def test_json_is_limited_by_its_values_and_not_by_its_size() -> None:
    assert check_json_values(b'{"profile": "%s"}' % (b"A" * 5 * MAX_VALUES)) is None
    assert check_json_values(b"[%s0]" % (b"0," * MAX_VALUES)) is not None


def test_a_response_above_the_limit_is_a_query_limit() -> None:
    assert check_response(MAX_RESPONSE_BYTES) is None
    assert check_response(MAX_RESPONSE_BYTES + 1).reason is Reason.QUERY_LIMIT
