"""Limits each token to the current rights of the user who owns it.

The limit is computed from the tables of users, groups and roles whenever tokens are read. It therefore applies however
the user lost a right, and ends if they regain it.

A token is limited by its owner's current rights, which are looked up with the tokens. Removing scopes when a role is
removed would miss groups and changes outside the admin. ``push`` is exempt, because production may depend on it.
"""

from collections.abc import Mapping
from typing import Final

from django.contrib.auth import get_user_model
from django.db.models import Exists, OuterRef, Q, QuerySet, Subquery

from ingest.access.types import SCOPES_OF_ROLE, Scope
from ingest.models import ApiToken

COLUMN_OF: Final[Mapping[Scope, str]] = {Scope.PUSH: "can_push", Scope.QUERY: "can_query", Scope.ADMIN: "can_admin"}
#: With one of these permissions, a staff user can get a token with any scope for any tenant in the admin.
_TOKEN_PERMISSIONS: Final = ("add_apitoken", "change_apitoken")


def lost_scopes() -> dict[int, frozenset[Scope]]:
    """Return, by token id, the scopes of unrevoked tokens that their owners no longer have.

    Uses one query. Raises django.db.DatabaseError.
    """
    owned = ApiToken.objects.filter(revoked_at=None).exclude(owner_id=None).filter(~Exists(_owner().filter(_has_all())))
    roles = _owner().filter(memberships__tenant=OuterRef("tenant")).values("memberships__role")
    lost = {}
    for token_id, role, *flags in owned.values_list("id", Subquery(roles), *COLUMN_OF.values()):
        scopes = frozenset(scope for scope, is_set in zip(COLUMN_OF, flags, strict=True) if is_set)
        if missing := scopes - SCOPES_OF_ROLE.get(role, frozenset()):
            lost[token_id] = missing
    return lost


def suspended_of(lost: Mapping[int, frozenset[Scope]], token: ApiToken) -> frozenset[Scope]:
    """Return the scopes that a token cannot use. It goes on pushing, because production may depend on it."""
    return lost.get(token.id, frozenset()) - {Scope.PUSH}


def owner_names() -> dict[int, str]:
    """Return the names of the existing users who own a token, by id. Raises django.db.DatabaseError."""
    return dict(
        get_user_model().objects.filter(pk__in=ApiToken.objects.values("owner_id")).values_list("pk", "username")
    )


def _owner() -> QuerySet:
    return get_user_model().objects.filter(pk=OuterRef("owner_id"), is_active=True)


def _has_all() -> Q:
    """Return a filter for the users who can have every scope in every tenant."""
    directly = Q(user_permissions__codename__in=_TOKEN_PERMISSIONS)
    through_group = Q(groups__permissions__codename__in=_TOKEN_PERMISSIONS)
    return Q(is_superuser=True) | Q(is_staff=True) & (directly | through_group)
