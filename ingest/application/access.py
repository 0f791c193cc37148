"""Authentication and authorization for the API, the pages, the admin and the commands."""

import secrets
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any
from uuid import UUID

from django.conf import settings
from django.db import DatabaseError, transaction
from django.utils.crypto import salted_hmac

from ingest.access.tokens import RANDOM_BYTES, KnownToken, is_prefix, new_token
from ingest.access.types import AccessAction, Scope
from ingest.adapters import login_backend, sso_backend
from ingest.adapters.catalogue.revocations import write_revocations_on_commit
from ingest.adapters.db.orm_audit import record_access
from ingest.adapters.redis.redis_copy import RedisCopy
from ingest.adapters.tenants import membership_records, token_owners, token_records
from ingest.adapters.tenants.tenant_names import known_tenants
from ingest.adapters.tenants.token_table import Tokens, TokenTable
from ingest.clock import unix_ms
from ingest.models import ApiToken
from ingest.operations.types import Actor
from ingest.wiring.singleton import singleton
from ingest.wiring.tenants import get_redis_of_copies
from phlareweb.common.new_tenants import NewTenant, find_new

# Re-exported for the API and the pages, which may not import adapters.
count_denied = login_backend.count_denied
principal_of_user = membership_records.principal_of_user
source_address = login_backend.source_address
sync_rights = sso_backend.sync_rights
tokens_created_by = token_records.tokens_created_by


@singleton
def get_token_table() -> TokenTable:
    """Return the cache of API tokens, which a background thread refreshes."""
    made = _new_token_table()
    made.start()
    return made


def _new_token_table() -> TokenTable:
    copy: RedisCopy[Tokens] = RedisCopy(get_redis_of_copies(), "tokens", dict[str, KnownToken])
    return TokenTable(token_records, unix_ms, copy)


def _renew_copy() -> None:
    """Update the copy of the tokens in Redis as soon as the transaction commits.

    Otherwise, if the database went down before the next poll, a revoked token would work throughout the outage.
    """
    transaction.on_commit(lambda: _new_token_table().refresh())


def publish_revocations() -> None:
    """After the current transaction, which may have reduced a user's or token's rights, update their copies."""
    _renew_copy()
    write_revocations_on_commit()


def access_problems() -> list[str]:
    """Return the reasons why this process cannot authenticate requests yet.

    The result is empty if authentication works or access control is off.
    """
    if not settings.ACCESS_ENABLED or get_token_table().is_known:
        return []
    return ["API tokens have not been loaded yet: the database is unavailable."]


def new_tenant(tenant: str) -> NewTenant | None:
    """Return a NewTenant, or None if `tenant` already exists. The NewTenant may suggest a similar existing name.

    Raises django.db.DatabaseError.
    """
    return find_new(tenant, known_tenants())


def create_token(token: ApiToken, actor: Actor) -> str:
    """Generate a secret for ``token``, save it, and return the plain-text token, which is not stored anywhere.

    Raises ValidationError and django.db.DatabaseError.
    """
    new = new_token(secrets.token_bytes(RANDOM_BYTES))
    token.full_clean(exclude=["prefix", "digest"])
    token_records.save_new_token(token, new, actor)
    return new.text


def create_token_once(token: ApiToken, actor: Actor, seed: str) -> tuple[ApiToken, str]:
    """Like :func:`create_token`, but a repeated call with the same secret ``seed`` returns the token of the first.

    Returns the saved row and the plain-text token.
    """
    new = new_token(salted_hmac("API token", seed, algorithm="sha512").digest()[:RANDOM_BYTES])
    earlier = ApiToken.objects.filter(digest=new.digest).first()
    if earlier is None:
        token.full_clean(exclude=["prefix", "digest"])
        token_records.save_new_token(token, new, actor)
    return earlier or token, new.text


def change_token(token: ApiToken, actor: Actor) -> None:
    """Save changes to a token's name, scopes and expiry. Raises django.db.DatabaseError."""
    token_records.save_changed_token(token, actor)
    publish_revocations()


def take_over_token(token: ApiToken, actor: Actor) -> None:
    """Make the actor the owner of a token, so that their rights limit it. Raises django.db.DatabaseError."""
    token_records.take_over_token(token, actor)
    _renew_copy()


def revoke_token(token: ApiToken, actor: Actor) -> bool:
    """Revoke a token permanently. Return False if it was already revoked. Raises django.db.DatabaseError."""
    was_live = token_records.revoke_token(token, actor)
    publish_revocations()
    return was_live


def unsaved_token(tenant: str, name: str, scopes: Collection[Scope], expires_at: datetime | None) -> ApiToken:
    """Return an unsaved token to pass to :func:`create_token`."""
    token = ApiToken(tenant=tenant, name=name, expires_at=expires_at)
    token_records.set_scopes(token, scopes)
    return token


def list_tokens(tenant: str | None = None) -> list[ApiToken]:
    """Return a tenant's tokens, or all tokens if the tenant is None.

    Revoked and expired tokens are included. Raises django.db.DatabaseError.
    """
    return list(ApiToken.objects.all() if tenant is None else ApiToken.objects.filter(tenant=tenant))


def find_token_by_prefix(prefix: str) -> ApiToken | None:
    """Return the token with this prefix, revoked or not. Raises django.db.DatabaseError."""
    if not is_prefix(prefix):
        return None  # PostgreSQL rejects some strings, such as those with NUL
    found: ApiToken | None = ApiToken.objects.filter(prefix=prefix).first()
    return found


def token_document(token: ApiToken) -> dict[str, Any]:
    """Serialize the non-secret fields of a token. Raises django.db.DatabaseError."""
    return token_documents([token])[0]


def token_documents(tokens: Iterable[ApiToken]) -> list[dict[str, Any]]:
    """Like :func:`token_document`, with the same number of queries for any number of tokens."""
    lost, owners = token_owners.lost_scopes(), token_owners.owner_names()
    return [_document(token, token_owners.suspended_of(lost, token), owners) for token in tokens]


def _document(token: ApiToken, suspended: Collection[Scope], owners: Mapping[int, str]) -> dict[str, Any]:
    return {
        "prefix": token.prefix,
        "name": token.name,
        "tenant": token.tenant,
        "scopes": sorted(token_records.scopes_of(token)),
        "suspended_scopes": sorted(suspended),
        "owner": None if token.owner_id is None else owners.get(token.owner_id, ""),
        "created_at": _format_time(token.created_at),
        "created_by": token.created_by,
        "expires_at": _format_time(token.expires_at),
        "revoked_at": _format_time(token.revoked_at),
        "last_used_at": _format_time(token.last_used_at),
    }


def note_password_change(actor: Actor) -> None:
    """Record that a user has changed their own password. Raises django.db.DatabaseError."""
    record_access(actor, AccessAction.CHANGE_USER, "", f"{actor.name} (changed: password)")
    write_revocations_on_commit()


def note_cancellation(actor: Actor, query: UUID) -> None:
    """Record that an operator has cancelled a query. That must also work while the database is unavailable."""
    with suppress(DatabaseError):
        record_access(actor, AccessAction.CANCEL_QUERY, "", f"query {query}")


def note_denial(actor: Actor, tenant: str, reason: str, message: str) -> None:
    """Count a denied request and record it in the audit log, subject to throttling."""
    login_backend.count_denied(reason)
    login_backend.login_limiter.record_denial(actor, AccessAction.DENIED, tenant, message)


def _format_time(when: datetime | None) -> str | None:
    return None if when is None else when.astimezone(UTC).isoformat(timespec="seconds").replace("+00:00", "Z")
