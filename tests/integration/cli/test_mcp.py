"""A scripted client of the official MCP SDK finds the demo's slow function in few calls and few bytes."""

import re
from typing import TYPE_CHECKING

import pytest

from tests.support.clients.coding_agent import run_against_server, text_of
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import push
from tests.support.waiting import wait_for

if TYPE_CHECKING:
    from mcp import Client

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("demo")]

MAX_CALLS, MAX_BYTES = 6, 20_000


class Agent:
    """Records the tool results."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.log: list[str] = []

    async def ask(self, tool: str, **arguments: object) -> str:
        self.log.append(await text_of(self.client, tool, **arguments))
        return self.log[-1]


async def find_what_got_slower(client: Client) -> Agent:
    """Go from the list of services to the line of the source."""
    agent = Agent(client)
    services = await agent.ask("list_services", contains="checkout")
    [(service, old, new)] = re.findall(r"- (\S+): [^\n]*\n  labels: [^\n]*version=([^,;\n]+), ([^,;\n]+)", services)
    changes = await agent.ask("compare", service=f"{service}{{version={new}}}", base=f"version={old}")
    [cause] = re.findall(r"  cause: (.+) \(new\)", changes)
    for tool in ("function_neighbors", "function_lines"):
        await agent.ask(tool, service=service, function=cause)
    await agent.ask("function_history", service=service, function=cause, **{"from": "now-1h"})
    return agent


def test_the_slow_function_of_the_demo_is_found_with_its_caller_and_line(cluster: Cluster) -> None:
    agent = run_against_server(find_what_got_slower, f"http://127.0.0.1:{cluster.port}/mcp")
    _, changes, neighbors, lines, history = agent.log
    assert changes.startswith("load_tax_rate is new")
    assert "Verdict: slower." in changes
    assert "price_items" in neighbors
    assert re.search(r"python_checkout/app\.py:\d+", lines)
    assert "Largest change including callees:" in history
    assert len(agent.log) <= MAX_CALLS
    assert sum(len(text.encode()) for text in agent.log) <= MAX_BYTES


def test_a_service_without_data_is_explained_by_its_rejected_push(cluster: Cluster) -> None:
    assert push(cluster, b"no profile", {"service_name": "broken"}) == 400

    async def why(client: Client) -> str:
        return await text_of(client, "why_no_data", service="broken")

    url = f"http://127.0.0.1:{cluster.port}/mcp"
    wait_for(lambda: "malformed_profile" in run_against_server(why, url), "the push is in the inbox")
    assert 'No data is stored for {service_name="broken"}' in run_against_server(why, url)
