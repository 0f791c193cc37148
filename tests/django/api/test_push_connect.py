"""The push endpoint: both codecs, every layer of gzip, and partly invalid requests."""

import base64
import gzip
import json

import pytest

from ingest.distributor.types import ItemResult, Outcome
from ingest.profiles.reasons import Reason
from phlareweb.common.proto import push_pb2
from tests.support.profiles.pprof import pprof
from tests.support.site.api_site import Site
from tests.support.site.push_requests import (
    PUSH,
    push_request,
)


def test_a_valid_push_returns_an_empty_200_in_the_codec_of_the_request(site: Site) -> None:
    response = site.call(PUSH, push_request(pprof()))
    assert (response.status_code, response.content, response["Content-Type"]) == (200, b"", "application/proto")
    [row] = site.distributor.rows
    assert dict(row.labels)["__profile_type__"] == "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


def test_a_json_push_returns_an_empty_object(site: Site) -> None:
    profile = base64.b64encode(gzip.compress(pprof())).decode()
    body = {
        "series": [{"labels": [{"name": "__name__", "value": "process_cpu"}], "samples": [{"rawProfile": profile}]}]
    }
    response = site.call(PUSH, body)
    assert (response.status_code, response.json(), response["Content-Type"]) == (200, {}, "application/json")
    assert len(site.distributor.rows) == 1


def test_labels_that_are_not_valid_text_invalidate_the_request(site: Site) -> None:
    good = push_request(pprof(), labels={"name": "value"}).SerializeToString()
    response = site.call(PUSH, good.replace(b"value", b"v\xfflue"), "proto")
    assert (response.status_code, response.json()["code"]) == (400, "invalid_argument")
    assert "push.v1.PushRequest" in response.json()["message"]
    assert not site.distributor.rows


@pytest.mark.parametrize("inner", [False, True], ids=["plain pprof inside", "gzipped pprof inside"])
@pytest.mark.parametrize("outer", [False, True], ids=["identity body", "gzip body"])
def test_the_two_layers_of_gzip_are_independent(site: Site, inner: bool, outer: bool) -> None:
    raw = gzip.compress(pprof()) if inner else pprof()
    body = push_request(raw).SerializeToString()
    headers = {"Content-Encoding": "gzip"} if outer else {"Content-Encoding": "identity"}
    response = site.call(PUSH, gzip.compress(body) if outer else body, "proto", **headers)
    assert response.status_code == 200
    assert site.distributor.pushes[0][1][0].profiles == (raw,)


def test_one_bad_profile_is_named_in_the_error_and_the_others_are_stored(site: Site) -> None:
    request = push_request(pprof(), b"\xff not a profile")
    request.series.append(push_request(pprof(), labels={"service_name": "no name"}).series[0])
    response = site.call(PUSH, request)
    assert (response.status_code, response["Content-Type"]) == (400, "application/json")
    error = response.json()
    assert error["code"] == "invalid_argument"
    assert "2 profiles" in error["message"]
    assert "series 0 profile 1: malformed_profile" in error["message"]
    assert "series 1 profile 0: invalid_labels" in error["message"]
    assert len(site.distributor.rows) == 1


def test_the_error_code_comes_from_the_first_rejection(site: Site) -> None:
    site.distributor.script = [
        ItemResult(0, 0, Outcome.STORED),
        ItemResult(1, 0, Outcome.REJECTED, Reason.RATE_LIMITED, "too fast"),
        ItemResult(2, 0, Outcome.REJECTED, Reason.SAMPLES_LIMIT, "too many"),
    ]
    response = site.call(PUSH, push_request(pprof()))
    assert (response.status_code, response.json()["code"]) == (429, "resource_exhausted")


def test_a_server_failure_takes_precedence_over_a_rejection_so_that_the_client_retries(site: Site) -> None:
    site.distributor.script = [
        ItemResult(0, 0, Outcome.REJECTED, Reason.SAMPLES_LIMIT, "too many"),
        ItemResult(1, 0, Outcome.FAILED, Reason.DEADLINE, "no quorum in time"),
    ]
    site.distributor.retry_after_seconds = 7
    response = site.call(PUSH, push_request(pprof()))
    assert (response.status_code, response.json()["code"], response["Retry-After"]) == (503, "unavailable", "7")
    assert "no quorum in time" in response.json()["message"]
    assert "too many" in response.json()["message"]


def test_a_profile_without_values_is_accepted(site: Site) -> None:
    assert site.call(PUSH, push_request(pprof({("a",): 0}))).status_code == 200
    assert site.distributor.rows == []


@pytest.mark.parametrize("body", [push_pb2.PushRequest(), {}, {"series": []}, push_request()])
def test_a_request_without_a_profile_is_rejected(site: Site, body: object) -> None:
    response = site.call(PUSH, body)
    assert (response.status_code, response.json()["code"]) == (400, "invalid_argument")


def test_a_thousand_bad_series_make_a_short_message(site: Site) -> None:
    site.distributor.script = [
        ItemResult(index, 0, Outcome.REJECTED, Reason.INVALID_LABELS, "x" * 500) for index in range(1000)
    ]
    response = site.call(PUSH, push_request(pprof()))
    assert response.status_code == 400
    assert len(response.content) < 5000
    assert "1000 profiles" in response.json()["message"]


def test_a_label_sent_twice_reaches_the_distributor_twice(site: Site) -> None:
    body = {
        "series": [
            {
                "labels": [{"name": "a", "value": "1"}, {"name": "a", "value": "2"}],
                "samples": [{"raw_profile": base64.b64encode(pprof()).decode(), "ID": "x"}],
            }
        ]
    }
    site.call(PUSH, json.dumps(body).encode())
    assert site.distributor.pushes[0][1][0].labels == (("a", "1"), ("a", "2"))
