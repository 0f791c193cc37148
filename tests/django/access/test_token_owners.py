"""A token reads and administers only while its owner may, and goes on pushing."""

import importlib
import random
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from django.apps import apps
from django.contrib.auth.models import Group, Permission, User
from django.core.management import call_command
from django.db import connection
from django.http import HttpResponse
from django.test import Client, RequestFactory

from ingest.access.sso import UserRights
from ingest.access.types import SCOPES_OF_ROLE, Role, Scope
from ingest.application.access import create_token, principal_of_user, sync_rights, unsaved_token
from ingest.models import ApiToken, Membership
from ingest.operations.types import Actor
from tests.support.site.access_site import Site
from tests.support.site.routes import Persona

TENANTS = ("ours", "theirs")


def call(site: Site, token: str, method: str, path: str) -> HttpResponse:
    assert site.table.refresh()
    return Client().generic(method, f"/api/v1/{path}", headers={"Authorization": f"Bearer {token}"})


def token_of_the_admin(site: Site, scopes: str) -> str:
    return str(site.call(Persona.ADMIN, "POST", f"/api/v1/tokens?name=grafana&scopes={scopes}").json()["token"])


def rights_of(user_id: int, tenant: str) -> set[Scope]:
    """Return what a user may do, by the code that checks the user's own requests."""
    user = User.objects.filter(pk=user_id, is_active=True).first()
    if user is None:
        return set()
    if user.is_staff and (user.has_perm("ingest.add_apitoken") or user.has_perm("ingest.change_apitoken")):
        return set(Scope)
    return {scope for scope in Scope if principal_of_user(user).may(tenant, scope)}


def change_rights(rng: random.Random, user: User, group: Group) -> None:
    def single_sign_on() -> None:
        request = RequestFactory().get("/")
        request.user = user
        sync_rights(request, UserRights({rng.choice(TENANTS): rng.choice(list(Role))}))

    permissions = rng.sample(list(Permission.objects.filter(codename__endswith="_apitoken")), rng.randrange(2))
    users = User.objects.filter(pk=user.pk)
    changes: list[Callable[[], object]] = [
        single_sign_on,
        lambda: users.update(is_active=rng.random() < 0.7),
        lambda: users.update(is_staff=rng.random() < 0.7, is_superuser=rng.random() < 0.2),
        lambda: user.user_permissions.set(permissions),
        lambda: user.groups.set([group] * rng.randrange(2)),
        lambda: group.permissions.set(permissions),
        lambda: user.memberships.filter(tenant=rng.choice(TENANTS)).delete(),
        lambda: user.memberships.update_or_create(
            tenant=rng.choice(TENANTS), defaults={"role": rng.choice(list(Role))}
        ),
    ]
    rng.choice(changes)()


@pytest.mark.parametrize("seed", range(8))
def test_after_any_change_of_rights_a_token_has_push_and_what_its_owner_has(site: Site, seed: int) -> None:
    rng = random.Random(seed)
    user, group = User.objects.create_user("ana", is_staff=True), Group.objects.create(name="operators")
    user_id = user.pk
    group.permissions.set(Permission.objects.filter(codename="add_apitoken"))
    user.groups.add(group)
    tokens = {
        create_token(unsaved_token(tenant, "a", scopes, None), Actor("ana", "", user_id)): (tenant, scopes)
        for tenant in TENANTS
        for scopes in SCOPES_OF_ROLE.values()
    }

    def check() -> None:
        assert site.table.refresh()
        allowed = {tenant: rights_of(user_id, tenant) | {Scope.PUSH} for tenant in TENANTS}
        for text, (tenant, scopes) in tokens.items():
            found = site.table.find(text)
            assert found is not None
            assert found.scopes == scopes & allowed[tenant]

    for _ in range(10):
        check()
        change_rights(rng, User.objects.get(pk=user_id), group)
    user.delete()
    User.objects.create_superuser("ana")
    check()


def test_a_token_that_was_created_with_a_token_has_the_same_owner(site: Site) -> None:
    first = token_of_the_admin(site, "admin")
    second = call(site, first, "POST", "tokens?name=more&scopes=query").json()
    assert second["owner"] == "admin"
    assert call(site, second["token"], "GET", "labels").status_code == 200
    User.objects.get(username="admin").delete()
    assert call(site, first, "POST", "tokens?name=more&scopes=query").status_code == 403
    assert call(site, first, "POST", f"tokens/{first[:12]}/take-over").status_code == 403
    rejected = call(site, second["token"], "GET", "labels")
    assert rejected.status_code == 403
    assert "An admin can take the token over" in rejected.json()["message"]


def test_a_token_that_is_taken_over_reads_again_and_depends_on_its_new_owner(site: Site) -> None:
    token = token_of_the_admin(site, "query")
    Membership.objects.filter(user__username="admin").delete()
    assert call(site, token, "GET", "labels").status_code == 403
    Membership.objects.filter(user__username="member").update(role="admin")
    taken = site.call(Persona.MEMBER, "POST", f"/api/v1/tokens/{token[:12]}/take-over").json()
    assert (taken["owner"], taken["created_by"], taken["suspended_scopes"]) == ("member", "admin", [])
    assert call(site, token, "GET", "labels").status_code == 200
    User.objects.filter(username="member").update(is_active=False)
    assert call(site, token, "GET", "labels").status_code == 403
    call_command("tokens", "take-over", token[:12])
    assert call(site, token, "GET", "labels").status_code == 200


def test_the_migration_finds_the_owners_of_existing_tokens(db: None) -> None:
    def create(creator: str) -> str:
        return create_token(unsaved_token("ours", creator, [Scope.QUERY], None), Actor(creator, ""))[:12]

    ana = User.objects.create_user("ana").pk
    User.objects.create_user("reused", date_joined=datetime.now(UTC) + timedelta(hours=1))
    creators = {"ana": ana, "reused": 0, "deleted": 0, "admin token": None, "root with manage.py": None}
    expected = {create(creator): owner for creator, owner in creators.items()}
    expected |= {create(f"token {prefix}"): owner for prefix, owner in expected.items()}
    migration = importlib.import_module("ingest.migrations.0041_token_owners")
    migration.find_owners(apps, SimpleNamespace(connection=connection))
    assert dict(ApiToken.objects.values_list("prefix", "owner_id")) == expected
