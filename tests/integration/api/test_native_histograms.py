"""A Prometheus that scrapes native histograms and remote-writes them returns the same results as this server."""

import json
import math
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from ingest.metrics.remote_write import read_version_1, unpack_snappy
from ingest.metrics.sent_samples import SentSamples
from ingest.profiles.formats.message_fields import Fields
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.formats.otlp.metrics import request
from tests.support.promql.histograms import listed
from tests.support.promql.native_exporter import NativeExporter
from tests.support.promql.prometheus_servers import PROMETHEUS, Api, prometheus
from tests.support.waiting import wait_for
from tests.support.writing.native_histograms import whole
from tests.support.writing.remote_write import field, snappy

pytestmark = pytest.mark.integration

#: Before version 3, Prometheus had no other histogram functions and interpolated linearly within a bucket. Quantiles
#: and fractions are therefore taken at bucket bounds. Each range covers all samples or starts between two samples.
EXPRESSIONS = """
H
H[5m]
H offset 7s or H
rate(H[8s])
increase(H[8s])
sum(H)
sum by (job) (rate(H[8s]))
H{kind="steady"} + ignoring (kind) H{kind="coarser"}
histogram_count(H)
histogram_sum(rate(H[8s]))
histogram_quantile(0, H)
histogram_quantile(1, H)
histogram_fraction(0.25, 4, sum(rate(H[8s])))
histogram_fraction(-2, 0, H)
count(H)
H_floats[5m]
rate(H_floats[8s])
""".replace("H", "native_wait_seconds").strip().splitlines()  # fmt: skip


def difference(one: Any, other: Any) -> str:
    """Return the first difference between two results, ignoring floating-point rounding."""
    if isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
        return next((f"{key}: {found}" for key in one if (found := difference(one[key], other[key]))), "")
    if isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        return next(
            (f"{at}: {found}" for at, found in enumerate(map(difference, one, other, strict=False)) if found), ""
        )
    if one == other or (isinstance(one, str) and math.isclose(float(one), float(other), rel_tol=1e-9)):
        return ""
    return f"{str(one)[:300]} and not {str(other)[:300]}"


def result(api: Api, address: str, **parameters: object) -> list[dict[str, Any]]:
    status, body = api.ask(address, parameters)
    assert status == 200, body
    return sorted(body["data"]["result"], key=lambda line: sorted(line["metric"].items()))


@pytest.mark.skipif(PROMETHEUS is None, reason="no prometheus 2 on this machine; PHLARE_PROMETHEUS may name one")
def test_results_match_prometheus_from_heads_and_from_blocks(shared_cluster: Cluster, tmp_path: Path) -> None:
    address, port = f"http://127.0.0.1:{shared_cluster.port}", free_port()
    ours, steady = Api(f"{address}/prometheus"), 'native_wait_seconds{kind="steady"}[5m]'
    with (
        closing(NativeExporter(port)),
        prometheus(tmp_path, {"native": port}, f"{address}/api/v1/push", are_native=True) as theirs,
    ):
        wait_for(lambda: ours.value(f"count_over_time({steady})") >= 13, "some scrapes have arrived")
        [line] = result(theirs, "query", query=steady)
        timestamp = round(line["histograms"][10][0] + 0.5, 3)
        queries: list[dict[str, Any]] = [{"address": "query", "query": one, "time": timestamp} for one in EXPRESSIONS]
        over_time = {"address": "query_range", "start": timestamp - 4, "end": timestamp, "step": 1}
        queries += [{**over_time, "query": one} for one in EXPRESSIONS if not one.endswith("]")]
        wanted = [result(theirs, **one) for one in queries]
    assert all(wanted)
    assert (len(wanted[0]), len(wanted[1])) == (3, 4), "one series has ended"

    def differences() -> str:
        found = [difference(result(ours, **one), body) for one, body in zip(queries, wanted, strict=True)]
        return "\n".join(f"{one}: {what}" for one, what in zip(queries, found, strict=True) if what)

    assert not (found := differences()), found
    assert result(ours, **queries[1]) == wanted[1], "samples have the same digits"
    shared_cluster.manage("flush")
    blocks = shared_cluster.data_dir / "bucket" / "anonymous" / "metrics"
    wait_for(lambda: len(list(blocks.glob("*/histograms.parquet"))) >= 3, "the blocks are in the bucket")
    assert not (found := differences()), found


def test_otlp_deltas_are_summed_recorded_by_a_rule_and_read_remotely(shared_cluster: Cluster) -> None:
    ours, now = Api(f"http://127.0.0.1:{shared_cluster.port}/prometheus"), int(time.time())
    for ago in (30, 20, 20, 10):
        point = {"time_unix_nano": (now - ago) * 10**9, "count": 2, "sum": 3, "positive": {"bucket_counts": [2]}}
        body = request(
            {"name": "summed", "exponential_histogram": {"aggregation_temporality": 1, "data_points": [point]}}
        )
        status, document, _ = shared_cluster.request(
            "POST", "/v1/metrics", body, {"Content-Type": "application/x-protobuf"}
        )
        assert (status, document) == (200, b"")
    group = {
        "name": "native",
        "interval": "10s",
        "query_offset": "0s",
        "rules": [{"record": "twice", "expr": "2 * summed"}],
    }
    rules = "/prometheus/config/v1/rules/histograms"
    assert (
        shared_cluster.request("POST", rules, json.dumps(group).encode(), {"Content-Type": "application/yaml"})[0]
        == 202
    )
    try:
        wait_for(lambda: ours.value("histogram_count(twice)") == 12, "the rule has recorded")
    finally:
        shared_cluster.request("DELETE", rules)
    [line] = result(ours, "query", query="twice")
    assert line["histogram"][1] == {"count": "12", "sum": "18", "buckets": [[0, "1", "2", "12"]]}
    wanted = whole(1, 1000 * (now - 60)) + whole(2, 1000 * now) + field(3, field(2, b"__name__") + field(3, b"summed"))
    _, packed, _ = shared_cluster.request("POST", "/prometheus/api/v1/read", snappy(field(1, wanted)))
    response = unpack_snappy(packed, 1 << 20)
    assert isinstance(response, bytes)
    # a result has the same layout as a write request
    [read] = map(read_version_1, Fields.of_message(response).of(1).texts())
    assert isinstance(read, SentSamples)
    assert read.histograms is not None
    assert [one.count for one in listed(read.histograms.values)] == [2, 4, 6]
