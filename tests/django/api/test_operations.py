"""Endpoints for operators and orchestrators, and the OpenAPI document."""

import re

import jsonschema_rs
import pytest
from drf_spectacular.drainage import GENERATOR_STATS, reset_generator_stats
from pytest_django import Settings

from ingest.api.documentation import _document, document
from ingest.api.urls import urlpatterns
from ingest.operations.facts import Service
from phlareweb.common.proto import push_pb2
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.site.health import FixedHealth
from tests.support.site.openapi_check import strict


def test_healthz_succeeds_in_every_state(site: Site) -> None:
    with override(health_watch=FixedHealth(away={Service.REDIS: 1})):
        assert site.client.get("/healthz").status_code == 200


def test_a_process_without_redis_is_not_ready_for_pages(site: Site) -> None:
    with override(health_watch=FixedHealth(away={Service.REDIS: 1})):
        assert site.client.get("/ready/pages").status_code == 503


def test_buildinfo_has_the_keys_clients_read(site: Site) -> None:
    response = site.client.get("/api/v1/status/buildinfo").json()
    assert response["status"] == "success"
    assert {"version", "revision", "branch", "buildUser", "buildDate", "goVersion"} <= set(response["data"])
    assert re.match(r"\d", response["data"]["version"])


def test_metrics_count_requests_by_route_and_status(site: Site) -> None:
    site.call("push.v1.PusherService/Push", push_pb2.PushRequest())
    site.get("labels/some_label/values")
    page = site.client.get("/metrics")
    assert page["Content-Type"].startswith("text/plain")
    text = page.content.decode()
    assert 'route="/push.v1.PusherService/Push",status_code="400"' in text
    assert "some_label" not in text
    assert 'pyroscope_discarded_samples_total{reason="no_profiles",tenant="anonymous"}' in text
    newer = site.client.get("/metrics", headers={"Accept": "application/openmetrics-text"})
    assert newer["Content-Type"].startswith("application/openmetrics-text")


@pytest.mark.parametrize("path", ["/ready", "/healthz", "/metrics", "/api/v1/openapi.json", "/api/docs"])
def test_operator_pages_are_read_only(site: Site, path: str) -> None:
    assert site.client.post(path).status_code == 405


def test_the_openapi_document_lists_every_rest_route_once(site: Site) -> None:
    document = site.client.get("/api/v1/openapi.json").json()
    routes = [
        "/" + re.sub(r"<(?:\w+:)?(\w+)>", r"{\1}", str(one.pattern))
        for one in urlpatterns
        if getattr(getattr(one.callback, "cls", None), "schema", None) is not None
    ]
    assert {"/api/v1/profiles", "/api/v1/labels/{name}/values", "/pyroscope/render"} <= set(routes)
    assert sorted(document["paths"]) == sorted(routes)
    over_time = {"query", "profile_type", "from", "until", "step", "partial"}
    for path, more in (("timeline", {"group_by", "limit", "function"}), ("heatmap", {"counted"})):
        names = {one["name"] for one in document["paths"][f"/api/v1/{path}"]["get"]["parameters"]}
        assert names == over_time | more, path


@pytest.mark.slow
def test_the_openapi_document_has_unambiguous_names_and_valid_defaults(site: Site) -> None:
    reset_generator_stats()
    _document.cache_clear()
    described = site.client.get("/api/v1/openapi.json").json()
    assert not GENERATOR_STATS, "what it warns of is described wrongly"
    for path, operations in described["paths"].items():
        for method, operation in operations.items():
            for one in operation.get("parameters", []):
                schema = {**strict(one["schema"]), "components": strict(described["components"])}
                default = one["schema"].get("default")
                assert default is None or jsonschema_rs.is_valid(schema, default), (method, path, one["name"])


@pytest.mark.parametrize("is_on", [False, True])
def test_the_openapi_document_lists_the_accepted_credentials(site: Site, settings: Settings, is_on: bool) -> None:
    settings.ACCESS_ENABLED = is_on
    described = document()
    without: list[dict[str, list[str]]] = [] if is_on else [{}]
    anyone, staff = [{"token": []}, {"basic": []}, {"session": []}], [{"basic": []}, {"session": []}]
    for path, method, expected in (
        ("/api/v1/top", "get", [*anyone, {"adminToken": []}, *without]),
        ("/api/v1/profiles", "post", [*anyone, {"adminToken": []}, *without]),
        ("/api/v1/ring", "get", [*staff, {"adminToken": []}, *without]),
        ("/api/v1/ring/instances/{instance}/flush", "post", [*staff, {"adminToken": []}]),
        ("/api/v1/tokens", "post", [*anyone, {"adminToken": []}]),
    ):
        assert described["paths"][path][method]["security"] == expected, path
    schemes = described["components"]["securitySchemes"]
    assert {name: one.get("scheme", one.get("name")) for name, one in schemes.items()} == {
        "adminToken": "bearer", "basic": "basic", "session": "sessionid", "token": "bearer",
    }  # fmt: skip


def test_the_documentation_page_loads_no_external_resources(site: Site) -> None:
    page = site.client.get("/api/docs").content.decode()
    assert "/api/v1/flamegraph" in page
    assert not re.findall(r'(?:src|href)="(?:https?:)?//', page)


def test_the_openapi_document_has_the_path_prefix_of_the_site(site: Site, settings: Settings) -> None:
    assert site.client.get("/api/v1/openapi.json").json()["servers"] == [{"url": "/"}]
    settings.BASE_PATH = "/profiles"
    assert site.client.get("/api/v1/openapi.json").json()["servers"] == [{"url": "/profiles"}]
    assert "<code>/profiles/api/v1/flamegraph</code>" in site.client.get("/api/docs").content.decode()
