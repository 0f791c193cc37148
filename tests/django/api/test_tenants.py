"""Which tenant's data a request reads and writes."""

import dataclasses

import pytest
from django.conf import settings as current

from tests.support.profiles.pprof import pprof
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.site.ignored_tenant_ids import MemoryIgnoredTenantIds
from tests.support.site.push_requests import LABELS, PUSH, push_request


@pytest.fixture
def many_tenants(site: Site, settings: object) -> Site:
    settings.INGEST = dataclasses.replace(current.INGEST, multitenancy_enabled=True)
    return site


def test_in_single_tenant_mode_the_header_is_ignored(site: Site) -> None:
    assert site.call(PUSH, push_request(pprof()), **{"X-Scope-OrgID": "../../etc"}).status_code == 200
    assert site.distributor.pushes[0][0] == "anonymous"


def test_in_single_tenant_mode_a_query_for_one_tenant_never_gets_another_tenants_push(site: Site) -> None:
    def statuses() -> list[int]:
        headers = ("team-a", "team-b", "team-a|team-b", "anonymous", "")
        return [site.query("LabelNames", {}, **{"X-Scope-OrgID": header}).status_code for header in headers]

    with override(ignored_tenant_ids=MemoryIgnoredTenantIds()):
        assert statuses() == [200, 200, 200, 200, 200]
        assert site.call(PUSH, push_request(pprof()), **{"X-Scope-OrgID": "team-a"}).status_code == 200
        assert statuses() == [200, 400, 200, 200, 200]
        assert site.call(PUSH, push_request(pprof()), **{"X-Scope-OrgID": "team-b"}).status_code == 200
        assert statuses() == [400, 400, 200, 200, 200]


def test_in_multi_tenant_mode_the_header_selects_the_tenant(many_tenants: Site) -> None:
    assert many_tenants.call(PUSH, push_request(pprof()), **{"X-Scope-OrgID": "team-a"}).status_code == 200
    assert many_tenants.distributor.pushes[0][0] == "team-a"
    for tenant, names in (("team-a", True), ("team-b", False)):
        response = many_tenants.query("LabelNames", {}, **{"X-Scope-OrgID": tenant}).json()
        assert bool(response) is names


def test_in_multi_tenant_mode_a_request_without_a_tenant_is_unauthenticated(many_tenants: Site) -> None:
    response = many_tenants.call(PUSH, push_request(pprof()))
    assert (response.status_code, response.json()["code"]) == (401, "unauthenticated")
    rest = many_tenants.get("labels")
    assert (rest.status_code, rest.json()["code"], rest.json()["reason"]) == (401, "unauthenticated", "missing_tenant")
    assert many_tenants.distributor.pushes == []


@pytest.mark.parametrize("tenant", ["a|b", "..", ".", "a/b", "a b", "é", "x" * 151])
def test_a_bad_tenant_is_an_invalid_argument(many_tenants: Site, tenant: str) -> None:
    headers = {"X-Scope-OrgID": tenant}
    assert many_tenants.call(PUSH, push_request(pprof()), **headers).status_code == 400
    if tenant != "a|b":
        assert many_tenants.client.get("/api/v1/labels", headers=headers).status_code == 400


def test_a_read_may_name_several_tenants_and_a_write_may_not(many_tenants: Site) -> None:
    for tenant, service in (("team-a", "left"), ("team-b", "right")):
        many_tenants.call(
            PUSH, push_request(pprof(), labels={**LABELS, "service_name": service}), **{"X-Scope-OrgID": tenant}
        )
    both = {"X-Scope-OrgID": "team-b|team-a"}
    names = many_tenants.query("LabelValues", {"name": "service_name"}, **both).json()["names"]
    assert names == ["left", "right"]
    rest = many_tenants.client.get("/api/v1/labels/service_name/values", headers=both)
    assert rest.json()["names"] == ["left", "right"]
    rejected = many_tenants.call(PUSH, push_request(pprof()), **both)
    assert (rejected.status_code, rejected.json()["code"]) == (400, "invalid_argument")
    assert (
        many_tenants.client.post("/api/v1/profiles", pprof(), "application/octet-stream", headers=both).status_code
        == 400
    )
    assert len(many_tenants.distributor.pushes) == 2
