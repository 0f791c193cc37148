"""Decides which requests are served without credentials, for HTTP and gRPC.

The invariant: without credentials, only the user who runs the server can read or change anything, unless the operator
has set ``PHLARE_ACCESS_ENABLED=0``. The exception is that other programs on this machine may push. Every other request
is treated as if access control were on, so tokens and accounts work for it.
"""

from collections.abc import MutableMapping
from enum import StrEnum
from typing import Any, Final

from django.conf import settings

from ingest.access.origins import is_cross_origin_write, is_foreign_host
from ingest.access.peer_user import is_owner, peer_user
from ingest.profiles.reasons import Reason, Rejection

#: A request's headers and addresses, as in WSGI.
Environ = MutableMapping[str, Any]

#: The key of the cached result. Clients cannot set it, because their headers get the prefix ``HTTP_``.
_RESULT_KEY: Final = "phlare.credentials_needed"
#: A proxy that the owner or root runs would otherwise lend that user's rights to all its clients.
_PROXY_HEADERS: Final = (
    "HTTP_FORWARDED",
    "HTTP_X_FORWARDED_FOR",
    "HTTP_X_FORWARDED_HOST",
    "HTTP_X_REAL_IP",
    "HTTP_VIA",
)
_ONLY_THE_OWNER: Final = "Without credentials, this server serves only the user who runs it."
_CROSS_ORIGIN: Final = Rejection(
    Reason.FORBIDDEN,
    "Cross-origin requests are not allowed. If the page is yours, add its origin to PHLARE_CSRF_TRUSTED_ORIGINS.",
)


class CredentialsNeeded(StrEnum):
    """Why a request needs credentials, in words for its sender."""

    ACCESS_CONTROL = "This server has access control."
    FOREIGN_HOST = (
        "Without credentials, this server responds only under its IP address and as localhost. To use this host name, "
        "put it into the server's PHLARE_SITE_URL or PHLARE_ALLOWED_HOSTS."
    )
    PROXY = f"{_ONLY_THE_OWNER} This request has come through a proxy."
    OTHER_USER = f"{_ONLY_THE_OWNER} This connection belongs to another user."
    UNKNOWN_USER = f"{_ONLY_THE_OWNER} The operating system cannot tell whose connection this is."


def credentials_needed(environ: Environ, is_push: bool = False) -> CredentialsNeeded | None:
    """Return why a request needs credentials, or None if it needs none.

    The first call should follow the request's arrival, because another connection may get the client's port later.
    """
    if settings.ACCESS_ENABLED:
        return CredentialsNeeded.ACCESS_CONTROL
    # An agent may use any host name. A browser's push always has an origin.
    if is_push and "HTTP_ORIGIN" not in environ and (settings.ACCESS_ENABLED is False or _is_local(environ)):
        return None
    if _RESULT_KEY not in environ:
        environ[_RESULT_KEY] = _check_client(environ)
    needed: CredentialsNeeded | None = environ[_RESULT_KEY]
    return needed


def cross_origin_rejection(environ: Environ) -> Rejection | None:
    """Return a rejection if a foreign page has sent a request that may change data. Credentials make no difference."""
    return _CROSS_ORIGIN if is_cross_origin_write(environ, settings.OWN_ORIGINS) else None


def _check_client(environ: Environ) -> CredentialsNeeded | None:
    if is_foreign_host(environ.get("HTTP_HOST", ""), settings.OWN_HOST_NAMES):
        return CredentialsNeeded.FOREIGN_HOST
    if settings.ACCESS_ENABLED is False:
        return None
    if any(header in environ for header in _PROXY_HEADERS):
        return CredentialsNeeded.PROXY
    if "REMOTE_PORT" not in environ:  # WSGI does not require it
        return CredentialsNeeded.UNKNOWN_USER
    client = environ["REMOTE_ADDR"], int(environ["REMOTE_PORT"])
    user_id = peer_user(client, (environ["SERVER_NAME"], int(environ["SERVER_PORT"])))
    if user_id is None:
        return CredentialsNeeded.UNKNOWN_USER
    return None if is_owner(user_id) else CredentialsNeeded.OTHER_USER


def _is_local(environ: Environ) -> bool:
    """Return whether the client has a loopback address. Parsing it would take a tenth of a push's time."""
    address = environ.get("REMOTE_ADDR", "")
    return bool(address.startswith("127.") or address == "::1")
