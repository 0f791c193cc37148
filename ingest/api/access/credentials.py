"""Authenticates a request by tenant token, user account or admin token.

Credentials are checked in this order:

1. ``Authorization: Bearer <token>``.
2. ``Authorization: Basic``. The password may be a token, or the user name may be a token if the password is empty.
   Otherwise the header holds a user's name and password.
3. The session of a signed-in user. For unsafe methods, the request must also have the CSRF token.

Passwords and sessions work only behind Django's middleware: the push endpoint and gRPC accept only tokens.
Administration requests are always authenticated; for the others, :mod:`ingest.api.access.gate` decides.

Submitted credentials are never stored or echoed. This includes unknown user names, because a password may have been
typed into the wrong field.
"""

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
from ingest.api.access.gate import CredentialsNeeded, credentials_needed
from ingest.application.access import count_denied, get_token_table, note_denial, principal_of_user, source_address
from ingest.operations.types import Actor
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.token_text import clean_token

#: Maximum length of the Authorization header. Bounds the cost of hashing a password.
MAX_HEADER_CHARS = 1024
#: Session key of the selected tenant.
SESSION_TENANT = "tenant"

_OPERATOR = Principal("admin token", is_operator=True, is_staff=True)
_SAFE = frozenset({"GET", "HEAD", "OPTIONS"})
#: Unknown, expired and revoked tokens get the same message, because the difference would only help an attacker.
_NO_TOKEN = "The API token is unknown, expired or revoked."
_SEND_CREDENTIALS = "Send an API token in the header Authorization: Bearer, or sign in."
_CREATE_CREDENTIALS = (
    "`phlareweb tokens create` creates a token, and `phlareweb createsuperuser` an account; run them where the server "
    "runs. `phlare` reads the token from PHLARE_TOKEN."
)


class Request(Protocol):
    """The parts of a request that authentication needs, for any transport. Django's HttpRequest implements them."""

    META: dict[str, Any]  #: headers as ``HTTP_<NAME>``, as in WSGI


def principal_of(request: Request) -> Principal | Rejection:
    """Authenticate a request, and return its principal or a rejection.

    The rejection is ``unauthenticated`` for missing or wrong credentials, ``forbidden`` for a foreign host name or a
    session without the CSRF token, and ``database_unavailable`` if the credentials cannot be checked.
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
    """Return the principal of a request that has passed authentication.

    If the request needs no credentials, the principal is an anonymous operator.
    """
    if not credentials_needed(request.META):
        return Principal("", is_operator=True)
    found = principal_of(request)
    return found if isinstance(found, Principal) else Principal("")


def actor_in(request: HttpRequest) -> Actor:
    """Return the sender of a request for the audit log. Without access control, the sender may be unknown."""
    principal = principal_of(request)
    return actor_of(request, principal.name if isinstance(principal, Principal) else UNKNOWN)


def token_of(request: Request) -> str:
    """Return the token in the Authorization header, or an empty string.

    With Basic authentication, the token is the password, or the user name if there is no password.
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


def principal_of_loaded_token(text: str) -> Principal | None:
    """Return the principal of a valid token, or None. Never waits, so it knows no API token before they are loaded."""
    if not text or get_token_table.instance is None:
        return None
    principal = _by_token(text)
    return principal if isinstance(principal, Principal) else None


def is_secret(text: str, secret: str) -> bool:
    """Compare ``text`` with ``secret`` in constant time. An empty secret never matches."""
    return bool(secret) and constant_time_compare(text, secret)


def actor_of(request: Request, name: str) -> Actor:
    """Return the sender of a request for the audit log."""
    return Actor(name, source_address(request.META))


def audit_denial(request: Request, rejection: Rejection, name: str = "", tenant: str = "") -> None:
    """Count a denied request, and record it in the audit log if the request had credentials.

    Requests without credentials are counted but not logged, because every browser sends such a request before its user
    signs in.
    """
    if name or request.META.get("HTTP_AUTHORIZATION"):
        note_denial(actor_of(request, name or UNKNOWN), tenant, rejection.reason.value, rejection.message)
    else:
        count_denied(rejection.reason.value)


def csrf_failure(request: HttpRequest) -> str:
    """Return why a session-authenticated request fails the CSRF check, or an empty string if it passes."""
    looked_at = request
    if request.META.get("HTTP_X_CSRFTOKEN"):
        # For a POST, Django looks for the token in the form first, which would consume the body that the view needs.
        looked_at = copy.copy(request)
        looked_at.method = "PUT"
    check = CSRFCheck(_unused_handler)
    check.process_request(looked_at)
    return check.process_view(looked_at, None, (), {}) or ""


def _by_token(text: str) -> Principal | Rejection:
    if is_secret(text, settings.ADMIN_TOKEN):
        return _OPERATOR
    tokens = get_token_table()
    found = tokens.find(text)
    if found is not None:
        return Principal(
            f"token {found.prefix}", {found.tenant: found.scopes}, user_id=found.owner_id, suspended=found.suspended
        )
    return _unauthenticated(_NO_TOKEN) if tokens.is_known else _unreadable()


def _by_password(request: Request, credentials: str) -> Principal | Rejection:
    halves = _basic(credentials)
    if halves is None:
        return _unauthenticated("The Basic credentials are malformed.")
    token = token_of(request)
    if looks_like_token(token) or is_secret(token, settings.ADMIN_TOKEN):
        return _by_token(token)
    name, password = halves
    is_a_name = "\0" not in name  # PostgreSQL rejects strings with a NUL
    user = _check_password(request, name, password) if is_a_name else None
    if user is None:
        return _unauthenticated("Wrong user name or password, or too many failed sign-ins.")
    return principal_of_user(user, "")


def _basic(credentials: str) -> tuple[str, str] | None:
    """Return user name and password of Basic credentials; None if they are malformed."""
    try:
        name, colon, password = base64.b64decode(credentials.strip(), validate=True).decode("utf-8").partition(":")
    except binascii.Error, UnicodeDecodeError:
        return None
    return (name, password) if colon else None


def _check_password(request: Request, name: str, password: str) -> Any:
    """Return the user with this name and password, or None. Always None for requests that bypass Django's
    middleware.
    """
    return authenticate(request, username=name, password=password) if hasattr(request, "user") else None


def _by_session(request: Request) -> Principal | Rejection:
    user: Any = getattr(request, "user", None)
    if user is None or not user.is_authenticated:
        needed = credentials_needed(request.META)
        if needed is CredentialsNeeded.FOREIGN_HOST:  # the usual remedy is a setting, not a sign-in
            return Rejection(Reason.FORBIDDEN, needed.value)
        return _unauthenticated(f"{needed} {_SEND_CREDENTIALS} {_CREATE_CREDENTIALS}" if needed else _SEND_CREDENTIALS)
    site_request: Any = request
    if site_request.method not in _SAFE:
        why = csrf_failure(site_request)
        if why:
            return Rejection(Reason.FORBIDDEN, f"CSRF check failed: {why}")
    return principal_of_user(user, str(site_request.session.get(SESSION_TENANT, "")))


def _unused_handler(_request: HttpRequest) -> HttpResponse:
    """A placeholder for the next middleware, which Django's CSRF middleware requires but never calls here."""
    return HttpResponse()


def _unauthenticated(message: str) -> Rejection:
    return Rejection(Reason.UNAUTHENTICATED, message)


def _unreadable() -> Rejection:
    return Rejection(Reason.DATABASE_UNAVAILABLE, "Credentials cannot be checked now: the database is unavailable.")
