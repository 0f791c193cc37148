"""Three ways to make, list and revoke tokens, with one implementation."""

import io
import json
import re
from datetime import UTC, datetime
from html import unescape

import pytest
from django.contrib.auth.models import User
from django.core.management import CommandError, call_command
from django.test import Client

from ingest import models
from ingest.access.types import Scope
from ingest.models import ApiToken, AuditEntry, Membership
from tests.support.site.access_site import ADMIN_TOKEN, BY, Site, make_token
from tests.support.site.page_text import html_of
from tests.support.site.routes import Persona

NEVER = "phl_aaaaaaaa"
TOKEN = re.compile(r"phl_[a-z2-7]{8}_[A-Za-z0-9_-]{43}")


def run(*arguments: str) -> str:
    out = io.StringIO()
    call_command("tokens", *arguments, stdout=out, stderr=io.StringIO())
    return out.getvalue().strip()


def works(site: Site, text: str) -> bool:
    site.table.refresh()
    response = Client().get("/api/v1/whoami", headers={"Authorization": f"Bearer {text}"})
    return response.status_code == 200


def test_the_command_prints_a_token_that_works_until_it_is_revoked(site: Site) -> None:
    text = run("create", "ours", "--name", "alloy", "--scope", "push", "--scope", "query")
    assert TOKEN.fullmatch(text)
    assert works(site, text)
    assert f"{text[:12]}  ours  push,query  'alloy'  never used" in run("list", "ours")
    assert run("revoke", text[:12]) == f"{text[:12]} is revoked"
    assert not works(site, text)
    assert run("revoke", text[:12]) == f"{text[:12]} is already revoked"


def test_the_command_can_print_json(site: Site) -> None:
    made = json.loads(run("create", "new", "--name", "x", "--scope", "query", "--expires-in", "90d", "--json"))
    assert TOKEN.fullmatch(made["token"])
    [listed] = json.loads(run("list", "new", "--json"))
    assert listed == {key: value for key, value in made.items() if key != "token"}
    assert (listed["tenant"], listed["scopes"], listed["revoked_at"]) == ("new", ["query"], None)
    assert listed["expires_at"].endswith("Z")
    assert json.loads(run("revoke", made["prefix"], "--json"))["revoked_at"] is not None


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        pytest.param(("create", "a/b", "--name", "x", "--scope", "push"), "contains '/'", id="a bad tenant"),
        pytest.param(("create", "a", "--name", "x", "--scope", "all"), "invalid choice", id="a bad scope"),
        pytest.param(("create", "a", "--name", "x"), "--scope", id="no scope"),
        pytest.param(
            ("create", "a", "--name", "x", "--scope", "push", "--expires-in", "soon"), "not a duration", id="a bad end"
        ),
        pytest.param(("revoke", "phl_none"), "no token phl_none", id="a token that is not there"),
    ],
)
def test_a_command_error_is_a_plain_message(db: None, arguments: tuple[str, ...], words: str) -> None:
    with pytest.raises(CommandError, match=words):
        run(*arguments)
    assert ApiToken.objects.count() == 0


class Typed(io.StringIO):
    """A fake terminal with typed input."""

    def isatty(self) -> bool:
        return True


@pytest.mark.usefixtures("site")
def test_the_command_asks_for_confirmation_of_a_new_tenant(monkeypatch: pytest.MonkeyPatch) -> None:
    make = ("create", "thiers", "--name", "x", "--scope", "push")
    with pytest.raises(CommandError, match=r"thiers is new: .* Did you mean theirs\? Add --yes to create it"):
        run(*make)
    for typed in ("n\n", "\n", ""):
        monkeypatch.setattr("sys.stdin", Typed(typed))
        with pytest.raises(CommandError, match="Nothing was created"):
            run(*make)
    with pytest.raises(CommandError, match="Nothing was created"):
        call_command("tenant", "set", "thiers", "shard-size", "6")
    assert not ApiToken.objects.filter(tenant="thiers").exists()
    monkeypatch.setattr("sys.stdin", Typed("y\n"))
    assert TOKEN.fullmatch(run(*make))
    assert TOKEN.fullmatch(run(*make)), "it exists by now"
    assert TOKEN.fullmatch(run("create", "ouurs", "--name", "x", "--scope", "push", "--yes"))


def test_the_admin_asks_for_confirmation_of_a_new_tenant(site: Site) -> None:
    client = Client()
    client.force_login(User.objects.create_superuser("root", password="right"))
    for path, form in (
        ("/admin/ingest/apitoken/add/", {"name": "<b>", "tenant": "ouurs", "can_push": "on"}),
        (
            "/admin/ingest/membership/add/",
            {"user": User.objects.get(username="member").pk, "tenant": "thiers", "role": "admin"},
        ),
    ):
        confirmation = html_of(client.post(path, form).content)
        assert re.search(r"Tenant \w+ is new: .* Did you mean (ours|theirs)\?", confirmation)
        assert form["tenant"] not in repr([*ApiToken.objects.values(), *Membership.objects.values()])
        again = dict(re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)">', confirmation))
        assert again["tenant"] == form["tenant"]
        client.post(path, {name: unescape(value) for name, value in again.items()})
    assert ApiToken.objects.get(tenant="ouurs").name == "<b>"
    assert Membership.objects.get(tenant="thiers").role == "admin"


def test_scripts_still_create_tokens_for_new_tenants_and_can_detect_a_new_tenant(site: Site) -> None:
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "X-Scope-OrgID": "our_s"}
    listed = Client().get("/api/v1/tokens", headers=headers).json()
    assert listed == {"tokens": [], "tenant_is_new": True, "similar_tenant": "ours"}
    made = [Client().post("/api/v1/tokens?name=x&scopes=push", headers=headers) for _ in range(2)]
    assert [(one.status_code, one.json()["tenant_is_new"]) for one in made] == [(201, True), (201, False)]


def test_a_tenant_administrator_creates_tokens_only_for_that_tenant(site: Site) -> None:
    made = site.call(Persona.ADMIN, "POST", "/api/v1/tokens?name=ci&scopes=push&expires_in=1h")
    assert made.status_code == 201
    assert "no-store" in made["Cache-Control"]
    document = made.json()
    assert (document["tenant"], document["scopes"], document["created_by"]) == ("ours", ["push"], "admin")
    assert works(site, document["token"])
    assert site.call(Persona.ADMIN, "POST", "/api/v1/tokens?name=ci&scopes=push", tenant="theirs").status_code == 403
    listed = site.call(Persona.ADMIN, "GET", "/api/v1/tokens").json()["tokens"]
    assert {token["tenant"] for token in listed} == {"ours"}
    assert not any("token" in token for token in listed)
    assert site.call(Persona.ADMIN, "DELETE", f"/api/v1/tokens/{document['prefix']}").status_code == 200
    assert not works(site, document["token"])


def test_a_token_of_another_tenant_looks_like_an_unknown_token(site: Site) -> None:
    theirs = site.tokens[Persona.STRANGER][:12]
    responses = [site.call(Persona.ADMIN, "DELETE", f"/api/v1/tokens/{prefix}") for prefix in (theirs, NEVER)]
    assert [response.status_code for response in responses] == [404, 404]
    assert responses[0].json()["message"].replace(theirs, NEVER) == responses[1].json()["message"]
    assert works(site, site.tokens[Persona.STRANGER])
    for odd in ("phl_%00", "x" * 400, "%F0%9F%90%9F"):
        assert site.call(Persona.ADMIN, "DELETE", f"/api/v1/tokens/{odd}").status_code == 404


@pytest.mark.parametrize(
    "query",
    ["name=x", "scopes=push", "name=x&scopes=all", "name=x&scopes=", "name=x&scopes=push&expires_in=soon",
     "name=x&scopes=push&expires=90d", "name=x&scopes=push&expires_in=0s", "name=x&scopes=push&expires_in=999999999w"],
)  # fmt: skip
def test_invalid_input_over_rest_is_a_bad_request(site: Site, query: str) -> None:
    response = site.call(Persona.ADMIN, "POST", f"/api/v1/tokens?{query}")
    assert (response.status_code, response.json()["reason"]) == (400, "bad_request")


def test_a_tenant_at_its_token_limit_gets_an_error(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(models.access, "MAX_TOKENS", 1)
    response = site.call(Persona.ADMIN, "POST", "/api/v1/tokens?name=x&scopes=push")
    assert (response.status_code, response.json()["reason"]) == (400, "bad_request")
    assert "limit of 1 active tokens" in response.json()["message"]
    with pytest.raises(CommandError, match="limit of 1 active tokens"):
        run("create", "ours", "--name", "x", "--scope", "push")
    client = Client()
    client.force_login(User.objects.create_superuser("root", password="right"))
    form = {"name": "x", "tenant": "ours", "can_push": "on"}
    assert "limit of 1 active tokens" in html_of(client.post("/admin/ingest/apitoken/add/", form).content)


def test_without_access_control_only_site_administrators_create_tokens(site: Site, settings) -> None:  # type: ignore[no-untyped-def]
    settings.ACCESS_ENABLED = False
    path = "/api/v1/tokens?name=x&scopes=push"
    assert site.call(Persona.ANONYMOUS, "POST", path).status_code == 401
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "X-Scope-OrgID": "ours"}
    assert Client().post(path, headers=headers).status_code == 201


def test_the_admin_shows_a_token_once(site: Site) -> None:
    client = Client()
    client.force_login(User.objects.create_superuser("root", password="right"))
    form = {"name": "from the admin", "tenant": "ours", "can_query": "on"}
    made = client.post("/admin/ingest/apitoken/add/", form)
    assert "no-store" in made["Cache-Control"]
    assert "messages" not in made.cookies
    [text] = TOKEN.findall(html_of(made.content))
    assert works(site, text)
    token = ApiToken.objects.get(name="from the admin")
    for path in ("/admin/ingest/apitoken/", f"/admin/ingest/apitoken/{token.id}/change/"):
        shown = html_of(client.get(path).content)
        assert token.prefix in shown
        assert not TOKEN.search(shown)
        assert token.digest not in shown
    form = {"name": "renamed", "can_push": "on"}
    assert client.post(f"/admin/ingest/apitoken/{token.id}/change/", form).status_code == 302
    token.refresh_from_db()
    assert (token.name, token.tenant, token.can_push, token.can_query) == ("renamed", "ours", True, False)
    revoke = {"action": "revoke", "_selected_action": [token.id]}
    assert 'name="confirmed"' in html_of(client.post("/admin/ingest/apitoken/", revoke).content)
    assert works(site, text)
    client.post("/admin/ingest/apitoken/", {**revoke, "confirmed": "yes"})
    assert not works(site, text)
    assert client.post(f"/admin/ingest/apitoken/{token.id}/delete/", {"post": "yes"}).status_code == 403
    actions = AuditEntry.objects.filter(actor="root").order_by("id").values_list("action", flat=True)
    assert list(actions) == ["create-token", "change-token", "revoke-token"]


@pytest.mark.parametrize(
    ("date", "words"),
    [
        ("01/02/2027", "is ambiguous: write 2027-02-01 or 2027-01-02."),
        ("2020-01-31", "2020-01-31 00:00:00 UTC is in the past."),
        ("90d", "UTC is in the past. Write a later time, or now+90d."),
    ],
)
def test_the_expiry_of_a_token_is_a_date_in_the_future(site: Site, date: str, words: str) -> None:
    client = Client()
    client.force_login(User.objects.create_superuser("root", password="right"))
    form = {"name": "x", "tenant": "ours", "can_query": "on", "expires_at_0": date, "expires_at_1": ""}
    page = html_of(client.post("/admin/ingest/apitoken/add/", form).content)
    assert words in page
    assert f'value="{date}"' in page, "what was typed stays"
    client.post("/admin/ingest/apitoken/add/", {**form, "expires_at_0": "2099-02-01", "expires_at_1": "08:00"})
    token = ApiToken.objects.get(name="x")
    assert token.expires_at == datetime(2099, 2, 1, 8, tzinfo=UTC)
    ApiToken.objects.update(expires_at=datetime(2020, 1, 1, tzinfo=UTC))
    renamed = {**form, "name": "expired", "expires_at_0": "2020-01-01", "expires_at_1": "00:00:00"}
    assert client.post(f"/admin/ingest/apitoken/{token.id}/change/", renamed).status_code == 302


def test_scopes_may_be_repeated(site: Site) -> None:
    made = site.call(Persona.ADMIN, "POST", "/api/v1/tokens?name=ci&scopes=push&scopes=query,admin").json()
    assert made["scopes"] == ["admin", "push", "query"]


def test_a_token_without_scopes_is_rejected_in_the_admin(site: Site) -> None:
    client = Client()
    client.force_login(User.objects.create_superuser("root", password="right"))
    page = html_of(client.post("/admin/ingest/apitoken/add/", {"name": "x", "tenant": "ours"}).content)
    assert "at least one scope" in page
    assert not ApiToken.objects.filter(name="x").exists()


def test_token_names_are_unique_within_a_tenant(db: None) -> None:
    texts = {make_token("ours", Scope.PUSH) for _ in range(20)}
    assert len({text[:12] for text in texts}) == 20
    assert AuditEntry.objects.filter(actor=BY.name).count() == 20


@pytest.mark.django_db
@pytest.mark.parametrize(("is_staff", "status"), [(True, 200), (False, 403)])
def test_signed_in_staff_manage_tokens_before_access_control_is_on(settings, is_staff: bool, status: int) -> None:
    settings.ACCESS_ENABLED = False
    browser = Client(enforce_csrf_checks=True, headers={"X-Scope-OrgID": "shop"})
    browser.force_login(User.objects.create(username="early", is_staff=is_staff, is_superuser=is_staff))
    assert browser.get("/api/v1/tokens").status_code == status
    assert browser.post("/api/v1/tokens?name=ci&scopes=push").status_code == 403  # without the CSRF token
