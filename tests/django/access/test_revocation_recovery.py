"""An older copy of the database does not bring back access that was revoked since."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from django.contrib.auth.models import User
from django.contrib.sessions.models import Session
from django.test import Client

from ingest.access.types import Scope
from ingest.adapters.tenants.token_records import load_tokens
from ingest.application import access, installation
from ingest.models import ApiToken, AuditEntry, InstallationRecord, Membership
from ingest.operations.types import Actor

pytestmark = pytest.mark.django_db

ACTOR = Actor("test", "test")


@pytest.fixture(autouse=True)
def _bucket(settings: Any, tmp_path: Path) -> None:
    blocks = {**settings.STORAGES["blocks"], "OPTIONS": {"location": str(tmp_path)}}
    settings.STORAGES = {**settings.STORAGES, "blocks": blocks}


def back_up() -> Callable[[], None]:
    """Copy the tables, and return a function that puts the copy back and starts the server on it."""
    installation.synchronize()
    tables = {model: list(model.objects.all()) for model in (InstallationRecord, User, Membership, ApiToken)}

    def restore() -> None:
        for model, rows in tables.items():
            model.objects.all().delete()
            model.objects.bulk_create(rows)
        assert installation.synchronize().is_consistent

    return restore


def new_token(name: str) -> ApiToken:
    token = access.unsaved_token("ours", name, {Scope.PUSH, Scope.QUERY}, None)
    access.create_token(token, ACTOR)
    return token


def scopes() -> dict[str, frozenset[Scope]]:
    return {one.prefix: one.scopes for one in load_tokens().values()}


def test_revoked_tokens_and_scopes_stay_revoked(django_capture_on_commit_callbacks: Any) -> None:
    leaked, narrowed, untouched = map(new_token, ("leaked", "narrowed", "untouched"))
    restore = back_up()
    narrowed.can_query = False
    with django_capture_on_commit_callbacks(execute=True):
        access.revoke_token(leaked, ACTOR)
        access.change_token(narrowed, ACTOR)
    restore()
    assert scopes() == {narrowed.prefix: {Scope.PUSH}, untouched.prefix: {Scope.PUSH, Scope.QUERY}}
    assert {one.action for one in AuditEntry.objects.filter(actor="recovery")} == {"revoke-token", "change-token"}


def test_removed_roles_and_users_stay_removed_unless_they_were_granted_again() -> None:
    users = {name: User.objects.create(username=name) for name in ("removed", "demoted", "deleted", "readmitted")}
    User.objects.filter(username="demoted").update(is_superuser=True)
    Membership.objects.bulk_create(Membership(user=user, tenant="ours", role="admin") for user in users.values())
    restore = back_up()
    Membership.objects.filter(user__username__in=("removed", "readmitted")).delete()
    Membership.objects.filter(user=users["demoted"]).update(role="member")
    User.objects.update(is_superuser=False)
    users["deleted"].delete()
    installation.synchronize()
    Membership.objects.create(user=users["readmitted"], tenant="ours", role="admin")
    installation.synchronize()
    restore()
    assert dict(Membership.objects.values_list("user__username", "role")) == {
        "demoted": "member",
        "readmitted": "admin",
    }
    assert [one.username for one in User.objects.filter(is_active=False)] == ["deleted"]
    assert not User.objects.filter(is_superuser=True).exists()


def test_restoring_the_wrong_backup_first_revokes_nothing() -> None:
    restore_older = back_up()
    token = new_token("newer")
    restore_newer = back_up()
    access.revoke_token(new_token("newest"), ACTOR)
    installation.synchronize()
    restore_older()
    restore_newer()
    assert list(scopes()) == [token.prefix]


def test_a_replaced_password_does_not_come_back() -> None:
    changed, unchanged = (User.objects.create_user(name, password="first") for name in ("changed", "unchanged"))
    restore = back_up()
    changed.set_password("second")
    changed.save()
    installation.synchronize()
    restore()
    for user in (changed, unchanged):
        user.refresh_from_db()
    assert (changed.check_password("first"), unchanged.check_password("first")) == (False, True)
    assert changed.has_usable_password(), "single sign-on must not be able to claim the account"


def test_a_restore_ends_all_sessions() -> None:
    Client().force_login(User.objects.create_user("ana"))
    installation.finish_restore(only_database=True)
    assert not Session.objects.exists()
