"""The headers and shared layout of every page: no inline scripts or styles, and nothing from other origins."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from django.http import HttpResponse
from django.test import Client

from tests.support.querying.memory_sources import MemorySources
from tests.support.singletons import override
from tests.support.site.fakes import default_settings
from tests.support.site.page_text import html_of

MAIN = Path(__file__).resolve().parents[3] / "static" / "phlare" / "main.js"
PAGES = [
    "/",
    "/explore",
    "/graph",
    "/overview",
    "/service",
    "/endpoint",
    "/incidents",
    "/libraries",
    "/alerts",
    "/tokens",
    "/diff",
    "/upload",
    "/inbox",
    "/ring",
    "/start",
    "/status",
    "/limits",
    "/api/docs",
]


@pytest.fixture(autouse=True)
def _no_profiles() -> Iterator[None]:
    """An empty querier for the server-rendered pages."""
    with override(querier=MemorySources().querier(), tenant_settings=default_settings()):
        yield


def policy(response: HttpResponse) -> dict[str, list[str]]:
    parts = (part.split() for part in response["Content-Security-Policy"].split(";"))
    return {name: values for name, *values in parts}


@pytest.mark.django_db
@pytest.mark.parametrize("path", PAGES)
def test_scripts_and_styles_are_same_origin_and_not_inline(client: Client, path: str) -> None:
    response = client.get(path)
    page = html_of(response.content)
    assert len(re.findall(r"<script", page)) == len(re.findall(r'<script[^>]* src="/static/phlare/', page)) == 2
    assert not re.search(r"\bstyle=|\son[a-z]+=|<style", page)
    found = policy(response)
    assert found["default-src"] == ["'self'"]
    assert not {"script-src", "style-src", "connect-src"} & set(found)


@pytest.mark.django_db
@pytest.mark.parametrize("path", PAGES)
def test_element_ids_are_unique_per_page(client: Client, path: str) -> None:
    found = Counter(re.findall(r'\sid="([^"]+)"', html_of(client.get(path).content)))
    assert [name for name, count in found.items() if count > 1] == []


@pytest.mark.django_db
def test_data_page_attributes_match_the_pages_of_the_main_script(client: Client) -> None:
    listed = set(re.findall(r"^  (\w+): (?:\(\) => import|onDemand)\(", MAIN.read_text("utf-8"), re.MULTILINE))
    named = {re.findall(r'<body data-page="(\w+)">', html_of(client.get(path).content))[0] for path in PAGES}
    assert listed == named - {"docs"}


@pytest.mark.parametrize("path", ["/api/v1/status/buildinfo", "/healthz"])
def test_api_and_health_responses_have_no_content_security_policy(client: Client, path: str) -> None:
    assert "Content-Security-Policy" not in client.get(path)


@pytest.mark.django_db
def test_the_admin_policy_allows_inline_scripts_and_defaults_to_same_origin(client: Client) -> None:
    found = policy(client.get("/admin/login/"))
    assert "'unsafe-inline'" in found["script-src"]
    assert found["default-src"] == ["'self'"]


@pytest.mark.django_db
@pytest.mark.parametrize("path", PAGES)
def test_the_navigation_bar_marks_the_current_page_or_the_one_that_leads_to_it(client: Client, path: str) -> None:
    parents = dict.fromkeys(("/", "/service", "/endpoint", "/incidents", "/libraries"), "/overview")
    parents |= dict.fromkeys(("/diff", "/upload"), "/explore")
    (current,) = re.findall(r'<a href="([^"]+)" aria-current=', html_of(client.get(path).content).partition("<main")[0])
    assert current == parents.get(path, path)
