"""Accounts and permissions of users who are authenticated by a trusted proxy."""

from typing import Any

import pytest
from django.contrib.auth.models import User
from django.test import Client

from ingest.models import AuditEntry, Membership
from phlareweb.server.config.env import Environment
from phlareweb.server.config.sso_settings import sso_config
from tests.support.site.access_site import Site

WHOAMI, TOKENS = "/api/v1/whoami", "/api/v1/tokens"
VARIABLES = {
    "PHLARE_SSO_TRUSTED_PROXIES": "10.0.0.0/30, fd00::1",
    "PHLARE_SSO_GROUP_ROLES": "org:leads=ours:admin,devs=ours:member,devs=theirs:pusher,sre=staff,ops=superuser",
}


@pytest.fixture
def proxy(site: Site, settings: Any) -> Client:
    settings.SSO = sso_config(Environment(VARIABLES), access_enabled=True, multitenancy_enabled=True)
    settings.AUTHENTICATION_BACKENDS = [*settings.AUTHENTICATION_BACKENDS, settings.SSO_BACKEND]
    return Client(REMOTE_ADDR="10.0.0.1", enforce_csrf_checks=True)


def named(user: str, groups: str = "") -> dict[str, str]:
    return {"X-Forwarded-User": user, "X-Forwarded-Groups": groups, "X-Scope-OrgID": "ours"}


def roles_of(user: str) -> dict[str, str]:
    return dict(Membership.objects.filter(user__username=user).values_list("tenant", "role"))


def test_sso_is_off_by_default(site: Site) -> None:
    assert Client().get(WHOAMI, headers=named("ada", "ops")).status_code == 401


@pytest.mark.parametrize(
    ("peer", "status"),
    [("10.0.0.3", 200), ("::ffff:10.0.0.3", 200), ("fd00::1", 200), ("10.0.0.4", 401), ("fd00::2", 401), ("", 401)],
)
def test_only_listed_peers_are_trusted(proxy: Client, peer: str, status: int) -> None:
    assert proxy.get(WHOAMI, headers=named("ada"), REMOTE_ADDR=peer).status_code == status
    assert User.objects.filter(username="ada").exists() == (status == 200)


def test_rights_follow_the_groups_within_a_session_and_each_change_is_audited_once(proxy: Client) -> None:
    AuditEntry.objects.all().delete()
    for _ in range(2):
        assert proxy.get(TOKENS, headers=named("ada", "devs, org:leads")).status_code == 200
    assert roles_of("ada") == {"ours": "admin", "theirs": "pusher"}
    assert sorted(AuditEntry.objects.values_list("action", flat=True)) == ["create-user", "grant-role", "grant-role"]
    assert proxy.get(TOKENS, headers=named("ada", "devs")).status_code == 403
    assert roles_of("ada") == {"ours": "member", "theirs": "pusher"}
    assert proxy.get(TOKENS, headers=named("ada", "ops")).status_code == 200
    assert proxy.get(TOKENS, headers=named("ada", "sre")).status_code == 403
    assert proxy.get("/api/v1/audit", headers=named("ada", "sre")).status_code == 200
    assert proxy.get("/api/v1/audit", headers=named("ada", "Ops")).status_code == 403
    assert roles_of("ada") == {}


def test_the_session_follows_the_header(proxy: Client) -> None:
    assert proxy.get(TOKENS, headers=named("ada", "ops")).status_code == 200
    assert proxy.get(TOKENS, headers=named("grace")).status_code == 403
    assert proxy.get(WHOAMI).status_code == 401


def test_a_request_without_the_header_does_not_invalidate_open_pages(proxy: Client) -> None:
    ada = named("ada", "devs")
    proxy.get("/alerts", headers=ada)
    form = {"csrfmiddlewaretoken": proxy.cookies["csrftoken"].value}
    assert proxy.get("/healthz").status_code == proxy.get(WHOAMI, headers=ada).status_code == 200
    assert proxy.post("/accounts/logout/", form, headers=ada).status_code == 302


def test_a_write_needs_the_csrf_token(proxy: Client) -> None:
    response = proxy.post(f"{WHOAMI}/tenant?tenant=ours", headers=named("ada", "ops"))
    assert (response.status_code, b"CSRF" in response.content) == (403, True)


def test_an_account_with_a_password_is_not_taken_over(proxy: Client) -> None:
    assert proxy.get(WHOAMI, headers=named("admin")).status_code == 403
    assert proxy.login(username="admin", password="right")
    assert proxy.get(WHOAMI, headers=named("admin")).status_code == 403
    assert proxy.get(WHOAMI).status_code == 200
    assert roles_of("admin") == {"ours": "admin"}


def test_a_deactivated_account_is_rejected(proxy: Client) -> None:
    assert proxy.get(WHOAMI, headers=named("ada")).status_code == 200
    User.objects.filter(username="ada").update(is_active=False)
    assert proxy.get(WHOAMI, headers=named("ada")).status_code == 403


@pytest.mark.parametrize("name", ["mallory,ada", "a" * 151, "a\0", "\xff"])
def test_an_invalid_name_is_rejected(proxy: Client, name: str) -> None:
    assert proxy.get(WHOAMI, headers=named(name)).status_code == 403


def test_a_name_is_read_as_utf_8(proxy: Client) -> None:
    assert proxy.get(WHOAMI, headers=named("zoë".encode().decode("latin-1"), "devs")).status_code == 200
    assert roles_of("zoë")


@pytest.mark.parametrize(
    ("variable", "value", "words"),
    [
        ("TRUSTED_PROXIES", "proxy.example", "does not appear to be"),
        ("TRUSTED_PROXIES", "10.0.0.5/8", "host bits"),
        ("TRUSTED_PROXIES", "0.0.0.0/0", "every client"),
        ("TRUSTED_PROXIES", "10.0.0.5", "access control is off"),
        ("USER_HEADER", "HTTP_X_USER", "not a header name"),
        ("GROUP_ROLES", "devs=anonymous:owner", "not a valid entry"),
        ("GROUP_ROLES", "=superuser", "not a valid entry"),
        ("GROUP_ROLES", "devs=shop:member", "multi-tenancy is off"),
    ],
)
def test_an_invalid_setting_prevents_the_start(variable: str, value: str, words: str) -> None:
    environment = Environment({f"PHLARE_SSO_{variable}": value})
    sso_config(environment, access_enabled=False, multitenancy_enabled=False)
    [problem] = environment.problems
    assert words in problem.message
