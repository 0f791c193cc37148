"""Two tenants with real profiles. No response of any route reveals a tenant's data to an unauthorized caller."""

import json
import re
from urllib.parse import urlencode

import pytest
from django.http import HttpResponse
from msgspec.structs import fields

from ingest.api.connect.querier import RPCS
from ingest.api.mcp.toolbox import TOOLS
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, MemorySources
from tests.support.querying.tenant_sources import TenantSources
from tests.support.singletons import override
from tests.support.site.access_site import Site
from tests.support.site.fakes import UnusedLimits
from tests.support.site.routes import ROWS, Kind, Persona, Row
from tests.support.storage.pushes import CPU, CPU_PERIOD, Group, samples

TYPE = f"process_cpu:{CPU[0].name}:{CPU[0].unit}:{CPU_PERIOD.name}:{CPU_PERIOD.unit}"
START_MS = NOW_MS - HOUR_MS // 2
#: Appears in the names, values and stacks of all data of ``ours``, and nowhere else.
SECRET = "coelacanth"
#: Routes whose response to a tenant member contains the secret. Other routes would prove nothing.
REVEALING = {
    "querier.v1.QuerierService/LabelNames",
    "querier.v1.QuerierService/LabelValues",
    "querier.v1.QuerierService/Series",
    "querier.v1.QuerierService/SelectMergeStacktraces",
    "querier.v1.QuerierService/SelectMergeProfile",
    "querier.v1.QuerierService/SelectSeries",
    "querier.v1.QuerierService/Diff",
    "api/v1/labels",
    "api/v1/labels/<str:name>/values",
    "api/v1/series",
    "api/v1/flamegraph",
    "api/v1/timeline",
    "api/v1/top",
    "api/v1/diff",
    "api/v1/export",
    "mcp",
    "pyroscope/render",
    "pyroscope/render-diff",
    "pyroscope/label-values",
}
_RANGE = {"from": START_MS, "until": NOW_MS}
_SIDE = {"query": "{}", **_RANGE}
PARAMETERS = {
    **_SIDE,
    **{f"left_{name}": value for name, value in _SIDE.items()},
    **{f"right_{name}": value for name, value in _SIDE.items()},
    "profile_type": TYPE,
    "step": "60s",
    "group_by": "asked",
    "format": "collapsed",
    "label": "asked",
}
RENDER = {
    **dict.fromkeys(("query", "leftQuery", "rightQuery"), f"{TYPE}{{}}"),
    **dict.fromkeys(("from", "leftFrom", "rightFrom"), START_MS),
    **dict.fromkeys(("until", "leftUntil", "rightUntil"), NOW_MS),
}
_SELECTION = {"start": START_MS, "end": NOW_MS, "profileTypeID": TYPE, "labelSelector": "{}"}
#: Calls the MCP tool with the most detailed result.
TOOL_CALL = {
    "jsonrpc": "2.0",
    "id": 1,
    "method": "tools/call",
    "params": {"name": "list_services", "arguments": _RANGE},
}
MESSAGE = {
    **_SELECTION,
    "name": "asked",
    "step": 60,
    "groupBy": ["asked"],
    "left": _SELECTION,
    "right": _SELECTION,
}


def profile(value: int, word: str) -> Group:
    labels = (("__name__", "process_cpu"), ("asked", word), (f"label_{word}", word), ("service_name", word))
    return Group(samples(**{f"main__{word}": (value, 1)}), value, (START_MS + 1000) * 1_000_000, labels)


@pytest.fixture
def stored(site: Site) -> Site:
    """The two tenants with a profile each."""
    ours, theirs = MemorySources(), MemorySources()
    for owner in ("a", "b"):
        ours.add(owner, profile(10, SECRET))
        theirs.add(owner, profile(20, "herring"))
    querier = TenantSources({"ours": ours, "theirs": theirs}).querier()
    with override(querier=querier):
        yield site


def message_for(route: str) -> dict[str, object]:
    """Return the fields of MESSAGE that a route accepts, because the querier rejects other methods' fields."""
    rpc = next((one for one in RPCS if one.path == route), None)
    if rpc is None:
        return MESSAGE
    known = {field.json_name for field in rpc.request_type.DESCRIPTOR.fields}
    return {name: value for name, value in MESSAGE.items() if name in known}


def send(site: Site, persona: Persona, row: Row, tenant: str) -> HttpResponse:
    """Request all data of a route, with or without naming the tenant."""
    path = row.path.replace("/labels/x/", "/labels/asked/")
    if row.body:
        message = TOOL_CALL if row.route == "mcp" else message_for(row.route)
        body = json.dumps(message) if row.content_type == "application/json" else row.body
        return site.call(persona, row.method, path, body, row.content_type, tenant)
    query = urlencode(RENDER if row.route.startswith("pyroscope/render") else PARAMETERS)
    return site.call(persona, row.method, f"{path}?{query}", "", row.content_type, tenant)


def everything(response: HttpResponse) -> str:
    """Return a whole response, except for the request id and the time."""
    body = (b"".join(response) if response.streaming else response.content).decode("latin-1")
    headers = " ".join(f"{name}: {value}" for name, value in response.items() if name != "X-Request-ID")
    return f"{headers} {re.sub(r'(?<=name=.phlare-now. content=.)[0-9]+', '', body)}"


TESTED = [row for row in ROWS if row.kind is not Kind.STAFF or row.method == "GET"]


@pytest.mark.slow
def test_no_response_leaks_tenant_data(stored: Site) -> None:
    callers = [(Persona.STRANGER, tenant) for tenant in ("ours", "ours|theirs", "", "theirs")]
    callers += [(other, "ours") for other in (Persona.ANONYMOUS, Persona.EXPIRED_TOKEN, Persona.PUSH_TOKEN)]
    revealing = [row for row in TESTED if row.route in REVEALING]
    without_secret = [
        row.path for row in revealing if SECRET not in everything(send(stored, Persona.QUERY_TOKEN, row, "ours"))
    ]
    assert without_secret == [], "these would prove nothing"
    leaked = [
        (row.method, row.path, persona, tenant)
        for row in TESTED
        for persona, tenant in callers
        if SECRET in everything(send(stored, persona, row, tenant))
    ]
    assert leaked == []


def test_an_existing_tenant_is_rejected_like_an_unknown_tenant(stored: Site) -> None:
    for row in TESTED:
        real = send(stored, Persona.STRANGER, row, "ours")
        invented = send(stored, Persona.STRANGER, row, "none")
        assert real.status_code == invented.status_code, row
        if real.status_code == 403:
            assert re.sub(r"\bours\b", "none", everything(real)) == everything(invented), row


def test_a_repeated_query_returns_only_the_data_of_its_caller(stored: Site) -> None:
    """This would expose a cache that the two callers share."""
    row = next(row for row in ROWS if row.route == "api/v1/flamegraph")
    for _ in range(2):
        assert SECRET in everything(send(stored, Persona.QUERY_TOKEN, row, ""))
        theirs = everything(send(stored, Persona.STRANGER, row, ""))
        assert SECRET not in theirs
        assert "herring" in theirs


def test_a_push_token_cannot_read_back_what_it_pushed(stored: Site) -> None:
    rows = [row for row in ROWS if row.kind is Kind.QUERY]
    assert {send(stored, Persona.PUSH_TOKEN, row, "ours").status_code for row in rows} == {403}


def test_responses_forbid_caching_by_proxies(stored: Site, settings) -> None:  # type: ignore[no-untyped-def]
    row = next(row for row in ROWS if row.route == "api/v1/flamegraph")
    assert send(stored, Persona.QUERY_TOKEN, row, "")["Cache-Control"] == "private, no-store"
    assert send(stored, Persona.STRANGER, row, "ours")["Cache-Control"] == "private, no-store"
    settings.ACCESS_ENABLED = False
    assert "Cache-Control" not in send(stored, Persona.ANONYMOUS, row, "ours")


@pytest.mark.parametrize("tool", [tool.name for tool in TOOLS])
def test_no_mcp_tool_reveals_another_tenant(stored: Site, tool: str) -> None:
    parameters = {"service": "{}", "function": f"main__{SECRET}", **_RANGE}
    known = {field.encode_name for one in TOOLS if one.name == tool for field in fields(one.question)}
    arguments = {name: value for name, value in parameters.items() if name in known}
    message = {**TOOL_CALL, "params": {"name": tool, "arguments": arguments}}
    with override(shared_limits=UnusedLimits()):
        leaked = stored.call(Persona.STRANGER, "POST", "/mcp", json.dumps(message), tenant="theirs")
    assert leaked.status_code == 200
    [content] = leaked.json()["result"]["content"]
    assert content["text"]
    assert SECRET not in content["text"].replace(arguments.get("function", " "), "")
