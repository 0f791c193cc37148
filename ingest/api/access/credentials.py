"""Finds the sender of a request: a token of a tenant, a user of this site, or a holder of the admin token.

Credentials are, in this order: ``Authorization: Bearer <token>``, ``Authorization: Basic ...`` with a token as its
password, or as its user name without a password, or with both of a user, and the session of a user who signed in. A
session also needs the CSRF token for whatever is no plain read, for a browser sends its cookie wherever a request comes
from. Passwords and sessions count on the site alone: the push endpoint and gRPC take tokens.

Only asked while access control is on, and for the administration, which always asks.

Nothing that came as a credential is kept or repeated, user names included: a password may be in the wrong field. Only
known users are named.
"""

from __future__ import annotations

import base64
import binascii
import copy
from typing import Any, Protocol

from django.conf import settings
from django.contrib.auth import authenticate
from django.db import DatabaseError
from django.http import HttpRequest, HttpResponse
from django.utils.crypto import constant_time_compare
from rest_framework.authentication import CSRFCheck

from ingest.access.tokens import looks_like_token
from ingest.access.types import UNKNOWN, Principal
from ingest.administration.types import Actor
from ingest.profiles.reasons import Reason, Rejection
from ingest.text.token_text import clean_token
from ingest.wiring.access import count_denied, get_token_table, note_denial, principal_of_user, source_address

#: Longest header that is looked at, in characters: a password is read into memory and hashed.
MAX_HEADER_CHARS = 1024
#: Where a browser's session keeps the tenant it works with.
SESSION_TENANT = "tenant"

_OPERATOR = Principal("admin token", is_operator=True, is_staff=True)
_SAFE = frozenset({"GET", "HEAD", "OPTIONS"})
#: One sentence for every token that does not work: which of the three it is helps only whoever guesses.
_NO_TOKEN = "The API token is unknown, expired or revoked."


class Request(Protocol):
    """The part of a request that is checked, the same for every transport; Django's own request has it."""

    META: dict[str, Any]  #: headers as ``HTTP_<NAME>``, in the manner of WSGI


def principal_of(request: Request) -> Principal | Rejection:
    """Return the sender of a request, or the reason why it is refused: ``unauthenticated``, ``forbidden`` for a session
    without the CSRF token, ``database_unavailable`` when that cannot be told now.
    """
    known = getattr(request, "principal", None)
    if isinstance(known, Principal):
        return known
    header = str(request.META.get("HTTP_AUTHORIZATION", ""))
    if len(header) > MAX_HEADER_CHARS:
        return _unauthenticated("The Authorization header is too long.")
    kind, _, credentials = header.partition(" ")
    try:
        match kind.lower():
            case "":
                return _by_session(request)
            case "bearer":
                return _by_token(token_of(request))
            case "basic":
                return _by_password(request, credentials)
            case _:
                return _unauthenticated("The Authorization header is neither Bearer nor Basic.")
    except DatabaseError:
        return _unreadable()


def caller_of(request: Request) -> Principal:
    """Return who sends a request that was let in: nobody in particular, who may do everything, while access control is
    off.
    """
    found = principal_of(request) if settings.ACCESS_ENABLED else None
    return found if isinstance(found, Principal) else Principal("", is_operator=not settings.ACCESS_ENABLED)


def token_of(request: Request) -> str:
    """Return the text in the place of a token: all of Bearer credentials, of Basic ones the password, else the name.

    Nothing when there are no such credentials.
    """
    header = str(request.META.get("HTTP_AUTHORIZATION", ""))
    kind, _, credentials = header.partition(" ") if len(header) <= MAX_HEADER_CHARS else ("", "", "")
    match kind.lower():
        case "bearer":
            return clean_token(credentials)
        case "basic":
            name, password = _basic(credentials) or ("", "")
            return clean_token(password or name)
    return ""


def is_secret(text: str, secret: str) -> bool:
    """Return whether a text is this secret of the settings; False while the secret is empty."""
    return bool(secret) and constant_time_compare(text, secret)


def actor_of(request: Request, name: str) -> Actor:
    """Return the sender of a request for the audit log."""
    return Actor(name, source_address(request.META))


def audit_denial(request: Request, rejection: Rejection, name: str = "", tenant: str = "") -> None:
    """Count a refusal, and have the audit log tell of credentials that were not enough.

    A request without any is only counted: every browser sends one before its user signs in.
    """
    if name or request.META.get("HTTP_AUTHORIZATION"):
        note_denial(actor_of(request, name or UNKNOWN), tenant, rejection.reason.value, rejection.message)
    else:
        count_denied(rejection.reason.value)


def csrf_failure(request: HttpRequest) -> str:
    """Return why a request that came with a session may be forged; empty when its CSRF token says that it is not."""
    looked_at = request
    if request.META.get("HTTP_X_CSRFTOKEN"):
        # Otherwise the check would look for the token in a form first, and read the body that the view needs.
        looked_at = copy.copy(request)
        looked_at.method = "PUT"
    check = CSRFCheck(_no_answer)
    check.process_request(looked_at)
    return check.process_view(looked_at, None, (), {}) or ""


def _by_token(text: str) -> Principal | Rejection:
    if is_secret(text, settings.ADMIN_TOKEN):
        return _OPERATOR
    if not settings.ACCESS_ENABLED:
        return _unauthenticated("The token is not the admin token.")
    tokens = get_token_table()
    found = tokens.find(text)
    if found is not None:
        return Principal(f"token {found.prefix}", {found.tenant: found.scopes})
    return _unauthenticated(_NO_TOKEN) if tokens.is_known else _unreadable()


def _by_password(request: Request, credentials: str) -> Principal | Rejection:
    halves = _basic(credentials)
    if halves is None:
        return _unauthenticated("The Basic credentials are malformed.")
    token = token_of(request)
    if looks_like_token(token) or is_secret(token, settings.ADMIN_TOKEN):
        return _by_token(token)
    name, password = halves
    is_a_name = "\0" not in name  # PostgreSQL takes no text with a NUL
    user = _authenticated(request, name, password) if is_a_name else None
    if user is None:
        return _unauthenticated("Wrong user name or password, or too many failed sign-ins.")
    return principal_of_user(user, "")


def _basic(credentials: str) -> tuple[str, str] | None:
    """Return user name and password of Basic credentials; None if they are malformed."""
    try:
        name, colon, password = base64.b64decode(credentials.strip(), validate=True).decode("utf-8").partition(":")
    except (binascii.Error, UnicodeDecodeError):
        return None
    return (name, password) if colon else None


def _authenticated(request: Request, name: str, password: str) -> Any:
    """Return the user of the site with this password; nobody where requests do not come through the site."""
    return authenticate(request, username=name, password=password) if hasattr(request, "user") else None


def _by_session(request: Request) -> Principal | Rejection:
    user: Any = getattr(request, "user", None)
    if user is None or not user.is_authenticated:
        return _unauthenticated("Send an API token as Authorization: Bearer, or sign in.")
    site_request: Any = request
    if site_request.method not in _SAFE:
        why = csrf_failure(site_request)
        if why:
            return Rejection(Reason.FORBIDDEN, f"CSRF check failed: {why}")
    return principal_of_user(user, str(site_request.session.get(SESSION_TENANT, "")))


def _no_answer(_request: HttpRequest) -> HttpResponse:
    """Placeholder for the next middleware; the check never calls it."""
    return HttpResponse()


def _unauthenticated(message: str) -> Rejection:
    return Rejection(Reason.UNAUTHENTICATED, message)


def _unreadable() -> Rejection:
    return Rejection(Reason.DATABASE_UNAVAILABLE, "Credentials cannot be checked now: the database is unavailable.")
