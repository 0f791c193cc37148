"""Requires authentication for every view by default, unless :mod:`ingest.api.access.gate` exempts the request.

The middleware runs before the view, so new routes are protected automatically. Without credentials, pages redirect to
the sign-in page and all other routes return 401. Views then check per-tenant permissions
(:mod:`ingest.api.access.tenancy`). The push endpoint and gRPC bypass middleware and authenticate their own calls.
"""

from collections.abc import Callable
from enum import StrEnum
from typing import Any

from django.conf import settings
from django.contrib.auth.views import redirect_to_login
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from ingest.api.access.administrators import staff_rejection
from ingest.api.access.credentials import audit_denial, is_secret, principal_of, token_of
from ingest.api.access.gate import credentials_needed, cross_origin_rejection
from ingest.api.access.queues import forget_user, remember_user
from ingest.api.http.rejections import rejection_response
from ingest.profiles.reasons import Reason, Rejection, http_status

#: Module prefixes of the views that render HTML pages. The admin's views wrap Django's.
_PAGES = ("ingest.ui.", "unfold.", "django.")


class Audience(StrEnum):
    """Users who may open a view."""

    EVERYBODY = "everybody"  #: public: exposes no tenant data and changes nothing
    SENDER = "sender"  #: like KNOWN, but the view only stores pushes, which other local users may send
    KNOWN = "known"  #: any authenticated caller; the view checks further permissions
    STAFF = "staff"  #: exposes data about all tenants or about the hosts
    METRICS = "metrics"  #: staff, and holders of the metrics token


def audience[View: Callable[..., Any]](allowed: Audience, is_page: bool = False) -> Callable[[View], View]:
    """Decorator that sets who may open a view or view class. The default is any authenticated caller.

    With ``is_page``, anonymous users are redirected to the sign-in page. Views of :mod:`ingest.ui` always count as
    pages.
    """

    def mark(view: View) -> View:
        view.audience = allowed  # type: ignore[attr-defined]
        view.is_page = is_page  # type: ignore[attr-defined]
        return view

    return mark


class AccessMiddleware:
    """Checks credentials before any view runs, and sets ``request.principal``."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Mark responses that need credentials as uncacheable by default. Access is checked in ``process_view``."""
        response = self._get_response(request)
        if not response.has_header("Cache-Control") and credentials_needed(request.META):
            response["Cache-Control"] = "private, no-store"
        return response

    def process_view(self, request: HttpRequest, view: Any, args: Any, kwargs: Any) -> HttpResponse | None:
        """Return an error response or a redirect if access is denied, or None to run the view."""
        if (cross_origin := cross_origin_rejection(request.META)) is not None:
            audit_denial(request, cross_origin)
            return _error_response(cross_origin)
        allowed = audience_of(view)
        if allowed is Audience.EVERYBODY or not credentials_needed(request.META, allowed is Audience.SENDER):
            return None
        if allowed is Audience.METRICS and is_secret(token_of(request), settings.METRICS_TOKEN):
            return None
        principal = principal_of(request)
        rejection: Rejection | None
        if isinstance(principal, Rejection):
            rejection, name = principal, ""
            if rejection.reason is Reason.UNAUTHENTICATED:
                forget_user(request.META)
        else:
            request.principal = principal
            remember_user(request.META, principal)
            needs_staff = allowed in (Audience.STAFF, Audience.METRICS)
            rejection, name = (staff_rejection(principal) if needs_staff else None), principal.name
        if rejection is None:
            return None
        audit_denial(request, rejection, name)
        return _denial_response(request, rejection, _is_page_request(request, view))


def audience_of(view: Any) -> Audience:
    """Return the audience of a view. For a class-based view it is read from the class."""
    of_class = getattr(view, "cls", None) or getattr(view, "view_class", view)
    found: Audience = getattr(of_class, "audience", Audience.KNOWN)
    return found


def _is_page_request(request: HttpRequest, view: Any) -> bool:
    """Return whether the request is a GET or HEAD of an HTML page, from a client that did not request JSON."""
    is_read = request.method in ("GET", "HEAD")
    is_ours = str(view.__module__).startswith(_PAGES) or getattr(view, "is_page", False)
    return is_read and is_ours and "application/json" not in request.META.get("HTTP_ACCEPT", "")


def _denial_response(request: HttpRequest, rejection: Rejection, is_page: bool) -> HttpResponse:
    if is_page and rejection.reason is Reason.UNAUTHENTICATED and not request.META.get("HTTP_AUTHORIZATION"):
        return redirect_to_login(request.get_full_path())
    if is_page and rejection.reason is Reason.FORBIDDEN:
        return render(
            request, "ingest/refused.html", {"message": rejection.message}, status=http_status(rejection.reason)
        )
    return _error_response(rejection)


def _error_response(rejection: Rejection) -> HttpResponse:
    response = rejection_response(rejection)
    response["Phlare-Reason"] = rejection.reason.value
    return response
