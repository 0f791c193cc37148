"""Users in the admin. Roles are edited on the user's page, no user can grant rights that they lack, and changes are
audited.
"""

import io
import json
import re

import pytest
from django.contrib.auth.models import Group, Permission, User
from django.core.management import call_command
from django.test import Client

from ingest.access.types import Scope
from ingest.application.access import create_token, revoke_token, unsaved_token
from ingest.models import ApiToken, AuditEntry, Membership
from ingest.operations.types import Actor
from ingest.ui.admin.users import USEFUL_PERMISSIONS
from tests.support.site.admin_site import Admin, staff_with
from tests.support.site.page_text import html_of

USERS = "/admin/auth/user/"


def form_of(user: User, **changed: object) -> dict[str, object]:
    """Return the form of a user with its current values, with its roles."""
    roles = list(Membership.objects.filter(user=user))
    form: dict[str, object] = {
        "username": user.username,
        "is_active": "on" if user.is_active else "",
        "memberships-TOTAL_FORMS": len(roles),
        "memberships-INITIAL_FORMS": len(roles),
        "date_joined_0": "2026-11-20",
        "date_joined_1": "10:00:00",
    }
    for number, role in enumerate(roles):
        form |= {
            f"memberships-{number}-id": role.pk,
            f"memberships-{number}-user": user.pk,
            f"memberships-{number}-tenant": role.tenant,
            f"memberships-{number}-role": role.role,
        }
    return {**form, **changed}


def change(client: Client, user: User, **changed: object) -> int:
    return client.post(f"{USERS}{user.pk}/change/", form_of(user, **changed)).status_code


def audit_entries() -> list[tuple[str, str]]:
    """Return the audit entries about roles, users and groups, oldest first."""
    entries = AuditEntry.objects.filter(actor="root").order_by("id")
    return list(entries.values_list("action", "detail"))


@pytest.fixture
def member(site: Admin) -> User:
    return User.objects.get(username="member")


def test_roles_are_granted_changed_and_revoked_on_the_user_page(site: Admin, member: User) -> None:
    more = {
        "memberships-TOTAL_FORMS": 2,
        "memberships-1-tenant": "theirs",
        "memberships-1-role": "pusher",
        "memberships-1-user": member.pk,
        "memberships-0-role": "member",
    }
    confirmation = html_of(site.superuser.post(f"{USERS}{member.pk}/change/", form_of(member, **more)).content)
    assert "Create tenant theirs?" in confirmation
    assert "Tenant theirs is new" in confirmation
    assert Membership.objects.filter(user=member).count() == 1
    assert change(site.superuser, member, **more, confirmed="yes") == 302
    roles = Membership.objects.filter(user=member).values_list("tenant", "role")
    assert set(roles) == {("ours", "member"), ("theirs", "pusher")}
    assert change(site.superuser, member, **{"memberships-1-DELETE": "on"}) == 302
    assert Membership.objects.filter(user=member).count() == 1
    actions = [action for action, _ in audit_entries() if "role" in action]
    assert sorted(actions) == ["change-role", "grant-role", "remove-role"]


def test_privilege_changes_are_audited(site: Admin, member: User) -> None:
    assert change(site.superuser, member, is_staff="on", is_superuser="on") == 302
    member.refresh_from_db()
    assert member.is_superuser
    assert any(
        action == "change-user" and detail.startswith("member: superuser, staff (changed:")
        for action, detail in audit_entries()
    )


def test_new_users_new_passwords_and_deletions_are_in_the_audit_log(site: Admin, member: User) -> None:
    password = {"password1": "lamp-oil-rope", "password2": "lamp-oil-rope", "usable_password": "true"}
    assert site.superuser.post(f"{USERS}add/", {"username": "eve", **password}).status_code == 302
    assert site.superuser.post(f"{USERS}{member.pk}/password/", password).status_code == 302
    assert site.superuser.post(f"{USERS}{member.pk}/delete/", {"post": "yes"}).status_code == 302
    assert not User.objects.filter(username="member").exists()
    actions = [action for action, _ in audit_entries()]
    assert actions == ["create-user", "change-user", "delete-user"]


def test_staff_that_may_change_users_cannot_escalate_privileges(site: Admin, member: User) -> None:
    helper = staff_with("helper", "view_user", "change_user", "add_user", "delete_user")
    assert change(helper, member, first_name="Ada", is_staff="on", is_superuser="on") == 302
    member.refresh_from_db()
    assert (member.first_name, member.is_staff, member.is_superuser) == ("Ada", False, False)
    root = User.objects.get(username="root")
    password = {"password1": "lamp-oil-rope", "password2": "lamp-oil-rope", "usable_password": "true"}
    for other in (root, User.objects.get(username="staff"), User.objects.get(username="helper")):
        assert change(helper, other, first_name="Eve") == 403
        assert helper.post(f"{USERS}{other.pk}/password/", password).status_code == 403
        assert helper.post(f"{USERS}{other.pk}/delete/", {"post": "yes"}).status_code == 403
    helper.post(USERS, {"action": "delete_selected", "_selected_action": [root.pk, member.pk], "post": "yes"})
    assert User.objects.filter(username="root").exists()


def test_roles_cannot_be_edited_without_the_role_permission(site: Admin, member: User) -> None:
    helper = staff_with("helper", "view_user", "change_user")
    assert "memberships-0-role" not in site.text(f"{USERS}{member.pk}/change/", helper)
    change(helper, member, **{"memberships-0-role": "pusher"})
    assert Membership.objects.get(user=member).role == "admin"


def test_groups_are_for_superusers(site: Admin) -> None:
    helper = staff_with("helper", "view_group", "add_group", "change_group", "delete_group")
    group = Group.objects.create(name="operators")
    everything = [permission.pk for permission in Permission.objects.filter(codename__in=USEFUL_PERMISSIONS)]
    path = f"/admin/auth/group/{group.pk}/change/"
    assert helper.get(path).status_code == 200
    assert helper.post(path, {"name": "operators", "permissions": everything}).status_code == 403
    assert site.superuser.post(path, {"name": "operators", "permissions": everything[:2]}).status_code == 302
    assert group.permissions.count() == 2
    assert ("change-group", "operators (changed: Permissions)") in audit_entries()


def test_permissions_without_effect_are_not_offered(site: Admin) -> None:
    assert Permission.objects.filter(codename__in=USEFUL_PERMISSIONS).count() == len(USEFUL_PERMISSIONS)
    for path in (f"{USERS}{User.objects.get(username='root').pk}/change/", "/admin/auth/group/add/"):
        page = site.text(path)
        assert "Can view block" in page
        assert "Can change block" not in page
        assert "Can add session" not in page


@pytest.mark.parametrize("way", ["delete", "delete selected", "deactivate", "delete role", "demote"])
def test_the_tokens_of_a_user_who_leaves_are_listed_and_can_be_taken_over(site: Admin, way: str) -> None:
    def create(name: str, creator: Actor) -> ApiToken:
        create_token(token := unsaved_token("ours", name, [Scope.ADMIN], None), creator)
        return token

    ana = User.objects.create_user("ana")
    role = Membership.objects.create(user=ana, tenant="ours", role="admin")
    own, revoked = create("<b>laptop</b>", Actor("ana", "", ana.pk)), create("old", Actor("ana", "", ana.pk))
    derived = create("derived", Actor(f"token {revoked.prefix}", "", ana.pk))
    create("production", Actor("admin token", ""))
    revoke_token(revoked, Actor("root", ""))
    path, form = {
        "delete": (f"{USERS}{ana.pk}/delete/", {"post": "yes"}),
        "delete selected": (USERS, {"action": "delete_selected", "_selected_action": [ana.pk], "post": "yes"}),
        "deactivate": (f"{USERS}{ana.pk}/change/", form_of(ana, is_active="")),
        "delete role": (f"/admin/ingest/membership/{role.pk}/delete/", {"post": "yes"}),
        "demote": (f"/admin/ingest/membership/{role.pk}/change/", {"role": "member"}),
    }[way]
    page = site.superuser.post(path, form, follow=True).content.decode()
    assert "affects 2 API tokens" in page
    assert "&lt;b&gt;laptop" in page
    [link] = re.findall(r'href="([^"]+)">Take over or revoke', page)
    listing = site.superuser.get(link)
    assert set(listing.context["cl"].result_list) == {own, derived}
    assert listing.content.decode().count("admin (suspended)") == 2

    action = {"action": "take_over", "_selected_action": [derived.pk]}
    assert "Take over 1 token?" in site.superuser.post(link, action).content.decode()
    site.superuser.post(link, {**action, "confirmed": "yes"})
    listed = io.StringIO()
    call_command("tokens", "list", "--created-by", "ana", "--json", stdout=listed)
    suspended = {token["prefix"]: token["suspended_scopes"] for token in json.loads(listed.getvalue())}
    assert suspended == {own.prefix: ["admin"], derived.prefix: []}
