"""Coding agents query the site over the Model Context Protocol. The official SDK's client validates the responses."""

import re
from typing import TYPE_CHECKING, Any

import pytest
from jsonschema import Draft202012Validator

from ingest.api.mcp.arguments import format_time
from ingest.distributor.types import ItemResult, Outcome
from ingest.inbox.types import Cause, PushStatus
from ingest.profiles.reasons import Reason
from ingest.querier.types import MissingSource, SourceReport
from tests.support.clients.coding_agent import run_against_site, text_of
from tests.support.profiles.pprof import pprof
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.site.fakes import FixedInbox, UnusedLimits

if TYPE_CHECKING:
    from mcp import Client

CART = {("main", "cart", "price_items"): 30, ("main", "cart", "price_items", "load_tax_rate"): 50, ("main", "idle"): 20}


@pytest.fixture
def shop(site: Site) -> Site:
    """A service with profiles from this minute, and one profile from before it became slow."""
    for stacks, minutes, version in ((CART, 1, "1.5.0"), ({("main", "idle"): 10}, 90, "1.4.0")):
        body = pprof(stacks, time_ns=(site.now_ms - minutes * 60_000) * 1_000_000)
        query = f"service_name=checkout&version={version}"
        response = site.client.post(f"/api/v1/profiles?{query}", body, content_type="application/octet-stream")
        assert response.status_code == 200, response.content
    return site


def call_tool(tool: str, **arguments: Any) -> str:
    return run_against_site(lambda client: text_of(client, tool, **arguments))


def rejected(tool: str, **arguments: Any) -> str:
    """Return the error text that a model gets for an invalid call."""

    async def script(client: Client) -> str:
        result = await client.call_tool(tool, arguments)
        assert result.is_error
        return result.content[0].text  # type: ignore[union-attr, no-any-return]

    return run_against_site(script)


@pytest.mark.parametrize("mode", ["auto", "legacy"])
def test_the_client_of_the_sdk_lists_and_calls_tools(shop: Site, mode: str) -> None:
    async def script(client: Client) -> tuple[list[Any], str, str | None]:
        return (await client.list_tools()).tools, await text_of(client, "list_services"), client.instructions

    tools, services, instructions = run_against_site(script, mode)
    assert "checkout" in services
    assert "list_services" in (instructions or "")
    for tool in tools:
        Draft202012Validator.check_schema(tool.input_schema)
        assert tool.description
        assert all("description" in one for one in tool.input_schema["properties"].values())


def test_services_are_listed_with_their_query_options(shop: Site) -> None:
    _, service, labels, *_ = call_tool("list_services", **{"from": "now-2h"}).splitlines()
    # The profile began a minute ago, and is taken to have lasted a minute at most.
    assert service in {f"- checkout: process_cpu:cpu; last data {format_time(shop.now_ms - ms)}" for ms in (60_000, 0)}
    assert labels == "  labels: version=1.4.0, 1.5.0"


def test_a_service_that_stopped_is_listed_with_its_last_data(shop: Site) -> None:
    lines = call_tool("list_services", **{"from": "now-2h", "until": "now-30m"}).splitlines()
    stopped_ms = shop.now_ms - 90 * 60_000
    assert lines[1] in {f"- checkout: process_cpu:cpu; last data {format_time(stopped_ms + ms)}" for ms in (0, 10_000)}


def test_functions_are_listed_by_their_shares(shop: Site) -> None:
    lines = call_tool("top_functions", service="checkout").splitlines()
    assert lines[1:6] == [
        "5 functions: self, total, name",
        " 50.0%  50.0%  load_tax_rate",
        " 30.0%  80.0%  price_items",
        " 20.0%  20.0%  idle",
        "  0.0% 100.0%  main",
    ]
    assert lines[-1].startswith("Page for people: http://testserver/explore?query=%7Bservice_name%3D%22checkout%22%7D&")
    assert "load_tax_rate" in call_tool("top_functions", service="checkout", contains="TAX", sort="total")


def test_function_neighbors_lists_callers_and_callees(shop: Site) -> None:
    text = call_tool("function_neighbors", service="checkout", function="price_items")
    assert "price_items: self 30.0%, total 80.0% of all" in text
    assert "main > cart > price_items" in text
    assert "100.0%  cart" in text
    assert " 37.5%  (itself)\n 62.5%  load_tax_rate" in text


def test_two_releases_are_compared_with_the_significance_of_the_change(shop: Site) -> None:
    text = call_tool("compare", service="checkout{version=1.5.0}", base="version=1.4.0", **{"from": "now-2h"})
    assert "Verdict: unsure. The two sides have profiles in 1 and 1 time intervals" in text
    assert 'Before: {service_name="checkout", version="1.4.0"}, process_cpu:cpu' in text
    assert "  0.0%  50.0%  may be chance: load_tax_rate (new), called by price_items" in text
    assert "/diff?type=process_cpu" in text


@pytest.mark.parametrize("base", ["", "1.4.0", "version=1.4.0", 'checkout{version="1.4.0"}'])
@pytest.mark.parametrize("service", ["checkout", "checkout{version=1.5.0}"])
def test_a_service_is_compared_with_its_previous_release(shop: Site, service: str, base: str) -> None:
    arguments = {"service": service, "base": base, "from": "now-2h"}
    text = call_tool("compare", **arguments)
    assert 'Before: {service_name="checkout", version="1.4.0"}' in text
    assert 'After: {service_name="checkout", version="1.5.0"}' in text
    assert re.match("checkout 1.5.0, .*, against 1.4.0", call_tool("list_endpoints", **arguments))


@pytest.mark.parametrize("tool", ["compare", "list_endpoints", "endpoint_lines"])
def test_a_baseline_that_is_missing_or_the_release_itself_is_rejected(shop: Site, tool: str) -> None:
    assert "Release 1.3.0 has no profiles" in rejected(tool, service="checkout", base="version=1.3.0")
    assert "Release 1.5.0 is on both sides" in rejected(tool, service="checkout", base="1.5.0")


@pytest.mark.parametrize(
    ("service", "base", "before"),
    [
        ("checkout", "cart", '{service_name="cart"}'),
        ('checkout{version=~"1.5.*"}', "version=1.4.0", '{service_name="checkout", version="1.4.0"}'),
        ("checkout", "version!=1.5.0", '{service_name="checkout", version!="1.5.0"}'),
    ],
)
def test_the_baseline_may_be_any_selector(shop: Site, service: str, base: str, before: str) -> None:
    body = pprof(CART, time_ns=(shop.now_ms - 60_000) * 1_000_000)
    shop.client.post("/api/v1/profiles?service_name=cart", body, content_type="application/octet-stream")
    assert f"Before: {before}" in call_tool("compare", service=service, base=base, **{"from": "now-2h"})


def test_a_service_is_compared_with_the_time_before(shop: Site) -> None:
    text = call_tool("compare", service="checkout", base="before")
    before_ms, after_ms = (shop.now_ms - hours * 3_600_000 for hours in (2, 1))
    lines = [line for line in text.splitlines() if line.startswith(("Before", "After"))]
    assert [line.rpartition('"}, process_cpu:cpu, ')[2][:16] for line in lines] in (
        [format_time(before_ms + ms), format_time(after_ms + ms)] for ms in (0, 60_000)
    )
    assert "Services with data in this range" in rejected("compare", service="checkout", base="host=none")


def test_a_history_says_when_a_function_became_slow(shop: Site) -> None:
    text = call_tool("function_history", service="checkout", function="load_tax", **{"from": "now-2h"})
    assert "Largest change including callees: 0.0% to 50.0% at" in text


@pytest.mark.parametrize(
    "service",
    [
        "checkout",
        "{}",
        '{service_name="checkout"}',
        'checkout{version="1.5.0"}',
        "checkout{version=1.5.0}",
        "version=1.5.0",
    ],
)
def test_a_service_may_be_a_name_or_a_selector(shop: Site, service: str) -> None:
    assert "load_tax_rate" in call_tool("top_functions", service=service)


def test_numbers_may_be_strings_and_null_means_absent(shop: Site) -> None:
    since_ms = shop.now_ms - 120_000
    for more in ({"from": since_ms, "max_bytes": "2000"}, {"from": str(since_ms), "until": None, "max_bytes": 1e9}):
        assert "load_tax_rate" in call_tool("top_functions", service="checkout", **more)


@pytest.mark.parametrize(
    ("tool", "arguments", "said"),
    [
        ("top_functions", {"service": "chekout"}, "Services with data in this range: checkout"),
        ("top_functions", {"service": "checkout", "from": "yesterday"}, "write now-1h30m"),
        ("top_functions", {"service": "checkout", "from": "now", "until": "now-1h"}, "The range is empty"),
        ("top_functions", {"service": "checkout", "profile_type": "heap"}, "Available types: process_cpu:cpu"),
        ("top_functions", {"service": "checkout{a"}, "Write a service such as"),
        ("top_functions", {"service": "checkout", "hours": 3}, "The arguments of this tool are: "),
        ("top_functions", {}, "missing required field `service`"),
        ("function_neighbors", {"service": "checkout", "function": "price_item_s"}, "Similar names: price_items"),
        ("function_neighbors", {"service": "checkout", "function": "i"}, "Use the full name"),
        ("function_lines", {"service": "checkout", "function": "price_items"}, "recorded no line numbers"),
    ],
)
def test_an_invalid_call_gets_usage_advice(shop: Site, tool: str, arguments: dict[str, Any], said: str) -> None:
    assert said in rejected(tool, **arguments)


def test_a_partial_result_is_an_error_that_suggests_a_retry(shop: Site) -> None:
    shop.querier.sources = SourceReport(("a", "b"), (MissingSource("b", "timeout"),), complete=False)
    assert "b (timeout)" in rejected("top_functions", service="checkout")


def test_missing_data_is_explained_by_rejected_pushes(shop: Site) -> None:
    inbox = FixedInbox()
    labels = (("service_name", "cart"),)
    rejection = ItemResult(0, 0, Outcome.REJECTED, Reason.SAMPLES_LIMIT, "It has 17 000 samples, 16 000 are allowed.")
    inbox.add(
        Cause("anonymous", "/ingest", "agent/1", labels, PushStatus.REJECTED, Reason.SAMPLES_LIMIT, (), ()), rejection
    )
    with override(inbox=inbox, shared_limits=UnusedLimits()):
        text = call_tool("why_no_data", service="cart")
        assert "It has 17 000 samples, 16 000 are allowed. Limit: max_profile_stacktrace_samples." in text
        assert "Services with data at any time: checkout" in text
        assert "None" not in text
        assert "17 000" not in call_tool("why_no_data", service="checkout")


def test_only_post_is_allowed(site: Site) -> None:
    for method in ("GET", "DELETE"):
        response = site.client.generic(method, "/mcp")
        assert (response.status_code, response["Allow"]) == (405, "POST")


PING = '{"jsonrpc": "2.0", "id": 1, "method": "ping"}'


@pytest.mark.parametrize(
    ("origin", "host", "status"),
    [
        (None, "profiles.example", 200),
        (None, "rebound.example", 403),
        ("http://localhost:4040", "localhost:4040", 200),
        ("https://10.0.0.1", "10.0.0.1", 200),
        ("http://evil.example", "localhost:4040", 403),
        ("null", "localhost:4040", 403),
        ("http://rebound.example:4040", "rebound.example:4040", 403),
        ("https://trusted.example", "profiles.example", 200),
    ],
)
def test_cross_origin_requests_are_rejected(
    site: Site, settings: Any, origin: str | None, host: str, status: int
) -> None:
    settings.ALLOWED_HOSTS = ["*"]
    settings.OWN_ORIGINS = ["https://trusted.example"]
    headers = {"Host": host} | ({"Origin": origin} if origin else {})
    response = site.client.post("/mcp", PING, content_type="application/json", headers=headers)
    assert response.status_code == status
