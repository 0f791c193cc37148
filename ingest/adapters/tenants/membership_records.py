"""Stores users' roles in the database. Each change is recorded in the audit log in the same transaction."""

from typing import Any

from django.db import transaction

from ingest.access.types import SCOPES_OF_ROLE, AccessAction, Principal, Role
from ingest.adapters.db.database import release_connection
from ingest.adapters.db.orm_audit import record_access
from ingest.models import Membership
from ingest.operations.types import Actor


def principal_of_user(user: Any, chosen_tenant: str = "") -> Principal:
    """Load a user's permissions in one query. Raises django.db.DatabaseError.

    A superuser may do everything. A staff user may view the installation and operate the ring, but needs a role to read
    a tenant's data. ``chosen_tenant`` is ignored once the user has no role there.
    """
    roles = list(Membership.objects.filter(user=user).values_list("tenant", "role"))
    release_connection()  # the request may go on to wait for ingesters
    return Principal(
        user.get_username(),
        {tenant: SCOPES_OF_ROLE[Role(role)] for tenant, role in roles if role in set(Role)},
        is_operator=user.is_superuser,
        is_staff=user.is_staff or user.is_superuser,
        chosen_tenant=chosen_tenant if user.is_superuser or chosen_tenant in dict(roles) else "",
        user_id=user.pk,
    )


def save_membership(membership: Membership, actor: Actor) -> None:
    """Create or change a role. Raises django.db.DatabaseError."""
    action = AccessAction.GRANT_ROLE if membership.pk is None else AccessAction.CHANGE_ROLE
    with transaction.atomic():
        membership.save()
        record_access(actor, action, membership.tenant, f"{membership.user} is {membership.role}")


def delete_membership(membership: Membership, actor: Actor) -> None:
    """Revoke a role. Raises django.db.DatabaseError."""
    with transaction.atomic():
        record_access(
            actor, AccessAction.REMOVE_ROLE, membership.tenant, f"{membership.user} is no longer {membership.role}"
        )
        membership.delete()
