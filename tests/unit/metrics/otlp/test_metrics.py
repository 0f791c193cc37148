"""OpenTelemetry metrics become the same series as in Prometheus' own receiver."""

import contextlib
import random
import struct
from typing import Any

import numpy as np

from ingest.api.proto.otlp_metrics_pb2 import ExportMetricsServiceRequest
from ingest.metrics.histograms import SUM
from ingest.metrics.otlp.metrics import read_metrics
from ingest.metrics.sent_samples import STALE, Metadata, SentSamples
from ingest.profiles.formats.message_fields import MalformedMessageError
from ingest.profiles.reasons import Rejection
from tests.support.formats.otlp.metrics import RECORDED, attributes, request
from tests.support.promql.histograms import Histogram, listed
from tests.support.writing.remote_write import field

SHOP = {"job": "eu/shop", "instance": "shop-1"}


def read(message: bytes) -> SentSamples:
    found = read_metrics(message)
    assert isinstance(found, SentSamples)
    return found


def series(message: bytes) -> dict[str, list[tuple[dict[str, str], float]]]:
    """By name of the metric."""
    found = read(message)
    named: dict[str, list[tuple[dict[str, str], float]]] = {}
    for key, value in zip(found.keys, found.values.tolist(), strict=True):
        labels = dict(found.labels_of(key))
        named.setdefault(labels.pop("__name__"), []).append((labels, value))
    return named


def test_python_sdk_request_is_decoded() -> None:
    found = series(RECORDED.read_bytes())
    cart, duration = {**SHOP, "http_route": "/cart"}, "http_server_request_duration_seconds"
    assert found == {
        "process_memory_usage_bytes": [({**SHOP, "kind": "rss"}, 1.5e9)],
        "cache_hits_ratio": [(SHOP, 0.75)],
        "http_server_requests_total": [
            ({**cart, "http_status_code": "200", "cached": "true"}, 3),
            ({**cart, "http_status_code": "500", "cached": "false"}, 1),
        ],
        "queue_length": [(SHOP, -2)],
        f"{duration}_count": [(cart, 4)],
        f"{duration}_sum": [(cart, 20.551)],
        f"{duration}_bucket": [({**cart, "le": le}, n) for le, n in {"0.005": 1, "0.5": 3, "10": 3, "+Inf": 4}.items()],
        "target_info": [({**SHOP, "host_name": "h1", "process_pid": "7"}, 1)],
    }
    message = read(RECORDED.read_bytes())
    assert set(message.times_ms.tolist()) == {1797817422977}
    assert Metadata("http_server_requests_total", "counter", "Requests answered.", "{request}") in message.metadata


def test_gauge_deltas_are_rejected_with_a_hint_and_counter_deltas_are_marked() -> None:
    point: dict[str, Any] = {"time_unix_nano": 10**18, "as_int": 1}
    found = read(
        request(
            {"name": "kept", "sum": {"aggregation_temporality": 2, "data_points": [point]}},
            {"name": "lost", "sum": {"aggregation_temporality": 1, "data_points": [point, point]}},
            {"name": "added", "sum": {"aggregation_temporality": 1, "is_monotonic": True, "data_points": [point]}},
        )
    )
    assert found.deltas is not None
    assert (found.deltas != 0).tolist() == [False, True]
    [(why, count)] = [one for one in found.refused if one[1]]
    assert ("TEMPORALITY_PREFERENCE=cumulative" in why.message, count) == (True, 2)


def test_exponential_histograms_become_native_ones() -> None:
    buckets = {"positive": {"offset": -1, "bucket_counts": [1, 0, 2, 3]}, "negative": {"bucket_counts": [4]}}
    point = {
        "time_unix_nano": 10**18,
        "count": 12,
        "sum": 7,
        "zero_count": 2,
        "attributes": attributes({"a.b": 1}),
        **buckets,
    }
    points = [{**point, "scale": 9}, {**point, "scale": -53}, {**point, "zero_threshold": 0.25}, {**point, "flags": 1}]
    native = {
        "name": "wait",
        "unit": "s",
        "exponential_histogram": {"aggregation_temporality": 2, "data_points": points},
    }
    found = read(request(native, {"name": "up", "gauge": {"data_points": [{"as_int": 1}]}}))
    assert found.histograms is not None
    assert (found.offsets.tolist(), found.histograms.offsets.tolist()) == ([0, 1, 1, 1, 1, 1], [0, 0, 1, 1, 2, 3])
    assert found.labels_of(found.keys[1]) == (("__name__", "wait_seconds"), ("a_b", "1"))
    assert listed(found.histograms.values)[:2] == [
        Histogram.parse(f"count:12 sum:7 z_bucket:2 n_offset:1 n_buckets:[4] {text}")
        for text in ("schema:8 z_bucket_w:1e-128 buckets:[1 2 3]", "z_bucket_w:0.25 buckets:[1 0 2 3]")
    ]
    assert found.histograms.values.heads[2, SUM].view(np.uint64) == STALE
    assert [("schema" in why.message, count) for why, count in found.refused if count] == [(True, 1)]


def illustrated() -> bytes:
    """A histogram and a gauge with exemplars."""

    def traced(value: bytes) -> bytes:
        return b"\x11" + (10**18).to_bytes(8, "little") + value + field(5, b"\xab" * 16)

    def point(exemplars: int, *parts: bytes) -> bytes:
        return b"".join(field(exemplars, part) for part in parts)

    seconds = [traced(b"\x19" + struct.pack("<d", one)) for one in (0.2, 0.5, 7.0)]
    bounds = field(6, struct.pack("<3Q", 1, 1, 1)) + field(7, struct.pack("<2d", 0.5, 1))
    histogram = field(1, b"took") + field(9, field(1, bounds + point(8, *seconds)) + b"\x10\x02")
    number = traced(b"\x31" + struct.pack("<q", 3))
    gauge = field(1, b"n") + field(5, field(1, point(5, number, field(7, b""))))
    return field(1, field(2, field(2, histogram) + field(2, gauge)))


def test_exemplars_with_a_trace_belong_to_their_bucket() -> None:
    found = read(illustrated())
    assert {(dict(found.labels_of(found.keys[one.series])).get("le"), one.value) for one in found.exemplars} == {
        *[("0.5", 0.2), ("0.5", 0.5), ("+Inf", 7.0)],
        (None, 3.0),
    }
    assert {(one.labels, one.time_ms) for one in found.exemplars} == {((("trace_id", "ab" * 16),), 10**12)}


def test_summaries_have_quantiles_and_no_recorded_value_ends_a_series() -> None:
    quantile = {"quantile": 0.5, "value": 7.0}
    message = request(
        {"name": "took", "summary": {"data_points": [{"count": 2, "quantile_values": [quantile]}]}},
        {"name": "gone", "gauge": {"data_points": [{"flags": 1}]}},
    )
    found = series(message)
    assert found["took"] == [({"quantile": "0.5"}, 7)]
    assert (found["took_count"], found["took_sum"]) == ([({}, 2)], [({}, 0)])
    assert read(message).values.view(np.uint64).tolist()[0] == 0x7FF0_0000_0000_0002


def test_attributes_of_every_kind_are_labels_and_one_name_is_one_label() -> None:
    given = attributes(
        {"a.b": "x", "a_b": 1, "list": ["one", 2], "map": {"k": True}, "part": 0.5, "large": 1e20, "": ""}
    )
    message = request({"name": "n", "gauge": {"data_points": [{"as_double": 1, "attributes": given}]}})
    [(labels, _)] = series(message)["n"]
    assert labels == {
        "a_b": "x;1",
        "list": '["one",2]',
        "map": '{"k":true}',
        "part": "0.5",
        "large": "100000000000000000000",
    }


def test_damage_is_rejected_or_read_as_something_else() -> None:
    assert isinstance(read_metrics(RECORDED.read_bytes()[:-1]), Rejection)
    chance = random.Random(5)
    for whole in [RECORDED.read_bytes(), illustrated()] * 200:
        spoiled = bytearray(whole)
        spoiled[chance.randrange(len(whole))] = chance.randrange(256)
        found = read_metrics(bytes(spoiled))
        if isinstance(found, SentSamples):
            with contextlib.suppress(MalformedMessageError):
                [found.labels_of(key) for key in found.keys]


def test_a_short_request_cannot_allocate_more_memory_than_there_is() -> None:
    given = attributes({"long": "a" * 100_000})
    point = {"bucket_counts": [1] * 2000, "explicit_bounds": range(2000), "attributes": given}
    message = request({"name": "n", "histogram": {"aggregation_temporality": 2, "data_points": [point]}})
    assert isinstance(read_metrics(message), Rejection)
    assert read(ExportMetricsServiceRequest().SerializeToString()).keys == []
