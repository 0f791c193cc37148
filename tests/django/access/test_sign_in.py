"""The sign-in page, Basic credentials, and throttling of password guessing."""

import base64

import pytest
from django.contrib.auth.hashers import MD5PasswordHasher
from django.contrib.auth.models import User
from django.test import Client

from ingest.adapters.login_backend import ALLOWED_FAILURES, MAX_PASSWORD_CHARS
from ingest.models import AuditEntry
from tests.support.site.access_site import ADMIN_TOKEN, METRICS_TOKEN, Site
from tests.support.site.page_text import html_of
from tests.support.site.routes import Persona

LABELS = "/api/v1/labels"


def basic(name: str, password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


def sign_in(client: Client, name: str, password: str, path: str = "/accounts/login/?next=/ring", **extra: str):  # type: ignore[no-untyped-def]
    return client.post(path, {"username": name, "password": password, "next": "/"}, **extra)


def test_a_page_redirects_to_sign_in_and_back(site: Site) -> None:
    client = Client()
    first = client.get("/explore?range=1h")
    assert (first.status_code, first["Location"]) == (302, "/accounts/login/?next=/explore%3Frange%3D1h")
    page = html_of(client.get(first["Location"]).content)
    assert '<input type="hidden" name="next" value="/explore?range=1h">' in page
    assert "member" not in page
    done = client.post("/accounts/login/", {"username": "member", "password": "right", "next": "/explore?range=1h"})
    assert (done.status_code, done["Location"]) == (302, "/explore?range=1h")
    shown = html_of(client.get("/explore?range=1h").content)
    assert 'title="Change password">member</a>' in shown
    assert client.post("/accounts/logout/").status_code == 302
    assert client.get("/").status_code == 302


def test_sign_in_never_redirects_to_another_site(site: Site) -> None:
    done = Client().post(
        "/accounts/login/", {"username": "member", "password": "right", "next": "https://elsewhere.example/"}
    )
    assert done["Location"] == "/"


def test_an_api_client_gets_json_from_a_page_url(site: Site) -> None:
    response = Client().get("/ring", headers={"Accept": "application/json"})
    assert (response.status_code, response.json()["reason"]) == (401, "unauthenticated")
    assert response["WWW-Authenticate"].startswith("Bearer")


def test_a_forbidden_page_explains_the_denial(site: Site) -> None:
    response = site.call(Persona.MEMBER, "GET", "/ring")
    assert response.status_code == 403
    assert "member is not a staff user" in html_of(response.content)


def test_a_token_works_as_the_password_with_any_user_name(site: Site) -> None:
    for name in ("ours", "", "whatever"):
        assert Client().get(LABELS, headers=basic(name, site.tokens[Persona.QUERY_TOKEN])).status_code == 200
    assert Client().get(LABELS, headers=basic("ours", site.tokens[Persona.EXPIRED_TOKEN])).status_code == 401


def test_a_token_works_as_the_user_name_without_a_password(site: Site) -> None:
    token = site.tokens[Persona.QUERY_TOKEN]
    assert Client().get(LABELS, headers=basic(token, "")).status_code == 200
    assert Client().get(LABELS, headers=basic(token, "x")).status_code == 401
    assert Client().get("/api/v1/audit", headers=basic(ADMIN_TOKEN, "")).status_code == 200
    assert Client().get("/metrics", headers=basic("prometheus", METRICS_TOKEN)).status_code == 200
    assert Client().get("/metrics", headers=basic(METRICS_TOKEN, "")).status_code == 200


def test_a_password_of_a_user_works_too(site: Site) -> None:
    assert Client().get(LABELS, headers=basic("member", "right")).status_code == 200
    assert Client().get(LABELS, headers=basic("member", "wrong")).status_code == 401


@pytest.mark.parametrize("name", ["", "nobody", "mem\0ber", "x" * 400])
def test_an_invalid_user_name_is_rejected(site: Site, name: str) -> None:
    assert Client().get(LABELS, headers=basic(name, "right")).status_code == 401


def test_unknown_expired_and_revoked_tokens_are_rejected_alike(site: Site) -> None:
    unknown = site.tokens[Persona.QUERY_TOKEN][:-1] + "~"
    texts = {
        Client().get(LABELS, headers={"Authorization": f"Bearer {token}"}).content
        for token in (unknown, "x", site.tokens[Persona.EXPIRED_TOKEN])
    }
    assert len(texts) == 1


@pytest.mark.parametrize("way", ["form", "form of the admin", "basic"])
def test_after_ten_wrong_passwords_no_more_are_checked(site: Site, way: str, settings) -> None:  # type: ignore[no-untyped-def]
    # The admin has its own sign-in form, which is never shown while access control is on.
    settings.ACCESS_ENABLED = way != "form of the admin"
    root = User.objects.create_superuser("root", password="right")

    def attempt(password: str) -> bool:
        client = Client()
        if way == "basic":
            return client.get("/api/v1/audit", headers=basic(root.username, password)).status_code == 200
        page = "/accounts/login/" if way == "form" else "/admin/login/"
        return "sessionid" in sign_in(client, root.username, password, page).cookies

    assert attempt("right")
    assert [attempt("wrong") for _ in range(ALLOWED_FAILURES)] == [False] * ALLOWED_FAILURES
    assert not attempt("right")


def test_a_throttled_client_is_told_to_wait_and_costs_no_password_hash(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    for _ in range(ALLOWED_FAILURES):
        sign_in(Client(), "member", "wrong")
    hashed: list[str] = []
    monkeypatch.setattr(MD5PasswordHasher, "encode", lambda _self, password, _salt: hashed.append(password) or "")
    page = html_of(sign_in(Client(), "member", "right").content)
    assert "five minutes" in page
    assert sign_in(Client(), "nobody", "right").status_code == 200
    assert hashed == []


def test_another_client_address_is_not_throttled(site: Site) -> None:
    for _ in range(ALLOWED_FAILURES + 1):
        sign_in(Client(), "member", "wrong", REMOTE_ADDR="192.0.2.7")
    assert sign_in(Client(), "member", "right", REMOTE_ADDR="192.0.2.7").status_code == 200
    assert sign_in(Client(), "member", "right", REMOTE_ADDR="192.0.2.8").status_code == 302


def test_behind_a_proxy_the_client_address_comes_from_the_proxy(site: Site, settings) -> None:  # type: ignore[no-untyped-def]
    settings.BEHIND_TLS_PROXY = True
    forged = "203.0.113.{}, 192.0.2.7"
    for number in range(ALLOWED_FAILURES):
        sign_in(Client(), "member", "wrong", HTTP_X_FORWARDED_FOR=forged.format(number))
    assert sign_in(Client(), "member", "right", HTTP_X_FORWARDED_FOR=forged.format(99)).status_code == 200
    assert sign_in(Client(), "member", "right", HTTP_X_FORWARDED_FOR="192.0.2.8").status_code == 302


def test_without_a_proxy_the_forwarding_header_is_ignored(site: Site) -> None:
    for number in range(ALLOWED_FAILURES):
        sign_in(Client(), "member", "wrong", HTTP_X_FORWARDED_FOR=f"203.0.113.{number}")
    assert sign_in(Client(), "member", "right", HTTP_X_FORWARDED_FOR="203.0.113.99").status_code == 200


def test_wrong_tokens_do_not_trigger_throttling(site: Site) -> None:
    for _ in range(ALLOWED_FAILURES * 3):
        Client().get(LABELS, headers={"Authorization": "Bearer wrong"})
    assert site.call(Persona.QUERY_TOKEN, "GET", LABELS).status_code == 200
    assert sign_in(Client(), "member", "right").status_code == 302


@pytest.mark.parametrize("password", ["x" * (MAX_PASSWORD_CHARS + 1), "", "\0", "é" * 200])
def test_a_malformed_password_counts_as_wrong(site: Site, password: str) -> None:
    assert sign_in(Client(), "member", password).status_code == 200


def test_a_failed_sign_in_is_in_the_audit_log_without_the_password(site: Site) -> None:
    sign_in(Client(), "member", "wr0ng-secret", REMOTE_ADDR="192.0.2.7")
    line = AuditEntry.objects.get(action="login-failed")
    assert (line.actor, line.source, line.outcome) == ("member", "192.0.2.7", "refused")
    assert "wr0ng" not in repr(AuditEntry.objects.values())
