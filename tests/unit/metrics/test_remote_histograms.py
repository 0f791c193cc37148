"""Remote write: native histograms are decoded unchanged or rejected individually. Remote read encodes them."""

import random

import numpy as np
import pytest

from ingest.metrics.remote_read import written_series
from ingest.metrics.remote_write import read_version_1, read_version_2
from ingest.metrics.sent_histograms import MAX_BUCKETS
from ingest.metrics.sent_samples import SentSamples
from ingest.profiles.reasons import Rejection
from tests.support.promql.histograms import Histogram, listed, table_of
from tests.support.writing.native_histograms import message, real, side, whole, zigzag
from tests.support.writing.remote_write import Request2, field, series

SENT = [
    Histogram.parse(text)
    for text in (
        "{{}}",
        "{{schema:3 count:21 sum:-2.5 z_bucket:2 z_bucket_w:0.001 offset:-7 buckets:[5 0 0 1 9] n_buckets:[3 0 1]}}",
        "{{schema:-4 count:1 sum:1 offset:60 buckets:[1] counter_reset_hint:gauge}}",
        "{{schema:-53 count:7 sum:9 custom_values:[-1 0.5 10] buckets:[2 0 0 5] counter_reset_hint:reset}}",
        "{{schema:-53 count:3 sum:9 buckets:[3]}}",
    )
]


def read(*messages: bytes) -> SentSamples:
    found = read_version_1(series({"__name__": "h"}, [], b"".join(field(4, one) for one in messages)))
    assert isinstance(found, SentSamples)
    return found


def histograms(found: SentSamples | Rejection) -> list[Histogram]:
    assert isinstance(found, SentSamples)
    assert found.histograms is not None
    return listed(found.histograms.values)


@pytest.mark.parametrize("is_float", [False, True])
def test_both_protocol_versions_decode_histograms_beside_floats(is_float: bool) -> None:
    messages = [message(one, 10 + number, is_float=is_float) for number, one in enumerate(SENT)]
    first = series({"__name__": "up"}, [(1, 1.0)]) + series({"a": "b"}, [], b"".join(field(4, one) for one in messages))
    second = Request2().add({"__name__": "up"}, [(1, 1.0)])
    second.add({"a": "b"}, [], more=b"".join(field(3, one) for one in messages))
    for found in (read_version_1(first), read_version_2(second.encoded())):
        assert isinstance(found, SentSamples)
        assert found.histograms is not None
        assert (found.offsets.tolist(), found.histograms.offsets.tolist()) == ([0, 1, 1], [0, 0, 5])
        assert (found.histograms.times_ms.tolist(), histograms(found), found.refused) == ([*range(10, 15)], SENT, [])


def test_schema_above_8_is_downscaled_and_the_no_reset_hint_is_dropped() -> None:
    sent = message("{{schema:10 count:15 offset:3 buckets:[1 2 4] n_buckets:[8]}}", 1) + whole(14, 2)
    assert histograms(read(sent)) == [Histogram.parse("{{schema:8 count:15 offset:1 buckets:[3 4] n_buckets:[8]}}")]


@pytest.mark.parametrize(
    ("bad", "why"),
    [
        (message("{{schema:-5}}", 1), "a schema below"),
        (message("{{count:1 buckets:[1]}}", 1) + field(11, whole(2, 2**32 - 1)), "spans that do not fit"),
        (whole(1, 2) + side(11, {5: 1}, is_float=False) + side(11, {-3: 0}, is_float=False), "spans that do not fit"),
        (whole(1, 1) + side(11, {5: 1}, is_float=True), "spans that do not fit"),
        (message("{{count:1 buckets:[2 -1]}}", 1), "a negative count"),
        (message("{{z_bucket_w:NaN}}", 1), "a zero threshold"),
        (whole(1, 1) + side(11, dict.fromkeys(range(MAX_BUCKETS + 1), 1), is_float=False), "more than 16384 buckets"),
        (message("{{schema:-53 custom_values:[2 1]}}", 1), "custom bounds that are not finite and ascending"),
        (message("{{schema:-53 z_bucket_w:1}}", 1), "both custom and exponential"),
        (message("{{}}", 1) + real(16, 1), "both custom and exponential"),
        (whole(1, 1) + whole(4, zigzag(-53)) + side(11, {1: 1}, is_float=False), "a bucket index that is out of range"),
        (whole(1, 1) + side(8, {2**30: 1}, is_float=False), "a bucket index that is out of range"),
        (message("{{count:3 buckets:[1 1]}}", 1), "a count that differs"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_histogram_is_rejected_with_a_reason_and_the_others_are_read(bad: bytes, why: str) -> None:
    found = read(message(SENT[1], 1), bad, message(SENT[3], 2))
    [(rejection, count)] = found.refused
    assert (why in rejection.message, count, histograms(found)) == (True, 1, [SENT[1], SENT[3]])


def test_nan_observations_are_only_in_the_count() -> None:
    assert read(message("{{count:3 sum:NaN buckets:[1 1]}}", 1)).refused == []


def test_corrupted_byte_is_rejected_or_gives_valid_histograms() -> None:
    chance = random.Random(1)
    good = series({"a": "b"}, [], b"".join(field(4, message(one, 1, is_float=one.zero > 0)) for one in SENT))
    readable = 0
    for _ in range(400):
        changed = bytearray(good)
        changed[chance.randrange(len(good))] = chance.randrange(256)
        found = read_version_1(bytes(changed))
        if isinstance(found, SentSamples) and found.histograms is not None:
            readable += len(listed(found.histograms.values)) == found.histograms.offsets[-1]
    assert 100 < readable < 400


def test_histograms_round_trip_from_remote_read_to_remote_write() -> None:
    is_histogram = np.array([True, False, True, True, True, True])
    columns = np.array([0, 3, 6]), 1_700_000_000_000 + np.arange(6), np.arange(6.0)
    written = written_series([(("a", "1"),), (("a", "2"),)], *columns, (is_histogram, table_of(SENT)))
    found = read_version_1(b"".join(field(1, one) for one in written))
    assert isinstance(found, SentSamples)
    assert found.histograms is not None
    assert (found.values.tolist(), histograms(found), found.histograms.offsets.tolist()) == ([1.0], SENT, [0, 2, 5])
    assert found.histograms.times_ms.tolist() == columns[1][is_histogram].tolist()
