"""Stores API tokens in the database.

Always create, change and revoke tokens through these functions. Each writes an audit log entry in the same transaction
and changes the revision that processes poll (:mod:`ingest.adapters.tenants.token_table`).
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from django.db import transaction
from django.db.models import Count, F, Max, Q, Sum
from django.db.models.functions import Coalesce, Now

from ingest.access.tokens import KnownToken, NewToken
from ingest.access.types import AccessAction, Scope
from ingest.adapters.db.database import renew
from ingest.adapters.db.orm_audit import record_access
from ingest.adapters.tenants.token_owners import COLUMN_OF, lost_scopes, suspended_of
from ingest.models import MAX_TOKENS, ApiToken
from ingest.operations.types import Actor

#: Resolution of a token's last-used time.
USE_PRECISION = timedelta(hours=1)


@dataclass(frozen=True, slots=True)
class TokenRevision:
    """The version of the token table. Any change to the table, or to what owners allow, changes at least one field."""

    tokens: int
    last: int  #: largest id
    changes: int
    now_ms: int = field(default=0, compare=False)  #: by the database's clock
    lost: Mapping[int, frozenset[Scope]] = field(default_factory=dict, hash=False)  #: see :func:`lost_scopes`


def token_revision() -> TokenRevision:
    """Return the current revision, using two queries. Raises django.db.DatabaseError."""
    renew()
    found = ApiToken.objects.aggregate(
        tokens=Count("id"),
        last=Coalesce(Max("id"), 0),
        changes=Coalesce(Sum("changes"), 0),
        now=Coalesce(Max(Now()), Now()),
    )
    now_ms = round(found["now"].timestamp() * 1000)
    return TokenRevision(found["tokens"], found["last"], found["changes"], now_ms, lost_scopes())


def load_tokens() -> dict[str, KnownToken]:
    """Return the tokens that are not revoked, by digest. Raises django.db.DatabaseError."""
    tokens = list(ApiToken.objects.filter(revoked_at=None))
    lost = lost_scopes()  # second, so that it covers every token
    known = {}
    for token in tokens:
        suspended = suspended_of(lost, token)
        scopes, expires_at_ms = scopes_of(token) - suspended, _ms(token.expires_at)
        known[token.digest] = KnownToken(
            token.id, token.prefix, token.tenant, scopes, expires_at_ms, token.owner_id, suspended
        )
    return known


def tokens_created_by(names: Collection[str]) -> list[ApiToken]:
    """Return the working tokens that some users have created, also by means of another of their tokens.

    Raises django.db.DatabaseError.
    """
    found: dict[int, ApiToken] = {}
    while created := list(ApiToken.objects.filter(created_by__in=names).exclude(id__in=found)):
        found |= {token.id: token for token in created}
        names = [f"token {token.prefix}" for token in created]
    return working_tokens(found)


def working_tokens(ids: Collection[int]) -> list[ApiToken]:
    """Return those of these tokens that are neither revoked nor expired. Raises django.db.DatabaseError."""
    return list(ApiToken.objects.filter(Q(expires_at=None) | Q(expires_at__gt=Now()), id__in=ids, revoked_at=None))


def note_use(ids: Collection[int]) -> None:
    """Update the last-used time of these tokens, at most once per hour. Raises django.db.DatabaseError."""
    long_ago = Q(last_used_at=None) | Q(last_used_at__lt=Now() - USE_PRECISION)
    ApiToken.objects.filter(long_ago, id__in=list(ids)).update(last_used_at=Now())


def scopes_of(token: ApiToken) -> frozenset[Scope]:
    return frozenset(scope for scope, column in COLUMN_OF.items() if getattr(token, column))


def set_scopes(token: ApiToken, scopes: Collection[Scope]) -> None:
    """Set a token's scopes without saving it."""
    for scope, column in COLUMN_OF.items():
        setattr(token, column, scope in scopes)


def save_new_token(token: ApiToken, new: NewToken, actor: Actor) -> None:
    """Save a newly generated token. Raises django.db.DatabaseError."""
    token.prefix, token.digest, token.created_by = new.prefix, new.digest, actor.name[:150]
    token.owner_id = actor.user_id
    with transaction.atomic():
        token.save(force_insert=True)
        record_access(actor, AccessAction.CREATE_TOKEN, token.tenant, _description(token))
        _prune_revoked(token.tenant)


def save_changed_token(token: ApiToken, actor: Actor) -> None:
    """Save changes to a token's name, scopes and expiry. Raises django.db.DatabaseError."""
    with transaction.atomic():
        token.changes = F("changes") + 1
        token.save(update_fields=["name", *COLUMN_OF.values(), "expires_at", "changes"])
        token.refresh_from_db()
        record_access(actor, AccessAction.CHANGE_TOKEN, token.tenant, _description(token))


def take_over_token(token: ApiToken, actor: Actor) -> None:
    """Make the actor the owner of a token. Raises django.db.DatabaseError."""
    with transaction.atomic():
        ApiToken.objects.filter(id=token.id).update(owner_id=actor.user_id, changes=F("changes") + 1)
        record_access(actor, AccessAction.CHANGE_TOKEN, token.tenant, f"took over {_description(token)}")
    token.refresh_from_db()


def revoke_token(token: ApiToken, actor: Actor) -> bool:
    """Revoke a token permanently. Return False if it was already revoked. Raises django.db.DatabaseError."""
    with transaction.atomic():
        live = ApiToken.objects.filter(id=token.id, revoked_at=None)
        if not live.update(revoked_at=Now(), changes=F("changes") + 1):
            return False
        record_access(actor, AccessAction.REVOKE_TOKEN, token.tenant, _description(token))
    token.refresh_from_db()
    return True


def _prune_revoked(tenant: str) -> None:
    """Delete a tenant's oldest revoked tokens, so that at most MAX_TOKENS revoked tokens remain."""
    revoked = ApiToken.objects.filter(tenant=tenant).exclude(revoked_at=None)
    oldest = revoked.order_by("-revoked_at", "-id").values_list("id", flat=True)[MAX_TOKENS:]
    ApiToken.objects.filter(id__in=list(oldest)).delete()


def _description(token: ApiToken) -> str:
    until = "" if token.expires_at is None else f" until {token.expires_at:%Y-%m-%dT%H:%M:%SZ}"
    return f"{token.prefix} {token.name!r}: {', '.join(sorted(scopes_of(token)))}{until}"


def _ms(when: datetime | None) -> int | None:
    return None if when is None else int(when.timestamp() * 1000)
