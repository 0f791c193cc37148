"""OpenTelemetry's metrics over HTTP: the responses that an exporter gets."""

import json
import time
from collections.abc import Iterator

import pytest

from ingest.api.proto.otlp_metrics_pb2 import ExportMetricsServiceResponse
from ingest.profiles.record.acks import AckCode
from ingest.storage.metrics.record import decode_samples
from tests.support.formats.otlp.metrics import request
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.writing.native_histograms import decoded_samples_by_kind
from tests.support.writing.scripted_ingesters import ScriptedIngesters, always

PROTOBUF, JSON = "application/x-protobuf", "application/json"
EXPONENTIAL = request(
    {"name": "e", "exponential_histogram": {"aggregation_temporality": 2, "data_points": [{"count": 1}]}}
)


@pytest.fixture
def ingesters(site: Site) -> Iterator[ScriptedIngesters]:
    made = ScriptedIngesters(always(*[AckCode.STORED] * 3))
    distributor = made.distributor(now_ns=time.time_ns)
    with override(distributor=distributor):
        yield made
    made.batcher.close()


def sums(*temporalities: int) -> bytes:
    point = {"time_unix_nano": time.time_ns(), "as_int": 1}
    return request(
        *({"name": f"n{one}", "sum": {"aggregation_temporality": one, "data_points": [point]}} for one in temporalities)
    )


@pytest.mark.parametrize("path", ["v1/metrics", "otlp/v1/metrics"])
def test_stored_metrics_get_an_empty_response_and_rejected_metrics_a_reason(
    site: Site, ingesters: ScriptedIngesters, path: str
) -> None:
    response = site.post(path, sums(2), PROTOBUF)
    assert (response.status_code, response.content, response["Content-Type"]) == (200, b"", PROTOBUF)
    response = site.post(path, sums(2, 1) + EXPONENTIAL, PROTOBUF)
    partial = ExportMetricsServiceResponse.FromString(response.content).partial_success
    assert (response.status_code, partial.rejected_data_points) == (200, 2)
    assert "TEMPORALITY_PREFERENCE=cumulative" in partial.error_message
    assert "native histogram has a count" in partial.error_message
    assert site.post(path, sums(1), PROTOBUF).status_code == 400
    assert site.post(path, b"no message", PROTOBUF).status_code == 400


def test_a_json_request_gets_a_json_response(site: Site, ingesters: ScriptedIngesters) -> None:
    def exported(*temporalities: int) -> dict[str, object]:
        point = {"timeUnixNano": str(time.time_ns()), "asInt": "3", "exemplars": [{"traceId": "5b8efff798038103"}]}
        metrics = [
            {"name": f"n{one}", "sum": {"aggregationTemporality": one, "dataPoints": [point]}} for one in temporalities
        ]
        body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).encode()
        response = site.post("v1/metrics", body, JSON)
        assert (response.status_code, response["Content-Type"]) == (200, JSON)
        found: dict[str, object] = json.loads(response.content)
        return found

    assert exported(2) == {}
    partial = exported(1, 2)["partialSuccess"]
    assert isinstance(partial, dict)
    assert partial["rejectedDataPoints"] == "1"


@pytest.mark.parametrize("kind", ["gauge", "sum", "histogram", "exponentialHistogram"])
def test_json_keeps_exemplars_with_their_hexadecimal_ids(site: Site, ingesters: ScriptedIngesters, kind: str) -> None:
    now_ms, trace, span = time.time_ns() // 10**6, "5b8efff798038103d269b633813fc60c", "eee19b7ec3c1b174"
    at = {"timeUnixNano": f"{now_ms}000000"}
    point = {**at, "exemplars": [{**at, "asDouble": 0.5, "traceId": trace, "spanId": span}]}
    metrics = [{"name": "m", kind: {"aggregationTemporality": 2, "dataPoints": [point]}}]
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).encode()
    assert site.post("v1/metrics", body, JSON).content == b"{}"
    [(labels, points)] = decoded_samples_by_kind(
        decode_samples(one).samples for one in ingesters.batches[-1].payloads.values()
    ).items()
    assert (f'{{"span_id":"{span}","trace_id":"{trace}"}}' in labels, points) == (True, [(now_ms, 0.5)])


def test_a_server_failure_is_retryable(site: Site, ingesters: ScriptedIngesters) -> None:
    ingesters.answer = always(*[AckCode.LOG_FAILED] * 3)
    response = site.post("v1/metrics", sums(2), PROTOBUF)
    assert response.status_code == 503
    assert response["Retry-After"]
