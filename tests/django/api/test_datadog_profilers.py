"""``/profiling/v1/input`` and ``/info``: Datadog's profilers treat this server as a Datadog agent."""

import pytest
from django.http import HttpResponse

from ingest.profiles.reasons import Reason
from tests.support.formats.datadog import RECORDED, event, form, recorded
from tests.support.site.api_site import Site

INPUT = "profiling/v1/input"
CLIENT = {"DD-EVP-ORIGIN": "dd-trace-py", "DD-EVP-ORIGIN-VERSION": "4.16.1", "User-Agent": "DDProf/1.0.0"}


def push(site: Site, name: str = "python", **headers: str) -> HttpResponse:
    body, content_type = recorded(name)
    return site.post(INPUT, body, content_type, **{**CLIENT, **headers})


@pytest.mark.parametrize("name", RECORDED)
def test_a_request_is_one_push(site: Site, name: str) -> None:
    response = push(site, name)

    assert (response.status_code, response.content) == (200, b"")
    [(tenant, series)] = site.distributor.pushes
    assert tenant == "anonymous"
    assert {dict(one.labels)["service_name"] for one in series} == {"checkout"}


def test_the_info_endpoint_lists_the_supported_endpoints(site: Site) -> None:
    response = site.client.get("/info")
    assert response.status_code == 200
    assert f"/{INPUT}" in response.json()["endpoints"]


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("PUT", "v0.4/traces"),
        ("POST", "v0.6/stats"),
        ("POST", "v0.7/config"),
        ("POST", "telemetry/proxy/api/v2/apmtelemetry"),
        ("POST", "dogstatsd/v2/proxy"),
        ("POST", "debugger/v2/input"),
        ("POST", "evp_proxy/v2/api/v2/citestcycle"),
    ],
)
def test_other_datadog_data_is_silently_dropped(site: Site, method: str, path: str) -> None:
    response = site.client.generic(method, f"/{path}", b"\x90", content_type="application/msgpack")

    assert response.status_code == 200
    assert response.json() == ({"rate_by_service": {"service:,env:": 0.0}} if path.endswith("traces") else {})
    assert site.distributor.pushes == []


def test_the_inbox_names_the_client_and_not_its_library(site: Site) -> None:
    push(site)
    [entry, *_] = site.inbox.drain()
    assert "dd-trace-py" in str(entry)


@pytest.mark.parametrize(
    ("body", "content_type", "status", "reason"),
    [
        pytest.param(*form([event()]), 422, Reason.NO_PROFILES, id="no profile"),
        pytest.param(*form([event(), ("p", b"\xff")]), 422, Reason.MALFORMED_PROFILE, id="no pprof"),
        pytest.param(b"", "text/plain", 422, Reason.BAD_REQUEST, id="no form"),
    ],
)
def test_rejections_have_a_reason(site: Site, body: bytes, content_type: str, status: int, reason: Reason) -> None:
    response = site.post(INPUT, body, content_type)
    assert (response.status_code, response["Phlare-Reason"]) == (status, reason.value)


def test_an_unknown_api_key_is_ignored(site: Site) -> None:
    assert push(site, **{"DD-API-KEY": "0123456789abcdef"}).status_code == 200
