"""Principals and their permissions on tenants' data."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

#: The actor name logged for unauthenticated clients.
UNKNOWN = "unknown"


class Scope(StrEnum):
    """Kinds of access to a tenant's data."""

    PUSH = "push"
    QUERY = "query"
    ADMIN = "admin"


class Role(StrEnum):
    """Role of a user in a tenant."""

    MEMBER = "member"
    PUSHER = "pusher"
    ADMIN = "admin"


#: The scopes that each role grants.
SCOPES_OF_ROLE: Mapping[Role, frozenset[Scope]] = {
    Role.MEMBER: frozenset({Scope.QUERY}),
    Role.PUSHER: frozenset({Scope.QUERY, Scope.PUSH}),
    Role.ADMIN: frozenset(Scope),
}


class AccessAction(StrEnum):
    """Actions that are recorded in the audit log, other than ring actions."""

    CREATE_TOKEN = "create-token"
    CHANGE_TOKEN = "change-token"
    REVOKE_TOKEN = "revoke-token"
    GRANT_ROLE = "grant-role"
    CHANGE_ROLE = "change-role"
    REMOVE_ROLE = "remove-role"
    CREATE_USER = "create-user"
    CHANGE_USER = "change-user"
    DELETE_USER = "delete-user"
    CHANGE_GROUP = "change-group"
    CHANGE_SETTING = "change-setting"
    CHANGE_RULES = "change-rules"
    CHANGE_SILENCES = "change-silences"
    CHANGE_RECEIVERS = "change-receivers"
    CANCEL_QUERY = "cancel-query"
    DELETE_BLOCKS = "delete-blocks"
    DELETE_PROFILES = "delete-profiles"
    REMOVE_TENANT = "remove-tenant"
    LOGIN_FAILED = "login-failed"
    DENIED = "denied"


#: Actions that unauthenticated clients can trigger at will. They have a separate, lower limit in the audit log, so they
#: cannot displace other entries.
UNAUTHENTICATED_ACTIONS = frozenset({AccessAction.LOGIN_FAILED, AccessAction.DENIED})

#: Automatic actions. They also have a separate limit in the audit log, so that they cannot displace other entries.
AUTOMATIC_ACTIONS = frozenset({AccessAction.DELETE_BLOCKS})


@dataclass(frozen=True, slots=True)
class Principal:
    """The authenticated user or token behind a request."""

    name: str
    grants: Mapping[str, frozenset[Scope]] = field(default_factory=dict)  #: scopes by tenant
    is_operator: bool = False  #: has every scope in every tenant
    is_staff: bool = False  #: may view the installation and operate the ring
    chosen_tenant: str = ""  #: the tenant selected in the browser session
    user_id: int | None = None  #: the user's account, or the account that owns the token
    suspended: frozenset[Scope] = frozenset()  #: the scopes of a token that its owner has lost

    def may(self, tenant: str, scope: Scope) -> bool:
        """Return whether the principal has `scope` in `tenant`."""
        return self.is_operator or scope in self.grants.get(tenant, ())
