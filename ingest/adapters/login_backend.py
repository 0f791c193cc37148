"""Password authentication with rate limiting.

After too many failures, a client's attempts are rejected before the password is hashed.
"""

import threading
import time
from collections.abc import Mapping
from typing import Any

import structlog
from django.conf import settings
from django.contrib.auth import get_user_model
from django.contrib.auth.backends import ModelBackend
from django.core.exceptions import PermissionDenied
from django.db import DatabaseError
from django.http import HttpRequest
from prometheus_client import Counter

from ingest.access.attempts import AttemptLimiter, LogThrottle, source_of
from ingest.access.types import UNKNOWN, AccessAction
from ingest.adapters.db.database import release_connection, renew
from ingest.adapters.db.orm_audit import record_access
from ingest.operations.types import Actor

log = structlog.get_logger(__name__)

#: Failed attempts allowed per client address and period, in each web process.
ALLOWED_FAILURES = 10
FAILURE_PERIOD_SECONDS = 300.0
#: Per period, the audit log gets at most one entry per client address and AUDIT_LINES entries in total.
AUDIT_PERIOD_SECONDS = 60.0
AUDIT_LINES = 30
#: Longer passwords are rejected without hashing.
MAX_PASSWORD_CHARS = 1024

_DENIED = Counter("phlare_denied_requests", "Requests denied for lack of permission.", ["reason"])


class LoginLimiter:
    """Counts failed sign-ins per client address in this process. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._attempts = AttemptLimiter(ALLOWED_FAILURES, FAILURE_PERIOD_SECONDS)
        self._log_throttle = LogThrottle(AUDIT_PERIOD_SECONDS, AUDIT_LINES)

    def begin(self, address: str) -> float:
        """Count a sign-in attempt. Return 0 if it is allowed, otherwise the seconds that the client must wait."""
        with self._lock:
            return self._attempts.begin(source_of(address), time.monotonic())

    def record_success(self, address: str) -> None:
        """Stop counting the last attempt towards the limit, because the attempt succeeded."""
        with self._lock:
            self._attempts.record_success(source_of(address))

    def record_denial(self, actor: Actor, action: AccessAction, tenant: str, detail: str, typed_name: str = "") -> None:
        """Record a rejected request in the audit log, subject to throttling. Never raises.

        ``typed_name`` is the submitted user name. The name is logged only if such a user exists, because the user name
        field may contain a mistyped password or an API token.
        """
        with self._lock:
            suppressed = self._log_throttle.admit(f"{action.value} {source_of(actor.source)}", time.monotonic())
        if suppressed is None:
            return
        more = f" ({suppressed} more since the last line)" if suppressed else ""
        try:
            renew()  # pushes bypass Django's connection handling
            if typed_name and get_user_model().objects.filter(username=typed_name).exists():
                actor = Actor(typed_name, actor.source)
            record_access(actor, action, tenant, detail + more)
        except DatabaseError as error:
            log.warning("refusal_not_written", actor=actor.name, source=actor.source, error=str(error))
        finally:
            release_connection()


#: Shared within the process by the admin's form, the login page and Basic authentication.
login_limiter = LoginLimiter()


def count_denied(reason: str) -> None:
    """Count a request that was denied for lack of permission."""
    _DENIED.labels(reason).inc()


def source_address(meta: Mapping[str, Any]) -> str:
    """Return the client address.

    Behind a trusted proxy, this is the last X-Forwarded-For entry. Otherwise it is the peer address.
    """
    if settings.BEHIND_TLS_PROXY:
        forwarded = str(meta.get("HTTP_X_FORWARDED_FOR", "")).rpartition(",")[2].strip()
        if forwarded:
            return forwarded[:64]
    return str(meta.get("REMOTE_ADDR", ""))


class BoundedModelBackend(ModelBackend):
    """Django's model backend with rate limiting. After too many failures, a client's password is not checked."""

    def authenticate(
        self, request: HttpRequest | None, username: str | None = None, password: str | None = None, **kwargs: Any
    ) -> Any:
        """Return the user or None. Raises PermissionDenied for a rate-limited client, so no other backend is tried."""
        if "remote_user" in kwargs:
            return None  # single sign-on: the next backend handles it, and no password was tried
        if request is None:
            return super().authenticate(request, username, password, **kwargs)
        actor = Actor(UNKNOWN, source_address(request.META))
        if len(password or "") > MAX_PASSWORD_CHARS or login_limiter.begin(actor.source) > 0:
            why = "Too many failed sign-ins, or the password is too long."
            login_limiter.record_denial(actor, AccessAction.LOGIN_FAILED, "", why, username or "")
            raise PermissionDenied
        user = super().authenticate(request, username, password, **kwargs)
        if user is not None:
            login_limiter.record_success(actor.source)
        else:
            why = "Wrong user name or password."
            login_limiter.record_denial(actor, AccessAction.LOGIN_FAILED, "", why, username or "")
        return user
