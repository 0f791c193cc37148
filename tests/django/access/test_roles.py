"""Session users: roles, the session's tenant, and forged requests."""

import dataclasses

import pytest
from django.conf import settings as current
from django.contrib.auth.models import User
from django.test import Client

from ingest.access.types import Role
from ingest.models import AuditEntry, Membership
from tests.support.profiles.pprof import pprof
from tests.support.site.access_site import ADMIN_TOKEN, Site
from tests.support.site.routes import Persona

LABELS = "/api/v1/labels"
PUSH = "/api/v1/profiles?service_name=web"


def user(name: str, **roles: Role) -> User:
    made = User.objects.create_user(name, password="right")
    for tenant, role in roles.items():
        Membership.objects.create(user=made, tenant=tenant, role=role.value)
    return made


def signed_in(who: User, **options: bool) -> Client:
    client = Client(**options)
    client.force_login(who)
    return client


def status(client: Client, method: str, path: str, **headers: str) -> int:
    body = pprof() if path == PUSH else b""
    return client.generic(method, path, body, headers=headers).status_code


@pytest.mark.parametrize(
    ("role", "reads", "stores", "administers"),
    [(Role.MEMBER, 200, 403, 403), (Role.PUSHER, 200, 200, 403), (Role.ADMIN, 200, 200, 200)],
)
def test_a_role_grants_access_to_its_endpoints(
    site: Site, role: Role, reads: int, stores: int, administers: int
) -> None:
    client = signed_in(user("ada", ours=role))
    found = [status(client, "GET", LABELS), status(client, "POST", PUSH), status(client, "GET", "/api/v1/tokens")]
    assert found == [reads, stores, administers]


def test_a_revoked_role_is_gone_at_the_next_request(site: Site) -> None:
    ada = user("ada", ours=Role.MEMBER)
    client = signed_in(ada)
    assert status(client, "GET", LABELS) == 200
    Membership.objects.filter(user=ada).delete()
    assert status(client, "GET", LABELS) == 403
    User.objects.filter(pk=ada.pk).update(is_active=False)
    assert status(client, "GET", LABELS) == 401


def test_a_user_with_two_tenants_selects_one_by_header_or_in_the_session(site: Site) -> None:
    client = signed_in(user("ada", ours=Role.MEMBER, theirs=Role.ADMIN))
    unnamed = client.get(LABELS)
    assert (unnamed.status_code, unnamed.json()["reason"]) == (401, "missing_tenant")
    assert status(client, "GET", LABELS, **{"X-Scope-OrgID": "theirs"}) == 200
    assert client.post("/api/v1/whoami/tenant?tenant=ours").json()["tenant"] == "ours"
    assert status(client, "GET", LABELS) == 200
    assert site.querier.queries[-1][1].tenants == ("ours",)
    assert status(client, "POST", PUSH) == 403
    assert site.distributor.pushes == []
    assert status(client, "POST", "/api/v1/whoami/tenant?tenant=elsewhere") == 403
    assert status(client, "POST", "/api/v1/whoami/tenant?tenant=a%7Cb") == 400
    assert client.get("/api/v1/whoami").json()["tenant"] == "ours"


def test_a_user_who_loses_the_selected_tenant_gets_the_remaining_one(site: Site) -> None:
    client = signed_in(user("ada", ours=Role.MEMBER, theirs=Role.ADMIN))
    client.post("/api/v1/whoami/tenant?tenant=theirs")
    Membership.objects.filter(tenant="theirs").delete()
    assert status(client, "GET", LABELS) == 200
    assert site.querier.queries[-1][1].tenants == ("ours",)
    assert status(client, "GET", LABELS, **{"X-Scope-OrgID": "theirs"}) == 403


def test_only_an_operator_is_offered_every_tenant(site: Site) -> None:
    root = signed_in(User.objects.create_superuser("root"))
    assert root.get("/api/v1/whoami").json()["tenants"] == ["anonymous", "ours", "theirs"]
    assert site.call(Persona.ADMIN, "GET", "/api/v1/whoami").json()["tenants"] == ["ours"]


def test_a_user_changes_their_own_password_which_ends_their_other_sessions(site: Site) -> None:
    (client, _), (other, _) = site.as_(Persona.MEMBER), site.as_(Persona.MEMBER)
    form = {"old_password": "wrong", "new_password1": "a new password", "new_password2": "a new password"}
    assert "current password is incorrect" in client.post("/accounts/password/", form).content.decode()
    page = client.post("/accounts/password/", {**form, "old_password": "right"}, follow=True)
    assert "Your password is changed" in page.content.decode()
    assert User.objects.get(username="member").check_password("a new password")
    assert (status(client, "GET", LABELS), status(other, "GET", LABELS)) == (200, 401)


def test_two_tenants_are_read_together_only_with_a_role_in_each(site: Site) -> None:
    both = {"X-Scope-OrgID": "theirs|ours"}
    client = signed_in(user("ada", ours=Role.MEMBER, theirs=Role.MEMBER))
    assert status(client, "GET", LABELS, **both) == 200
    assert site.querier.queries[-1][1].tenants == ("ours", "theirs")
    queries_before = len(site.querier.queries)
    assert status(signed_in(user("joe", ours=Role.ADMIN)), "GET", LABELS, **both) == 403
    for persona in (Persona.QUERY_TOKEN, Persona.STRANGER):
        assert site.call(persona, "GET", LABELS, tenant="ours|theirs").status_code == 403
    assert len(site.querier.queries) == queries_before


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/api/v1/profiles?service_name=web", "x"),
        ("POST", "/push.v1.PusherService/Push", "{}"),
        ("POST", "/settings.v1.SettingsService/Get", "{}"),
        ("POST", "/settings.v1.SettingsService/Set", "{}"),
        ("GET", "/api/v1/tokens", ""),
        ("GET", "/api/v1/limits", ""),
    ],
)
def test_single_tenant_endpoints_reject_several_tenants(site: Site, method: str, path: str, body: str) -> None:
    client = signed_in(user("ada", ours=Role.ADMIN, theirs=Role.ADMIN))
    response = client.generic(method, path, body, "application/json", headers={"X-Scope-OrgID": "ours|theirs"})
    assert (response.status_code, response.json()["code"]) == (400, "invalid_argument")
    assert site.distributor.pushes == []


def test_a_caller_can_read_its_identity_and_permissions(site: Site) -> None:
    ada = signed_in(user("ada", theirs=Role.PUSHER, ours=Role.MEMBER)).get("/api/v1/whoami").json()
    assert ada == {
        "access_enabled": True,
        "multitenancy_enabled": True,
        "name": "ada",
        "is_operator": False,
        "is_staff": False,
        "tenant": "",
        "tenants": ["ours", "theirs"],
        "grants": [{"tenant": "ours", "scopes": ["query"]}, {"tenant": "theirs", "scopes": ["push", "query"]}],
    }
    token = site.call(Persona.QUERY_TOKEN, "GET", "/api/v1/whoami").json()
    assert (token["name"], token["grants"]) == (
        f"token {site.tokens[Persona.QUERY_TOKEN][:12]}",
        [{"tenant": "ours", "scopes": ["query"]}],
    )


def test_without_access_control_there_is_no_identity(site: Site, settings) -> None:  # type: ignore[no-untyped-def]
    settings.ACCESS_ENABLED = False
    found = Client().get("/api/v1/whoami").json()
    assert (found["access_enabled"], found["name"], found["grants"]) == (False, "", [])
    assert Client().post("/api/v1/whoami/tenant?tenant=ours").status_code == 400


@pytest.mark.parametrize(
    ("who", "status_of_data", "status_of_ring"),
    [
        pytest.param({"is_staff": True}, 403, 200, id="staff looks at machines and at no tenant"),
        pytest.param({"is_superuser": True}, 200, 200, id="a superuser at everything"),
        pytest.param({}, 403, 403, id="others at nothing"),
    ],
)
def test_staff_may_administer_the_cluster(
    site: Site, who: dict[str, bool], status_of_data: int, status_of_ring: int
) -> None:
    client = signed_in(User.objects.create_user("root", password="right", **who))
    assert status(client, "GET", LABELS, **{"X-Scope-OrgID": "ours"}) == status_of_data
    assert status(client, "GET", "/api/v1/audit") == status_of_ring
    assert status(client, "GET", "/metrics") == status_of_ring


def test_the_admin_token_grants_access_to_everything(site: Site) -> None:
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "X-Scope-OrgID": "ours|theirs"}
    assert status(Client(), "GET", LABELS, **headers) == 200
    assert status(Client(), "GET", "/metrics", **headers) == 200


def test_the_metrics_token_grants_access_only_to_metrics(site: Site) -> None:
    headers = {"Authorization": "Bearer the token for metrics, for tests"}
    assert status(Client(), "GET", "/metrics", **headers) == 200
    for path in (LABELS, "/ring", "/api/v1/whoami", "/"):
        assert status(Client(), "GET", path, **headers) == 401


def test_in_single_tenant_mode_a_role_in_another_tenant_is_ignored(site: Site, settings) -> None:  # type: ignore[no-untyped-def]
    settings.INGEST = dataclasses.replace(current.INGEST, multitenancy_enabled=False)
    assert status(signed_in(user("ada", ours=Role.ADMIN)), "GET", LABELS) == 403
    assert status(signed_in(user("joe", anonymous=Role.MEMBER)), "GET", LABELS, **{"X-Scope-OrgID": "ours"}) == 200
    assert site.querier.queries[-1][1].tenants == ("anonymous",)


def test_a_session_needs_the_csrf_token_for_anything_but_a_plain_read(site: Site) -> None:
    client = signed_in(user("ada", ours=Role.ADMIN), enforce_csrf_checks=True)
    assert status(client, "GET", LABELS) == 200
    for method, path in (
        ("POST", PUSH),
        ("POST", "/api/v1/tokens?name=x&scopes=push"),
        ("POST", "/api/v1/whoami/tenant?tenant=ours"),
    ):
        response = client.generic(method, path, pprof())
        assert (response.status_code, response.json()["reason"]) == (403, "forbidden")
        assert "CSRF" in response.json()["message"]
    assert site.distributor.pushes == []
    page = client.get("/").content.decode()
    token = page.partition('name="csrfmiddlewaretoken" value="')[2].partition('"')[0]
    assert status(client, "POST", PUSH, **{"X-CSRFToken": token}) == 200
    (pushed,) = site.distributor.pushes[0][1][0].profiles
    assert pushed.startswith(pprof()), "the server only appends a timestamp"


def test_a_csrf_token_in_a_header_leaves_the_body_unread(site: Site) -> None:
    client = signed_in(user("ada", ours=Role.ADMIN), enforce_csrf_checks=True)
    token = client.get("/").content.decode().partition('name="csrfmiddlewaretoken" value="')[2].partition('"')[0]
    # The CSRF check would consume a form body, but the view needs the raw bytes.
    client.post(PUSH, pprof(), content_type="application/x-www-form-urlencoded", headers={"X-CSRFToken": token})
    (pushed,) = site.distributor.pushes[0][1][0].profiles
    assert pushed.startswith(pprof()), "the server only appends a timestamp"


def test_roles_granted_in_the_admin_are_audited(site: Site) -> None:
    client = signed_in(User.objects.create_superuser("root", password="right"))
    ada = user("ada")
    assert (
        client.post("/admin/ingest/membership/add/", {"user": ada.id, "tenant": "ours", "role": "member"}).status_code
        == 302
    )
    row = Membership.objects.get(user=ada)
    client.post(f"/admin/ingest/membership/{row.id}/change/", {"role": "admin"})
    client.post(f"/admin/ingest/membership/{row.id}/delete/", {"post": "yes"})
    assert not Membership.objects.filter(user=ada).exists()
    lines = AuditEntry.objects.filter(actor="root").order_by("id").values_list("action", "tenant", "detail")
    assert list(lines) == [
        ("grant-role", "ours", "ada is member"),
        ("change-role", "ours", "ada is admin"),
        ("remove-role", "ours", "ada is no longer admin"),
    ]
