"""Snippets with a token, with a tenant, and with neither: each is valid in its language and has no stray
placeholder.
"""

import ast
import itertools
import re
from html import unescape
from typing import Any

import pytest
import yaml
from django.test import Client

from ingest.ui.snippets import AGENT_COMMAND, SNIPPETS, fill_snippet

URL = "https://profiles.example/below"
CODES = {**{one.name: one.code for one in SNIPPETS}, "coding agent": AGENT_COMMAND}
CASES = {"nothing": (False, False), "a token": (True, False), "a tenant": (False, True)}


def code(name: str, access: str) -> str:
    needs_token, needs_tenant = CASES[access]
    return fill_snippet(CODES[name], URL, needs_token=needs_token, needs_tenant=needs_tenant)


@pytest.mark.parametrize("name", CODES)
@pytest.mark.parametrize("access", CASES)
def test_only_required_placeholders_remain(name: str, access: str) -> None:
    left = set(re.findall(r"@[A-Z]+@", code(name, access)))
    assert left == {"nothing": set(), "a token": {"@TOKEN@"}, "a tenant": {"@TENANT@"}}[access]
    assert URL in code(name, access)


@pytest.mark.parametrize("access", CASES)
def test_the_python_snippet_parses(access: str) -> None:
    (call,) = [one for one in ast.walk(ast.parse(code("python", access))) if isinstance(one, ast.Call)]
    names = {keyword.arg for keyword in call.keywords}
    assert names >= {"application_name", "server_address"}
    assert ("basic_auth_password" in names) == (access == "a token")
    assert ("http_headers" in names) == (access == "a tenant")


@pytest.mark.parametrize(
    ("access", "headers"),
    [("nothing", None), ("a token", {"Authorization": "Bearer @TOKEN@"}), ("a tenant", {"X-Scope-OrgID": "@TENANT@"})],
)
def test_the_collector_gets_its_headers(access: str, headers: dict[str, str] | None) -> None:
    exporter = next(iter(yaml.safe_load(code("otlp", access))["exporters"].values()))
    assert exporter.get("headers") == headers
    assert exporter["profiles_endpoint"] == f"{URL}/v1development/profiles"


@pytest.mark.parametrize("access", CASES)
@pytest.mark.parametrize("name", ["go", "node", "rust", "alloy"])
def test_brackets_are_closed(name: str, access: str) -> None:
    text = code(name, access)
    for opened, closed in ("()", "[]", "{}"):
        assert text.count(opened) == text.count(closed)


@pytest.mark.parametrize("access", CASES)
@pytest.mark.parametrize("name", ["curl", "django", "java", "dotnet", "coding agent"])
def test_shell_line_continuations_are_correct(name: str, access: str) -> None:
    lines = code(name, access).rstrip().splitlines()
    assert not lines[-1].endswith("\\")
    assert all(line.startswith(" ") for before, line in itertools.pairwise(lines) if before.endswith("\\"))


def test_a_coding_agent_is_not_given_a_push_only_token(admin_client: Client, settings: Any) -> None:
    settings.ACCESS_ENABLED = True
    page = unescape(admin_client.get("/start").content.decode())
    command = page[page.index("claude mcp add") : page.index("phlareweb http://testserver/mcp")]
    assert '--header "Authorization: Bearer YOUR_QUERY_TOKEN"' in command
    assert "@" not in command
