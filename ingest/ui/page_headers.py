"""Security headers of every page: content security policy and permissions policy."""

from collections.abc import Callable

from django.http import HttpRequest, HttpResponse

from ingest.ui.shell import CONTENT_SECURITY_POLICY

#: django-unfold uses inline scripts and styles, and evaluates expressions in attributes.
_ADMIN_POLICY = (
    "default-src 'self'; script-src 'self' 'unsafe-inline' 'unsafe-eval'; style-src 'self' 'unsafe-inline'; "
    "img-src 'self' data: blob:; object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"
)
_PERMISSIONS = "camera=(), display-capture=(), geolocation=(), microphone=(), payment=(), usb=()"


class PageHeadersMiddleware:
    """Adds the headers to every HTML response that does not set them."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Add the headers to the response."""
        response = self._get_response(request)
        if response.get("Content-Type", "").startswith("text/html"):
            match = request.resolver_match
            is_admin = match is not None and match.namespace == "admin"
            response.setdefault("Content-Security-Policy", _ADMIN_POLICY if is_admin else CONTENT_SECURITY_POLICY)
            response.setdefault("Permissions-Policy", _PERMISSIONS)
        return response
