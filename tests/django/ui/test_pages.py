"""The pages need no external scripts or styles, and report an empty or missing ring."""

import re
from pathlib import Path

import pytest
from django.contrib.auth.models import User
from django.contrib.staticfiles import finders
from django.test import Client

from tests.support.singletons import override
from tests.support.site.fixed_ring import FixedRingView, ring_of
from tests.support.site.page_text import html_of

ROOT = Path(__file__).resolve().parents[3]
SCRIPTS = sorted((ROOT / "static" / "phlare").rglob("*.js"))


@pytest.mark.parametrize("path", ["/explore", "/inbox", "/ring", "/api/docs"])
def test_a_page_loads_nothing_external_and_every_referenced_file_exists(client: Client, path: str) -> None:
    response = client.get(path)
    assert response.status_code == 200
    page = html_of(response.content)
    loaded = re.findall(r'<(?:script|link|img)[^>]*(?:src|href)="([^"]+)"', page)
    assert loaded
    for address in loaded:
        assert address.startswith("/static/"), address
        assert finders.find(address.removeprefix("/static/")), address


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.name)
def test_a_script_has_only_relative_imports_and_no_external_urls_or_inner_html(script: Path) -> None:
    text = script.read_text(encoding="utf-8")
    for module in re.findall(r"(?:from |^import |import\()'([^']+)'", text, re.MULTILINE):
        assert module.startswith(("./", "../"))
        assert (script.parent / module).is_file()
    assert not re.findall(r"https?://(?!www\.w3\.org)", text)
    assert "innerHTML" not in text


@pytest.mark.django_db
@pytest.mark.parametrize(
    "script",
    [
        *("explore.js", "chart_panel.js", "graph_panel.js", "page_parts.js", "query_controls.js"),
        *("ring.js", "ring_actions.js", "ring_lookup.js"),
    ],
)
def test_every_element_that_a_script_looks_up_is_on_its_page(client: Client, admin_client: Client, script: str) -> None:
    browser_client = admin_client if script == "ring_actions.js" else client
    page = html_of(browser_client.get("/ring" if script.startswith("ring") else "/explore").content)
    [text] = [path.read_text(encoding="utf-8") for path in SCRIPTS if path.name == script]
    wanted = set(re.findall(r"\$\('([^']+)'\)", text)) | {"notices"}
    assert wanted <= set(re.findall(r'id="([^"]+)"', page))


def test_an_empty_database_shows_how_to_push_to_this_server(client: Client) -> None:
    page = html_of(client.get("/explore", headers={"Host": "profiles.example:4040"}).content)
    assert "phlareweb demo --url http://profiles.example:4040" in page


@pytest.mark.parametrize(
    ("accept", "is_json"),
    [
        ("application/json", True),
        ("application/json, text/plain, */*", True),
        ("text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", False),
        ("text/html, application/json", False),
        ("*/*", False),
        ("", False),
    ],
)
def test_the_ring_is_a_page_or_json_by_the_accept_header(client: Client, accept: str, is_json: bool) -> None:
    with override(ring_view=FixedRingView(ring_of())):
        response = client.get("/ring", headers={"Accept": accept})
    assert response["Content-Type"].startswith("application/json" if is_json else "text/html")
    assert "Accept" in response["Vary"]


@pytest.mark.django_db
def test_only_staff_gets_the_confirmation_dialog_for_ring_actions(
    client: Client, admin_client: Client, django_user_model: type[User]
) -> None:
    assert 'id="confirm"' in html_of(admin_client.get("/ring").content)
    django_user_model.objects.create_user("joe", password="right")
    sign_in = 'href="/admin/login/?next=/ring"'
    assert sign_in in html_of(client.get("/ring").content)
    client.login(username="joe", password="right")
    page = html_of(client.get("/ring").content)
    assert sign_in in page
    assert 'id="confirm"' not in page


def test_every_member_is_listed_with_its_activity(client: Client) -> None:
    ring = ring_of("ingester-1", "ingester-2")
    with override(ring_view=FixedRingView(ring, frozenset({"ingester-2"}))):
        document = client.get("/ring", headers={"Accept": "application/json"}).json()
    first, second = document["instances"]
    assert (first["id"], first["shown_state"], first["queue_depth"]) == ("ingester-1", "ACTIVE", 3)
    assert first["status"] == {"head_bytes": 1024}
    assert first["tokens"] == 2
    assert (second["queue_depth"], second["status"]) == (None, {})
