"""The Connect unary protocol: content negotiation, and JSON client errors for all malformed requests."""

import gzip
import json
import zlib

import pytest
from django.http import HttpResponse

from ingest.api.proto import querier_pb2
from ingest.api.rpc.errors import ConnectError, error_response
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import HTTP_STATUS, ConnectCode, Reason, Rejection
from ingest.querier.types import QueryRejectedError, UnavailableError
from tests.support.site.api_site import Site

PUSH = "push.v1.PusherService/Push"
TYPES = "querier.v1.QuerierService/ProfileTypes"
SERIES = "querier.v1.QuerierService/SelectSeries"


@pytest.mark.parametrize(
    ("code", "status"),
    [
        ("canceled", 499),
        ("unknown", 500),
        ("invalid_argument", 400),
        ("deadline_exceeded", 504),
        ("not_found", 404),
        ("already_exists", 409),
        ("permission_denied", 403),
        ("resource_exhausted", 429),
        ("failed_precondition", 400),
        ("aborted", 409),
        ("out_of_range", 400),
        ("unimplemented", 501),
        ("internal", 500),
        ("unavailable", 503),
        ("data_loss", 500),
        ("unauthenticated", 401),
    ],
)
def test_every_code_has_its_status_and_a_json_body(code: str, status: int) -> None:
    response = error_response(ConnectError(ConnectCode(code), "why"))
    assert (response.status_code, response["Content-Type"]) == (status, "application/json")
    assert json.loads(response.content) == {"code": code, "message": "why"}
    assert len(HTTP_STATUS) == 16


@pytest.mark.parametrize("method", ["get", "put", "patch", "delete", "head", "options"])
@pytest.mark.parametrize("path", [PUSH, TYPES, "querier.v1.QuerierService/Diff"])
def test_methods_other_than_post_are_rejected(site: Site, method: str, path: str) -> None:
    response = getattr(site.client, method)(f"/{path}")
    assert (response.status_code, response["Allow"]) == (405, "POST")


@pytest.mark.parametrize(
    "content_type",
    ["", "text/plain", "application/grpc-websocket", "application/grpc-web+thrift", "application/x-protobuf",
     "application/jsonx", "application/json; charset=latin-1", "application/connect+json"],
)  # fmt: skip
def test_an_unsupported_content_type_lists_the_supported_types(site: Site, content_type: str) -> None:
    response = site.post(TYPES, b"{}", content_type)
    assert response.status_code == 415
    assert response["Accept-Post"].startswith("application/json, application/proto, application/grpc-web, ")


@pytest.mark.parametrize(
    ("content_type", "body", "response_type"),
    [
        ("application/proto", b"", "application/proto"),
        ("application/json", b"{}", "application/json"),
        ("application/json; charset=utf-8", b"{}", "application/json"),
        ("application/json;charset=UTF-8", b"{}", "application/json"),
        ("Application/JSON", b" {} ", "application/json"),
    ],
)
def test_a_response_has_the_content_type_of_the_request(
    site: Site, content_type: str, body: bytes, response_type: str
) -> None:
    response = site.post(TYPES, body, content_type)
    assert (response.status_code, response["Content-Type"]) == (200, response_type)


DEEP = b'{"series":' + b"[" * 100_000 + b"]" * 100_000 + b"}"
BAD_JSON = [
    pytest.param(b"", id="no bytes at all"),
    pytest.param(b"   ", id="only blanks"),
    pytest.param(b"{", id="cut off"),
    pytest.param(b"[]", id="a list"),
    pytest.param(b"null", id="null"),
    pytest.param(b"1e999", id="a huge number"),
    pytest.param(b'"x"', id="a text"),
    pytest.param(b"\xff\xfe{}", id="not UTF-8"),
    pytest.param(b'{"profileTypeID": "\xff"}', id="text that is not UTF-8"),
    pytest.param(b'{"labelSelector": "\\ud800"}', id="a lone surrogate"),
    pytest.param(b'{"start": "now-1h"}', id="a word for a number"),
    pytest.param(b'{"start": 1.5}', id="a fraction for a whole number"),
    pytest.param(b'{"start": true}', id="a truth value for a number"),
    pytest.param(b'{"start": 1e999}', id="an infinite whole number"),
    pytest.param(b'{"start": "Infinity"}', id="infinity in words"),
    pytest.param(b'{"start": 9223372036854775808}', id="one more than 64 bits hold"),
    pytest.param(b'{"start": ' + b"9" * 5000 + b"}", id="five thousand digits"),
    pytest.param(b'{"start": "' + b"9" * 5000 + b'"}', id="five thousand digits in a text"),
    pytest.param(b'{"start": {}}', id="an object for a number"),
    pytest.param(b'{"groupBy": "x"}', id="a text for a list"),
    pytest.param(b'{"groupBy": [1]}', id="a number in a list of texts"),
    pytest.param(b'{"groupBy": [null]}', id="null in a list of texts"),
    pytest.param(b'{"step": "soon"}', id="a word for a fraction"),
    pytest.param(b'{"aggregation": []}', id="a list for an enum"),
    pytest.param(b'{"stackTraceSelector": "x"}', id="a text for an object"),
    pytest.param(b'{"stackTraceSelector": 7}', id="a number for an object"),
    pytest.param(b'{"profileTypeID": 3}', id="a number for a text"),
    pytest.param(b'{"profileTypeID": "a", "profile_typeID": "b"}', id="one field under both its names"),
    pytest.param(DEEP, id="a hundred thousand brackets"),
    pytest.param(b'{"x":' * 50_000 + b"1" + b"}" * 50_000, id="fifty thousand objects"),
]


@pytest.mark.parametrize("body", BAD_JSON)
def test_json_with_the_wrong_shape_is_an_invalid_argument(site: Site, body: bytes) -> None:
    response = site.call(SERIES, body)
    assert (response.status_code, response["Content-Type"]) == (400, "application/json")
    assert response.json()["code"] == "invalid_argument"
    assert "JSON" in response.json()["message"]


@pytest.mark.parametrize(
    "series",
    [b"{}", b"[1]", b'["x"]', b'[{"labels": [7]}]', b'[{"samples": [{"rawProfile": 1}]}]',
     b'[{"samples": [{"rawProfile": "\\u00e9"}]}]', b'[{"samples": [{"rawProfile": "a"}]}]'],
)  # fmt: skip
def test_a_json_push_with_the_wrong_shape_is_an_invalid_argument(site: Site, series: bytes) -> None:
    response = site.call(PUSH, b'{"series": ' + series + b"}")
    assert (response.status_code, response.json()["code"]) == (400, "invalid_argument")
    assert site.distributor.rows == []


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(b"\xff\xff\xff\xff\xff", id="an endless varint"),
        pytest.param(b"\x0a\xff\x01", id="a length beyond the end"),
        pytest.param(b"\x0a\x02\x12\x7f", id="a length beyond its message"),
        pytest.param(b"\x0b" * 10_000, id="ten thousand open groups"),
        pytest.param(b"\x0a\x05\x0a\x03\x0a\x01\xff", id="a label that is not UTF-8"),
        pytest.param(b"{}", id="JSON"),
    ],
)
def test_malformed_protobuf_is_an_invalid_argument(site: Site, body: bytes) -> None:
    response = site.call(PUSH, body, "proto")
    assert (response.status_code, response.json()["code"]) == (400, "invalid_argument")


@pytest.mark.parametrize(
    ("encoding", "body", "status", "code"),
    [
        pytest.param("br", b"", 501, "unimplemented", id="brotli"),
        pytest.param("zstd", b"", 501, "unimplemented", id="zstd"),
        pytest.param("gzip, gzip", b"", 501, "unimplemented", id="gzip twice"),
        pytest.param("gzip", b"{}", 400, "invalid_argument", id="gzip that is not"),
        pytest.param("gzip", gzip.compress(b"{}")[:-6], 400, "invalid_argument", id="gzip that is cut off"),
        pytest.param(
            "gzip", gzip.compress(b"{}") + b"junk", 400, "invalid_argument", id="gzip with something behind it"
        ),
        pytest.param("gzip", gzip.compress(b" " * 10**6) * 50, 400, "invalid_argument", id="fifty megabytes of blanks"),
    ],
)
def test_an_undecodable_content_encoding_is_rejected(
    site: Site, encoding: str, body: bytes, status: int, code: str
) -> None:
    response = site.call(TYPES, body, **{"Content-Encoding": encoding})
    assert (response.status_code, response.json()["code"]) == (status, code)


def test_a_body_above_the_limit_is_rejected_before_it_is_read(site: Site) -> None:
    response = site.call(TYPES, b"{" + b" " * (1 << 20))
    assert (response.status_code, response.json()["code"]) == (429, "resource_exhausted")
    limit = DEFAULT_LIMITS.ingestion_body_limit_bytes
    response = announced(site, str(limit + 1))
    assert (response.status_code, response.json()["code"]) == (429, "resource_exhausted")


@pytest.mark.parametrize("length", ["-1", "x", "1" * 40, "²"])
def test_an_invalid_content_length_is_rejected(site: Site, length: str) -> None:
    assert announced(site, length).status_code == 400


def announced(site: Site, length: str) -> HttpResponse:
    """Push an empty body with this Content-Length."""
    return site.client.generic("POST", f"/{PUSH}", b"", CONTENT_TYPE="application/proto", CONTENT_LENGTH=length)


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Connect-Protocol-Version": "1"}, 200),
        ({"Connect-Protocol-Version": "2"}, 400),
        ({"Connect-Timeout-Ms": "5000"}, 200),
        ({"Connect-Timeout-Ms": "9999999999"}, 200),
        ({"Connect-Timeout-Ms": "99999999999"}, 400),
        ({"Connect-Timeout-Ms": "-1"}, 400),
        ({"Connect-Timeout-Ms": "5s"}, 400),
        ({"Connect-Timeout-Ms": "٣"}, 400),
        ({"Connect-Timeout-Ms": "0"}, 504),
    ],
)
def test_the_headers_of_the_protocol_are_checked(site: Site, headers: dict[str, str], status: int) -> None:
    assert site.call(TYPES, {}, **headers).status_code == status


@pytest.mark.parametrize(
    ("error", "status", "code"),
    [
        (QueryRejectedError(Rejection(Reason.QUERY_LIMIT, "too long")), 400, "invalid_argument"),
        (QueryRejectedError(Rejection(Reason.DEADLINE, "late")), 503, "unavailable"),
        (UnavailableError("no ring"), 503, "unavailable"),
        (RuntimeError("a bug"), 500, "internal"),
    ],
)
def test_querier_exceptions_become_json_errors(site: Site, error: Exception, status: int, code: str) -> None:
    site.querier.error = error
    response = site.call(TYPES, querier_pb2.ProfileTypesRequest(start=1, end=2))
    assert (response.status_code, response.json()["code"], response["Content-Type"]) == (
        status,
        code,
        "application/json",
    )
    assert "a bug" not in response.content.decode()


def test_responses_are_compressed_only_when_accepted_and_worthwhile(site: Site) -> None:
    names = tuple(f"label_{index}" for index in range(500))
    site.querier.label_names = lambda sel: site.querier._result(names)  # type: ignore[method-assign]
    path = "querier.v1.QuerierService/LabelNames"
    plain = site.call(path, {})
    packed = site.call(path, {}, **{"Accept-Encoding": "deflate, gzip;q=0.5"})
    rejected = site.call(path, {}, **{"Accept-Encoding": "gzip;q=0"})
    small = site.call(TYPES, {}, **{"Accept-Encoding": "gzip"})
    assert packed["Content-Encoding"] == "gzip"
    assert zlib.decompress(packed.content, 31) == plain.content == rejected.content
    assert "Content-Encoding" not in plain
    assert "Content-Encoding" not in small
