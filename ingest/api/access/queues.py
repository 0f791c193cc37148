"""Chooses the queue of a request before it has a thread, and therefore without any I/O.

The choice grants no access: the view still authenticates the request. It follows the credentials, so that a client
cannot fill another tenant's queue. Tokens are checked in memory. A session or a password needs the database, so it
counts as unauthenticated until this process has seen it succeed, and again once it has seen it fail.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import blake2b
from typing import Any, Final
from urllib.parse import parse_qs

from django.conf import settings

from ingest.access.policy import resolve_tenants
from ingest.access.types import Principal, Scope
from ingest.api.access.credentials import is_secret, principal_of_loaded_token, token_of
from ingest.api.access.gate import credentials_needed
from ingest.application.access import source_address
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant import DEFAULT_TENANT, SERVER_QUEUE, UNAUTHENTICATED_QUEUE, validate_tenants
from ingest.querier.admission import QueryOrigin
from ring.core.cache import SizeBoundedCache

_MAX_USER_AGENT_CHARS: Final = 100
_MAX_REMEMBERED_USERS: Final = 10_000

#: The principals of recent sessions and passwords, by a digest of their headers. Each entry has the size 1.
#: None marks credentials that are no longer valid.
_users = SizeBoundedCache[bytes, Principal | None](_MAX_REMEMBERED_USERS)


@dataclass(slots=True)
class _Request:
    META: dict[str, Any]


def origin_of(environ: dict[str, Any], route: str, is_of_tenant: bool) -> QueryOrigin:
    """Return the origin of a request. ``is_of_tenant`` is false for a route that concerns the whole server."""
    user_agent = environ.get("HTTP_USER_AGENT", "")[:_MAX_USER_AGENT_CHARS]
    return QueryOrigin(_queue_of(environ, is_of_tenant), route, source_address(environ), user_agent)


def queue_of_push(environ: dict[str, Any]) -> str:
    """Return the tenant in whose queue a push waits, or one of the queues that belong to no tenant."""
    return _queue_of(environ, is_of_tenant=True, is_push=True)


def remember_user(environ: Mapping[str, Any], principal: Principal) -> None:
    """Note who has authenticated a request, so that later ones with the same credentials get that user's queue."""
    _users.put(_digest(environ), principal, 1)


def forget_user(environ: Mapping[str, Any]) -> None:
    """Note that a request's credentials were rejected, so that they lose the queue that they have had."""
    if _users.get(digest := _digest(environ)) is not None:  # other entries would let strangers evict the users
        _users.put(digest, None, 1)


def _queue_of(environ: dict[str, Any], is_of_tenant: bool, is_push: bool = False) -> str:
    if not credentials_needed(environ, is_push):
        return next(iter(_named_tenants(environ)), SERVER_QUEUE) if is_of_tenant else SERVER_QUEUE
    token = token_of(_Request(environ))
    principal = principal_of_loaded_token(token) or _users.get(_digest(environ))
    if principal is None:
        return SERVER_QUEUE if is_secret(token, settings.METRICS_TOKEN) else UNAUTHENTICATED_QUEUE
    if not is_of_tenant:
        return SERVER_QUEUE
    tenants = resolve_tenants(principal, _named_tenants(environ))
    if isinstance(tenants, Rejection):
        return SERVER_QUEUE
    # A query of several tenants counts for the first, or a client would get a queue for each combination.
    return tenants[0] if any(principal.may(tenants[0], scope) for scope in Scope) else UNAUTHENTICATED_QUEUE


def _named_tenants(environ: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the valid tenants in the header. Without the header, return those in the parameter that pages use."""
    if not settings.INGEST.multitenancy_enabled:
        return (DEFAULT_TENANT,)
    named = environ.get("HTTP_X_SCOPE_ORGID", "")
    if not named and "tenant=" in environ.get("QUERY_STRING", ""):
        named = parse_qs(environ["QUERY_STRING"]).get("tenant", [""])[-1]
    tenants = validate_tenants(named)
    return () if isinstance(tenants, Rejection) else tenants


def _digest(environ: Mapping[str, Any]) -> bytes:
    """The peer's address is included, because only a trusted proxy may send the header for single sign-on."""
    names = ("HTTP_AUTHORIZATION", "HTTP_COOKIE", settings.SSO.user_key, "REMOTE_ADDR")
    return blake2b(repr([environ.get(name) for name in names]).encode(), digest_size=16).digest()
