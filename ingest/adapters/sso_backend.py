"""Accounts for users authenticated by a trusted proxy. Their permissions are derived from their groups."""

from typing import Any, Final

from django.contrib.auth import get_user_model
from django.contrib.auth.backends import RemoteUserBackend
from django.contrib.auth.hashers import make_password
from django.db import transaction
from django.http import HttpRequest

from ingest.access.sso import UserRights
from ingest.access.types import AccessAction
from ingest.adapters.db.orm_audit import record_access
from ingest.adapters.login_backend import source_address
from ingest.adapters.tenants.membership_records import delete_membership, save_membership
from ingest.models import Membership
from ingest.operations.types import Actor

_ACTOR_NAME: Final = "single sign-on"


class SsoBackend(RemoteUserBackend):
    """The authentication backend for single sign-on. It creates and signs in only accounts that have no password.

    If accounts with a password were accepted, a user who can choose a name at the identity provider could take over a
    local superuser account.
    """

    def authenticate(self, request: HttpRequest, remote_user: str) -> Any:
        """Return the user; None if the account is inactive or has a password. Raises django.db.DatabaseError."""
        with transaction.atomic():
            user, is_new = get_user_model().objects.get_or_create(
                username=remote_user, defaults={"password": make_password(None)}
            )
            if is_new:
                record_access(_actor(request), AccessAction.CREATE_USER, "", remote_user)
        return user if self.user_can_authenticate(user) else None

    def user_can_authenticate(self, user: Any) -> bool:
        """Return whether the account may be used. This also applies to existing sessions."""
        return bool(super().user_can_authenticate(user)) and not user.has_usable_password()


def sync_rights(request: HttpRequest, rights: UserRights) -> None:
    """Replace the rights of the request's user, and record each change in the audit log.

    Raises django.db.DatabaseError.
    """
    user: Any = request.user
    roles = dict(Membership.objects.filter(user=user).values_list("tenant", "role"))
    if UserRights(roles, user.is_staff, user.is_superuser) == rights:
        return
    actor = _actor(request)
    with transaction.atomic():
        # A page sends several requests at once. The row lock ensures that only one request makes the change.
        locked = get_user_model().objects.select_for_update().get(pk=user.pk)
        if (locked.is_staff, locked.is_superuser) != (rights.is_staff, rights.is_superuser):
            locked.is_staff, locked.is_superuser = rights.is_staff, rights.is_superuser
            locked.save(update_fields=["is_staff", "is_superuser"])
            detail = f"{user}: is_staff={rights.is_staff}, is_superuser={rights.is_superuser}"
            record_access(actor, AccessAction.CHANGE_USER, "", detail)
        stored = {membership.tenant: membership for membership in Membership.objects.filter(user=user)}
        for tenant in sorted(stored.keys() - rights.roles.keys()):
            delete_membership(stored[tenant], actor)
        for tenant, role in rights.roles.items():
            membership = stored.get(tenant) or Membership(user=user, tenant=tenant, role="")
            if membership.role != role:
                membership.role = role.value
                save_membership(membership, actor)
    user.is_staff, user.is_superuser = rights.is_staff, rights.is_superuser


def _actor(request: HttpRequest) -> Actor:
    return Actor(_ACTOR_NAME, source_address(request.META))
