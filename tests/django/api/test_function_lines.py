"""``GET /api/v1/function`` and ``/functions``: the value and source link of each line, and the locations of
functions.
"""

from dataclasses import replace

import pytest

from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.profiles.limits import DEFAULT_LIMITS
from phlareweb.agent import schemas
from phlareweb.agent.delivery.pprof import encode_pprof
from phlareweb.agent.delivery.profiles import ProcessProfile, Samples
from phlareweb.common.proto import profile_pb2
from tests.support.profiles.pprof import pprof
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.site.fakes import NoTenants

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


def push(site: Site, *, time_ms: int, line: int, labels: str) -> None:
    """Store a profile in which ``price`` in ``/app/cart.py`` spends its time on the given line."""
    profile = profile_pb2.Profile.FromString(pprof({("main", "price"): 5}, time_ms * 1_000_000))
    profile.string_table.append("/app/cart.py")
    profile.function[1].filename = len(profile.string_table) - 1
    profile.location[1].line[0].line = line
    site.client.post(
        f"/api/v1/profiles?{labels}", profile.SerializeToString(), content_type="application/octet-stream"
    ).json()


@pytest.fixture
def two_releases(site: Site) -> Site:
    at = "service_name=shop&service_repository=git@github.com:acme/shop.git&service_git_ref="
    push(site, time_ms=site.now_ms - 60_000, line=14, labels=f"{at}new")
    push(site, time_ms=site.now_ms - 600_000, line=12, labels=f"{at}old")
    return site


def test_lines_link_to_the_most_recently_profiled_revision(two_releases: Site) -> None:
    response = two_releases.get("function", profile_type=CPU, function="price").json()
    assert (response["self_value"], response["total_value"], response["whole"], response["revision"]) == (
        10,
        10,
        10,
        "new",
    )
    page = "https://github.com/acme/shop/blob/new/cart.py"
    assert response["lines"] == [
        {"file": "/app/cart.py", "line": line, "self_value": 5, "total_value": 5, "url": f"{page}#L{line}"}
        for line in (12, 14)
    ]


def test_functions_in_several_repositories_have_no_links(two_releases: Site) -> None:
    push(two_releases, time_ms=two_releases.now_ms - 1000, line=12, labels="service_name=other")
    response = two_releases.get("function", profile_type=CPU, function="price").json()
    assert [line["url"] for line in response["lines"]] == [None, None]
    response = two_releases.get("function", profile_type=CPU, function="price", query='{service_name="shop"}').json()
    assert None not in [line["url"] for line in response["lines"]]


def test_the_tenant_setting_applies_if_profiles_name_no_repository(site: Site) -> None:
    push(site, time_ms=site.now_ms - 1000, line=12, labels="service_name=shop&env=prod")
    limits = replace(DEFAULT_LIMITS, source_repositories='{env="prod"} https://gitlab.com/acme/shop')
    settings = TenantSettings(limits, NoTenants(), notes_default=False)
    with override(tenant_settings=settings):
        [line] = site.get("function", profile_type=CPU, function="price").json()["lines"]
    assert line["url"] == "https://gitlab.com/acme/shop/-/blob/HEAD/cart.py#L12"


def test_an_unknown_function_has_the_value_zero(two_releases: Site) -> None:
    response = two_releases.get("function", profile_type=CPU, function="tax").json()
    assert (response["total_value"], response["whole"], response["lines"]) == (0, 10, [])


def test_functions_are_listed_with_file_and_line(two_releases: Site) -> None:
    response = two_releases.get("functions", profile_type=CPU).json()
    assert (response["files"], response["functions"]) == (["/app/cart.py"], [["price", 0, 12]])


def test_listings_have_links_only_for_a_single_revision(two_releases: Site) -> None:
    def links(**query: str) -> list[str | None]:
        response = two_releases.get("function", profile_type=CPU, function="price", **query).json()
        assert response["has_repository"]
        return [line["url"] for line in response["listings"][0]["lines"]]

    response = two_releases.get("function", profile_type=CPU, function="price").json()
    assert (response["release_label"], response["releases"]) == ("service_git_ref", ["new", "old"])
    assert links() == [None, None]
    assert links(query='{service_git_ref="old"}') == ["https://github.com/acme/shop/blob/old/cart.py#L12"]


def test_inspect_returns_source_listings_from_a_posted_file(site: Site) -> None:
    price = "price", "/app/cart.py", 12
    samples: Samples = {((price,), ()): [50, 5], ((("idle", "", 0),), ()): [20, 2]}
    source = f"source:{'a' * 16}:11\ndef price():\n    return load()"
    body = encode_pprof(ProcessProfile(schemas.CPU, 1, 2, samples), {price: source})
    response = site.post("api/v1/inspect/function?function=price&profile=1", body, "application/octet-stream").json()
    lines = [(line["line"], line["text"], line["total_value"]) for line in response["listings"][0]["lines"]]
    assert (response["whole"], lines) == (7, [(11, "def price():", 0), (12, "    return load()", 5)])
    beyond = site.post("api/v1/inspect/function?function=price&profile=2", body, "application/octet-stream")
    assert (beyond.status_code, beyond.json()["message"]) == (400, "profile is 2, but the file has only 2 profiles.")
