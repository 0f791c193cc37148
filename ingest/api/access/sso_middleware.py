"""Signs in the user whose name a trusted proxy sends in a header.

A proxy is trusted only by its TCP peer address, because ``X-Forwarded-For`` is as easy to forge as the user name. Every
request must have the user name header. A session therefore cannot be used without the proxy, and a change of the user's
groups applies immediately.

Accounts with a password are never taken over. There is no OIDC client, because oauth2-proxy and similar proxies already
support the providers.
"""

from collections.abc import Callable
from typing import Any

from django.conf import settings
from django.contrib.auth import BACKEND_SESSION_KEY
from django.contrib.auth.middleware import RemoteUserMiddleware
from django.contrib.auth.models import AnonymousUser
from django.core.exceptions import MiddlewareNotUsed
from django.db import DatabaseError
from django.http import HttpRequest, HttpResponse

from ingest.access.sso import MAX_USERNAME_CHARS, SsoConfig, parse_groups, parse_username
from ingest.access.types import UNKNOWN
from ingest.api.access.credentials import audit_denial
from ingest.api.http.rejections import rejection_response
from ingest.application.access import note_denial, sync_rights
from ingest.operations.types import Actor
from ingest.profiles.reasons import Reason, Rejection


class SsoMiddleware(RemoteUserMiddleware):
    """Django's remote-user middleware, restricted to trusted peers. Not loaded while single sign-on is off."""

    async_capable = False
    #: This middleware sets the key after checking the proxy's header. Clients cannot set the key, because WSGI prefixes
    #: their headers with ``HTTP_``.
    header = "phlare.sso_user"

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._config: SsoConfig = settings.SSO
        if not self._config.trusted_proxies:
            raise MiddlewareNotUsed
        super().__init__(get_response)

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Sign the user in and handle the request. The request is rejected if the user's account cannot be used."""
        try:
            rejection = self._sign_in(request)
        except DatabaseError:
            return rejection_response(
                Rejection(Reason.DATABASE_UNAVAILABLE, "Sign-in failed: the database is unavailable.")
            )
        if rejection is None:
            return self.get_response(request)
        audit_denial(request, rejection, request.META.get(self.header, UNKNOWN))
        return rejection_response(rejection)

    def _sign_in(self, request: HttpRequest) -> Rejection | None:
        header = self._trusted_header(request)
        if not header:
            # Do not log the user out. A proxy may omit the header for some URLs, and each new sign-in would invalidate
            # the CSRF token of open pages.
            if request.session.get(BACKEND_SESSION_KEY) == settings.SSO_BACKEND:
                request.user = AnonymousUser()
            return None
        name = parse_username(header)
        if name is None:
            limits = f"at most {MAX_USERNAME_CHARS} printable characters in UTF-8, without a comma"
            return Rejection(Reason.FORBIDDEN, f"The proxy sent an invalid user name. A user name must have {limits}.")
        request.META[self.header] = name
        self.process_request(request)
        user: Any = request.user
        if user.get_username() != name or user.has_usable_password():
            return Rejection(
                Reason.FORBIDDEN,
                f"The account {name} is inactive or has a password, so single sign-on cannot use it. "
                "Ask an administrator.",
            )
        sync_rights(request, self._config.rights_of(parse_groups(request.META.get(self._config.groups_key, ""))))
        return None

    def _trusted_header(self, request: HttpRequest) -> str:
        """Return the value of the user name header, or an empty string if it is missing or the peer is not trusted."""
        header, peer = str(request.META.get(self._config.user_key, "")), str(request.META.get("REMOTE_ADDR", ""))
        if not header or self._config.trusts(peer):
            return header
        message = (
            "Ignored a single sign-on header, because the client's IP address is not in PHLARE_SSO_TRUSTED_PROXIES."
        )
        note_denial(Actor(UNKNOWN, peer), "", Reason.UNAUTHENTICATED.value, message)
        return ""
