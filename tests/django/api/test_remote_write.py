"""Prometheus' remote write over HTTP: the responses that make a sender continue, drop a request, or retry."""

import time
from collections.abc import Iterator

import pytest
from django.http import HttpResponse

from ingest.profiles.record.acks import AckCode
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.writing.native_histograms import message
from tests.support.writing.remote_write import RECORDED, Request2, field, series, snappy
from tests.support.writing.scripted_ingesters import ScriptedIngesters, always

PROTOBUF = "application/x-protobuf"
VERSION_2 = f"{PROTOBUF};proto=io.prometheus.write.v2.Request"
BAD = series({"pod": "nameless"}, [(1, 1.0)])


@pytest.fixture
def ingesters(site: Site) -> Iterator[ScriptedIngesters]:
    made = ScriptedIngesters(always(*[AckCode.STORED] * 3))
    distributor = made.distributor(now_ns=time.time_ns)
    with override(distributor=distributor):
        yield made
    made.batcher.close()


@pytest.mark.parametrize("path", ["api/v1/push", "api/v1/write"])
def test_a_prometheus_request_is_stored_and_recorded_in_the_inbox(
    site: Site, ingesters: ScriptedIngesters, path: str
) -> None:
    response = site.post(path, RECORDED.read_bytes(), PROTOBUF, content_encoding="snappy")
    assert (response.status_code, response.content) == (200, b"")
    [(cause, tally)] = site.inbox.drain()[0].items()
    assert (cause.endpoint, cause.verdict, tally.latest.item.samples) == ("write", "accepted", 500)


def test_a_rejection_is_final_and_has_its_reason_in_the_first_line(site: Site, ingesters: ScriptedIngesters) -> None:
    response = site.post("api/v1/push", snappy(BAD), PROTOBUF)
    assert (response.status_code, response["Phlare-Reason"]) == (400, "invalid_labels")
    assert response.content.startswith(b"1 samples invalid_labels: series")
    assert response.content.count(b"\n") == 1


@pytest.mark.parametrize(
    ("body", "headers", "status"),
    [
        (b"", {}, 400),
        (b"no snappy", {}, 400),
        (snappy(b"\x0a\xff"), {}, 400),
        (snappy(BAD), {"content_encoding": "gzip"}, 415),
    ],
)
def test_an_unreadable_request_is_not_retryable(
    site: Site, ingesters: ScriptedIngesters, body: bytes, headers: dict[str, str], status: int
) -> None:
    assert site.post("api/v1/push", body, PROTOBUF, **headers).status_code == status


def written(response: HttpResponse) -> list[str]:
    return [response[f"X-Prometheus-Remote-Write-{what}-Written"] for what in ("Samples", "Histograms", "Exemplars")]


def test_a_version_2_sender_gets_the_stored_counts(site: Site, ingesters: ScriptedIngesters) -> None:
    now_ms = time.time_ns() // 10**6
    request = Request2().add({"__name__": "up"}, [(now_ms, 1.0), (now_ms + 1, 1.0)], 2, "Is it up?")
    response = site.post("api/v1/push", snappy(request.encoded()), VERSION_2)
    assert (response.status_code, written(response)) == (200, ["2", "0", "0"])
    request.add({"__name__": "native"}, [], more=field(3, message("{{count:1 buckets:[1]}}", now_ms)))
    request.add({"__name__": "wrong"}, [], more=field(3, b"\x08\x01"))
    response = site.post("api/v1/write", snappy(request.encoded()), VERSION_2)
    assert (response.status_code, written(response)) == (400, ["2", "1", "0"])
    assert b"native histogram has a count" in response.content
    ingesters.answer = always(*[AckCode.TOO_OLD] * 3)
    response = site.post("api/v1/push", snappy(request.encoded()), VERSION_2)
    assert (response.status_code, written(response)) == (400, ["0", "0", "0"])
    assert b"3 samples out_of_order" in response.content
    ingesters.answer = always(*[AckCode.LOG_FAILED] * 3)
    response = site.post("api/v1/push", snappy(request.encoded()), VERSION_2)
    assert (response.status_code, written(response)) == (503, ["0", "0", "0"])


def test_a_message_of_another_version_is_rejected(site: Site, ingesters: ScriptedIngesters) -> None:
    response = site.post("api/v1/push", snappy(b""), f"{PROTOBUF};proto=io.prometheus.write.v3.Request")
    assert response.status_code == 415


def test_a_server_failure_is_retryable(site: Site, ingesters: ScriptedIngesters) -> None:
    ingesters.answer = always(*[AckCode.LOG_FAILED] * 3)
    response = site.post("api/v1/push", RECORDED.read_bytes(), PROTOBUF)
    assert (response.status_code, response["Retry-After"]) == (503, "2")
