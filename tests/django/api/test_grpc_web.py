"""gRPC-Web on the Connect URLs. Framing is validated, and every outcome is reported in trailers."""

import base64
import gzip
import json
from urllib.parse import unquote

import pytest
from django.http import HttpResponse
from hypothesis import given
from hypothesis import strategies as st

from ingest.api.grpc.framing import frame, only_message
from ingest.api.proto import rpc_status_pb2
from ingest.distributor.types import ItemResult, Outcome
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.proto import push_pb2
from tests.support.profiles.pprof import pprof
from tests.support.site.api_site import Site
from tests.support.site.grpc_web import opened
from tests.support.site.push_requests import PUSH, push_request

TYPES = "querier.v1.QuerierService/ProfileTypes"
WEB = "application/grpc-web+proto"


def rejected(response: HttpResponse) -> tuple[int, str]:
    """Return the status and the message of a failed call."""
    messages, trailers = opened(response)
    assert (response.status_code, messages) == (200, [])
    return int(trailers["grpc-status"]), unquote(trailers["grpc-message"])


@pytest.mark.parametrize("kind", ["application/grpc-web", WEB, "Application/gRPC-Web+proto; charset=utf-8"])
def test_a_push_is_stored_and_returns_a_message_and_trailers(site: Site, kind: str) -> None:
    response = site.post(PUSH, frame(push_request(pprof()).SerializeToString()), kind)

    assert response.status_code == 200
    assert response["Content-Type"] == kind.split(";")[0].lower()
    assert opened(response) == ([b""], {"grpc-status": "0"})
    assert response["Phlare-Push-Id"]
    assert len(site.distributor.rows) == 1


def test_the_text_variant_is_base64_both_ways_in_chunks_of_any_length(site: Site) -> None:
    framed = frame(push_request(pprof()).SerializeToString())
    body = base64.b64encode(framed[:7]) + base64.b64encode(framed[7:9]) + base64.b64encode(framed[9:])

    response = site.post(PUSH, body, "application/grpc-web-text")

    assert opened(response) == ([b""], {"grpc-status": "0"})
    assert len(site.distributor.rows) == 1


def test_json_is_framed_as_well(site: Site) -> None:
    response = site.post(TYPES, frame(b'{"start": "1000", "end": "4000"}'), "application/grpc-web+json")

    messages, trailers = opened(response)
    assert (json.loads(messages[0]), trailers["grpc-status"]) == ({}, "0")


def test_a_compressed_message_is_read(site: Site) -> None:
    body = frame(gzip.compress(push_request(pprof()).SerializeToString()), flags=1)

    response = site.post(PUSH, body, WEB, grpc_encoding="gzip")

    assert opened(response)[1] == {"grpc-status": "0"}
    assert len(site.distributor.rows) == 1


GOOD = b""
DAMAGED = {
    "nothing at all": (b"", {}, 3, "0 of the 5 bytes"),
    "four bytes": (b"\0\0\0\0", {}, 3, "4 of the 5 bytes"),
    "a message that is cut off": (b"\0\0\0\0\x05abc", {}, 3, "3 of 5 bytes"),
    "more than one message": (frame(GOOD) * 2, {}, 3, "one message"),
    "a byte behind the message": (frame(GOOD) + b"x", {}, 3, "one message"),
    "trailers for a message": (frame(b"x: y\r\n", 0x80), {}, 3, "flags 0x80"),
    "unknown flags": (frame(GOOD, 0x02), {}, 3, "flags 0x02"),
    "a length that nobody takes": (b"\0\xff\xff\xff\xff", {}, 8, "larger than 1048576 bytes"),
    "compressed without saying how": (frame(gzip.compress(GOOD), 1), {}, 3, "is not gzip"),
    "compressed otherwise": (frame(gzip.compress(GOOD), 1), {"grpc_encoding": "zstd"}, 12, "'zstd' is not supported"),
    "not compressed at all": (frame(b"abc", 1), {"grpc_encoding": "gzip"}, 3, "is not gzip"),
    "damaged gzip": (frame(gzip.compress(GOOD)[:-9], 1), {"grpc_encoding": "gzip"}, 3, "gzip"),
    "a bomb": (frame(gzip.compress(bytes(2 << 20)), 1), {"grpc_encoding": "gzip"}, 3, "at most 1048576 are allowed"),
    "no such message": (frame(b"\x0f"), {}, 3, "is not a querier.v1.ProfileTypesRequest"),
    "a time limit that is none": (frame(GOOD), {"grpc_timeout": "soon"}, 3, "grpc-timeout must be"),
    "a time limit of nine digits": (frame(GOOD), {"grpc_timeout": "123456789S"}, 3, "grpc-timeout must be"),
    "a time limit that has passed": (frame(GOOD), {"grpc_timeout": "1n"}, 4, "The request timed out"),
}


@pytest.mark.parametrize("name", DAMAGED)
def test_damaged_framing_returns_200_with_the_status_in_the_trailers(site: Site, name: str) -> None:
    body, headers, expected, says = DAMAGED[name]

    status, message = rejected(site.post(TYPES, body, WEB, **headers))

    assert (status, says in message) == (expected, True), message
    assert site.querier.queries == []


@pytest.mark.parametrize("body", [b"%%%", b"AAAA AAAA", b"A", b"AAA", b"=", b"AAAA====", "ä".encode()])
def test_text_that_is_not_base64_is_rejected(site: Site, body: bytes) -> None:
    status, message = rejected(site.post(TYPES, body, "application/grpc-web-text"))
    assert (status, "base64" in message) == (3, True), message


def test_a_text_body_is_bounded_before_it_is_decoded(site: Site) -> None:
    status, message = rejected(site.post(TYPES, b"AAAA" * (1 << 19), "application/grpc-web-text+proto"))
    assert (status, "larger than" in message) == (8, True), message


def test_a_rejection_names_its_reason(site: Site) -> None:
    response = site.post(PUSH, frame(push_request(b"no profile").SerializeToString()), WEB)

    _, trailers = opened(response)
    assert (trailers["grpc-status"], trailers["phlare-reason"]) == ("3", "malformed_profile")
    assert unquote(trailers["grpc-message"]).startswith("1 profile was not stored: series 0 profile 0")


def test_a_failure_has_a_retry_delay(site: Site) -> None:
    site.distributor.script = [ItemResult(0, 0, Outcome.FAILED, Reason.DEADLINE, "später")]
    site.distributor.retry_after_seconds = 7

    _, trailers = opened(site.post(PUSH, frame(push_request(pprof()).SerializeToString()), WEB))

    assert (trailers["grpc-status"], trailers["retry-after"]) == ("14", "7")
    details = base64.b64decode(trailers["grpc-status-details-bin"] + "==")
    status = rpc_status_pb2.Status.FromString(details)
    retry = rpc_status_pb2.RetryInfo.FromString(status.details[0].value)
    assert (status.code, status.details[0].type_url) == (14, "type.googleapis.com/google.rpc.RetryInfo")
    assert (status.message, retry.retry_delay.seconds) == (unquote(trailers["grpc-message"]), 7)


def test_trailers_stay_below_client_limits(site: Site) -> None:
    long = "ü" * 10_000
    site.distributor.script = [ItemResult(0, 0, Outcome.FAILED, Reason.DEADLINE, long)]

    response = site.post(PUSH, frame(push_request(pprof()).SerializeToString()), WEB)

    assert len(response.content) < 8 << 10
    assert rejected(response)[1].endswith("…")


@pytest.mark.parametrize("kind", ["application/grpc", "application/grpc+proto"])
def test_a_grpc_client_is_pointed_to_the_grpc_port(site: Site, kind: str) -> None:
    response = site.post(TYPES, frame(b""), kind)

    assert (response.status_code, response["Content-Type"], response.content) == (200, "application/grpc", b"")
    assert response["grpc-status"] == "12"
    assert "port 4317" in unquote(response["grpc-message"])


def test_an_unknown_method_is_unimplemented(site: Site) -> None:
    status, message = rejected(site.post("vcs.v1.VCSService/GetFile", frame(b""), WEB))
    assert (status, message) == (12, "vcs.v1.VCSService/GetFile is not implemented.")


@given(st.binary(max_size=60), st.sampled_from(["", "gzip", "br"]))
def test_any_bytes_give_one_message_or_a_rejection(framed: bytes, encoding: str) -> None:
    outcome = only_message(framed, encoding, 40, DEFAULT_LIMITS.max_decompression_ratio)
    if isinstance(outcome, Rejection):
        return
    assert len(outcome) <= 40
    if framed[0] == 0:
        assert frame(outcome) == framed


def test_unframing_a_single_frame_returns_its_message() -> None:
    message = push_pb2.PushRequest(series=[push_pb2.RawProfileSeries()]).SerializeToString()
    assert only_message(frame(message), "", 100, 1) == message
