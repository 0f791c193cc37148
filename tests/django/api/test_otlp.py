"""OpenTelemetry's profiles over HTTP and gRPC-Web: encodings, statuses, and error messages."""

import gzip
import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from django.conf import settings
from django.http import HttpResponse
from django.test import override_settings
from google.protobuf import json_format

from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.api.grpc.framing import frame
from ingest.api.otlp import json_request
from ingest.api.otlp.export import max_body_bytes
from ingest.api.proto import otlp_pb2, rpc_status_pb2
from ingest.distributor.types import ItemResult, Outcome
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Reason
from tests.support.formats.otlp.requests import Request
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.site.fakes import NoTenants
from tests.support.site.grpc_web import opened

PATH = "v1development/profiles"
RPC = "opentelemetry.proto.collector.profiles.v1development.ProfilesService/Export"
PROTOBUF, JSON = "application/x-protobuf", "application/json"


def request(profiles: int = 1, revision: str = "current") -> Request:
    """Profiles of services s0, s1, ... with one sample of 5 each."""
    made = Request(revision)
    stack = made.stack(made.location("leaf"), made.location("root"))
    thread = made.attribute("thread.name", "main")
    link = made.link(bytes(range(16)), bytes(range(8)))
    for number in range(profiles):
        profile = made.profile(("off_cpu", "nanoseconds"), resource={"service.name": f"s{number}"})
        profile.samples.add(stack_index=stack, values=[5], attribute_indices=[thread], link_index=link)
    return made


def spoil(made: Request, number: int) -> None:
    """Give a profile an invalid stack index."""
    made.message.resource_profiles[number].scope_profiles[0].profiles[0].samples[0].stack_index = 99


def partial_success(response: HttpResponse) -> otlp_pb2.ExportProfilesPartialSuccess:
    assert (response.status_code, response["Content-Type"]) == (200, PROTOBUF), response.content
    return otlp_pb2.ExportProfilesServiceResponse.FromString(response.content).partial_success


def error(response: HttpResponse) -> tuple[int, int, str]:
    """Return the status, the code and the message of a rejection."""
    if response["Content-Type"] == JSON:
        document = json.loads(response.content)
        return response.status_code, document["code"], document["message"]
    assert response["Content-Type"] == PROTOBUF
    status = rpc_status_pb2.Status.FromString(response.content)
    return response.status_code, status.code, status.message


def as_json(made: Request) -> dict[str, Any]:
    """Return a request as exporters write it: identifiers in hexadecimal."""
    document = json_format.MessageToDict(made.message)
    document["dictionary"]["linkTable"] = [
        {"traceId": one.trace_id.hex(), "spanId": one.span_id.hex()} for one in made.dictionary.link_table
    ]
    return document


@pytest.mark.parametrize("revision", ["current", "previous", "older"])
@pytest.mark.parametrize("content_type", [PROTOBUF, "application/protobuf", "Application/X-Protobuf; charset=utf-8"])
def test_a_request_is_stored_and_gets_an_empty_response(site: Site, revision: str, content_type: str) -> None:
    response = site.post(PATH, request(2, revision).encoded(), content_type)

    assert (partial_success(response), response.content) == (otlp_pb2.ExportProfilesPartialSuccess(), b"")
    rows = site.distributor.rows
    assert [dict(row.labels)["service_name"] for row in rows] == ["s0", "s1"]
    assert {tuple(row.stacks.items()) for row in rows} == {((("root", "leaf"), 5),)}


def test_a_compressed_body_is_read(site: Site) -> None:
    partial_success(site.post(PATH, gzip.compress(request().encoded()), PROTOBUF, content_encoding="gzip"))
    assert len(site.distributor.rows) == 1


def test_a_json_request_is_equivalent_to_protobuf(site: Site) -> None:
    made = request(2)
    partial_success(site.post(PATH, json.dumps(as_json(made)), JSON))
    partial_success(site.post(PATH, made.encoded(), PROTOBUF))
    (_, from_json), (_, from_protobuf) = site.distributor.pushes
    assert from_json == from_protobuf


def test_field_names_of_otlp_1_8_are_read_in_json(site: Site) -> None:
    document = as_json(request())
    profile = document["resourceProfiles"][0]["scopeProfiles"][0]["profiles"][0]
    profile["sample"] = profile.pop("samples")
    profile["profileId"] = "00" * 15 + "1"  # not even hexadecimal, because the field is ignored
    for location in document["dictionary"]["locationTable"]:
        if "lines" in location:
            location["line"] = location.pop("lines")
    partial_success(site.post(PATH, json.dumps(document), JSON))
    assert [row.stacks for row in site.distributor.rows] == [{("root", "leaf"): 5}]


BAD_JSON = {
    "no object": b"[]",
    "nothing": b"",
    "cut off": b'{"resourceProfiles": [',
    "a text for a list": b'{"resourceProfiles": "x"}',
    "a text for a dictionary": b'{"dictionary": "x"}',
    "a list of numbers": b'{"resourceProfiles": [1]}',
    "an identifier in base64": b'{"dictionary": {"linkTable": [{"traceId": "AAEC+w=="}]}}',
    "an odd number of digits": b'{"dictionary": {"linkTable": [{"span_id": "abc"}]}}',
    "a word for a number": b'{"resourceProfiles": [{"scopeProfiles": [{"profiles": [{"period": "long"}]}]}]}',
    "an enormous number": b'{"resourceProfiles": [{"scopeProfiles": [{"profiles": [{"period": 1e999}]}]}]}',
    "deep values": b'{"resourceProfiles":[{"resource":{"attributes":[{"key":"a","value":'
    + b'{"arrayValue":{"values":[' * 200 + b"{}" + b"]}}" * 200 + b"}]}}]}",
    "very deep values": b'{"resourceProfiles":[{"resource":{"attributes":[{"key":"a","value":'
    + b'{"kvlistValue":{"values":[{"value":' * 900 + b"{}" + b"}]}}" * 900 + b"}]}}]}",
}  # fmt: skip


@pytest.mark.parametrize("name", BAD_JSON)
def test_invalid_json_is_rejected_in_json(site: Site, name: str) -> None:
    response = site.post(PATH, BAD_JSON[name], JSON)
    status, code, message = error(response)
    assert (status, code, response["Content-Type"]) == (400, 3, JSON), message
    assert response["Phlare-Reason"] == "bad_request"
    assert message


def test_json_has_its_own_size_limit(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(json_request, "MAX_JSON_BYTES", 100)
    status, _, message = error(site.post(PATH, json.dumps(as_json(request())), JSON))
    assert (status, "Send larger requests as protobuf" in message) == (400, True)


@pytest.mark.parametrize(
    "content_type", ["", "text/plain", "application/grpc", "application/jsonx", "application/proto"]
)
def test_an_unsupported_content_type_lists_the_supported_types(site: Site, content_type: str) -> None:
    response = site.post(PATH, request().encoded(), content_type)
    assert response.status_code == 415
    assert response["Accept-Post"] == "application/x-protobuf, application/protobuf, application/json"


@pytest.mark.parametrize("method", ["get", "put", "delete", "options"])
def test_another_method_is_rejected(site: Site, method: str) -> None:
    response = getattr(site.client, method)(f"/{PATH}")
    assert (response.status_code, response["Allow"]) == (405, "POST")


def test_a_body_too_large_before_or_after_decompression_is_413(site: Site) -> None:
    small = replace(DEFAULT_LIMITS, ingestion_body_limit_bytes=100)
    with _limits(small):
        plain = site.post(PATH, bytes(101), PROTOBUF)
        packed = site.post(PATH, gzip.compress(bytes(5000)), PROTOBUF, content_encoding="gzip")
    assert (error(plain)[0], plain["Phlare-Reason"]) == (413, "body_too_large")
    assert (error(packed)[0], packed["Phlare-Reason"]) == (413, "decompressed_too_large")


def _limits(limits: Limits) -> Any:
    made = TenantSettings(limits, NoTenants(), notes_default=False)
    made.refresh()
    return override(tenant_settings=made)


def test_a_request_is_bounded_regardless_of_tenant_limits() -> None:
    assert max_body_bytes(DEFAULT_LIMITS) == 32 << 20
    assert max_body_bytes(replace(DEFAULT_LIMITS, ingestion_body_limit_bytes=7)) == 7


def test_another_encoding_is_415(site: Site) -> None:
    response = site.post(PATH, b"x", PROTOBUF, content_encoding="zstd")
    assert (error(response)[0], response["Phlare-Reason"]) == (415, "unsupported_encoding")


def test_damaged_gzip_is_400(site: Site) -> None:
    response = site.post(PATH, gzip.compress(bytes(50))[:-5], PROTOBUF, content_encoding="gzip")
    assert (error(response)[0], response["Phlare-Reason"]) == (400, "bad_gzip")


def test_a_request_without_a_tenant_is_401(site: Site) -> None:
    with override_settings(INGEST=replace(settings.INGEST, multitenancy_enabled=True)):
        missing = site.post(PATH, request().encoded(), PROTOBUF)
        partial_success(site.post(PATH, request().encoded(), PROTOBUF, x_scope_orgid="team"))
    assert error(missing)[:2] == (401, 16)
    assert [tenant for tenant, _ in site.distributor.pushes] == ["team"]


def test_malformed_protobuf_is_400(site: Site) -> None:
    response = site.post(PATH, b"\x0a\xff", PROTOBUF)
    assert error(response) == (
        400,
        3,
        "The request is not an ExportProfilesServiceRequest: a number is cut off or longer than 64 bits.",
    )
    assert response["Phlare-Reason"] == "malformed_profile"


def test_an_otlp_release_that_is_too_old_is_rejected_with_a_message(site: Site) -> None:
    made = request()
    made.message.ClearField("dictionary")
    status, _, message = error(site.post(PATH, made.encoded(), PROTOBUF))
    assert (status, "update the sender" in message) == (400, True)


def test_an_empty_request_is_accepted_and_flagged(site: Site) -> None:
    """The protocol requires a success. The flag explains why there is no data."""
    partial = partial_success(site.post(PATH, b"", PROTOBUF))
    assert (partial.rejected_profiles, partial.error_message) == (0, "The request contains no profile.")


def test_profiles_without_samples_are_flagged(site: Site) -> None:
    made = request(2)
    for one in made.message.resource_profiles:
        one.scope_profiles[0].profiles[0].ClearField("samples")
    partial = partial_success(site.post(PATH, made.encoded(), PROTOBUF))
    assert partial.rejected_profiles == 0
    assert partial.error_message.startswith("None of the 2 profiles has a sample")
    assert site.distributor.pushes == []


def test_all_zero_samples_are_flagged(site: Site) -> None:
    site.distributor.script = [ItemResult(0, 0, Outcome.EMPTY)]
    partial = partial_success(site.post(PATH, request().encoded(), PROTOBUF))
    assert (partial.rejected_profiles, "all their values are zero" in partial.error_message) == (0, True)


def test_a_permanent_rejection_of_some_profiles_is_a_partial_success(site: Site) -> None:
    made = request(3)
    spoil(made, 0)
    site.distributor.script = [
        ItemResult(0, 0, Outcome.STORED),
        ItemResult(1, 0, Outcome.REJECTED, Reason.SERIES_LIMIT, "too many series"),
    ]

    partial = partial_success(site.post(PATH, made.encoded(), PROTOBUF))

    assert partial.rejected_profiles == 2
    assert partial.error_message == (
        "2 of 3 profiles were not stored: profile 0: malformed_profile: malformed profile: the stack of a sample "
        "refers to an entry that is not in the dictionary; profile 2: series_limit: too many series"
    )


def test_one_profile_of_two_services_is_rejected_once(site: Site) -> None:
    made = request()
    profile = made.message.resource_profiles[0].scope_profiles[0].profiles[0]
    profile.samples.add(stack_index=1, values=[1], attribute_indices=[made.attribute("service.name", "other")])
    site.distributor.script = [
        ItemResult(0, 0, Outcome.STORED),
        ItemResult(1, 0, Outcome.REJECTED, Reason.INVALID_LABELS, "why"),
    ]
    assert partial_success(site.post(PATH, made.encoded(), PROTOBUF)).rejected_profiles == 1


@pytest.mark.parametrize("unread", [True, False])
def test_rejecting_every_profile_is_an_error(site: Site, unread: bool) -> None:
    made = request(2)
    if unread:
        spoil(made, 0)
        spoil(made, 1)
    else:
        site.distributor.script = [
            ItemResult(number, 0, Outcome.REJECTED, Reason.NOT_IN_INGESTION_WINDOW, "too old") for number in range(2)
        ]
    response = site.post(PATH, made.encoded(), PROTOBUF)
    status, code, message = error(response)
    assert (status, code) == (400, 3)
    assert message.startswith("2 of 2 profiles were not stored: profile 0: ")


def test_a_server_failure_is_retryable_despite_other_errors(site: Site) -> None:
    made = request(3)
    spoil(made, 0)
    site.distributor.script = [
        ItemResult(0, 0, Outcome.FAILED, Reason.DEADLINE, "no quorum"),
        ItemResult(1, 0, Outcome.REJECTED, Reason.INVALID_LABELS, "why"),
    ]
    site.distributor.retry_after_seconds = 4
    response = site.post(PATH, made.encoded(), PROTOBUF)
    assert (error(response)[:2], response["Retry-After"]) == ((503, 14), "4")


def test_an_unexpected_error_is_500(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def explode(*_: object) -> None:
        raise ZeroDivisionError("a secret")

    monkeypatch.setattr(type(site.distributor), "push", explode)
    status, code, message = error(site.post(PATH, request().encoded(), PROTOBUF))
    assert (status, code, "secret" in message) == (500, 13, False)


GRPC_WEB = "application/grpc-web+proto"


@pytest.mark.parametrize("revision", ["current", "previous"])
def test_the_rpc_accepts_profiles_over_grpc_web(site: Site, revision: str) -> None:
    messages, trailers = opened(site.post(RPC, frame(request(2, revision).encoded()), GRPC_WEB))
    assert (messages, trailers["grpc-status"]) == ([b""], "0")
    assert len(site.distributor.rows) == 2


REJECTED: dict[str, Callable[[], tuple[bytes, str]]] = {
    "not a request": lambda: (b"\x0a\xff", "3"),
    "too old": lambda: (b"\x0a\x04\x12\x02\x12\x00", "3"),
}


@pytest.mark.parametrize("name", REJECTED)
def test_the_rpc_rejects_with_a_status(site: Site, name: str) -> None:
    body, expected = REJECTED[name]()
    messages, trailers = opened(site.post(RPC, frame(body), GRPC_WEB))
    assert (messages, trailers["grpc-status"]) == ([], expected)


def test_the_rpc_accepts_otlp_json_over_connect(site: Site) -> None:
    response = site.post(RPC, json.dumps(as_json(request())), JSON)
    assert (response.status_code, json.loads(response.content)) == (200, {})
    bad = site.post(RPC, b'{"dictionary": {"linkTable": [{"spanId": "x"}]}}', JSON)
    assert (bad.status_code, json.loads(bad.content)["code"]) == (400, "invalid_argument")
