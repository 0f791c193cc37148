"""The template context that all pages share: navigation, base path, and content security policy."""

import time
from typing import Any, Final

from django.conf import settings
from django.http import HttpRequest
from django.utils import timezone

from ingest.api.access.gate import credentials_needed

#: For each page: its ``nav`` name, its title in the navigation bar, and its URL name.
NAVIGATION = (
    ("home", "Services", "overview"),
    ("explore", "Explore", "explore"),
    ("graph", "Metrics", "graph"),
    ("libraries", "Libraries", "libraries"),
    ("alerts", "Alerts", "alerts"),
    ("report", "Report", "report-page"),
    ("diff", "Diff", "diff-page"),
    ("upload", "Upload", "upload-page"),
    ("ring", "Ring", "ring"),
    ("inbox", "Inbox", "inbox"),
    ("start", "Get started", "start"),
    ("tokens", "Tokens", "tokens-page"),
    ("status", "Status", "status"),
    ("limits", "Limits", "limits-page"),
    ("docs", "API", "api-docs"),
    ("admin", "Admin", "admin:index"),
)
#: Pages shown directly in the navigation bar. Each has the pages that are opened from it.
MAIN_PAGES = {
    "home": ("service", "endpoint", "incidents", "libraries", "report"),
    "alerts": (),
    "explore": ("diff", "upload"),
    "graph": (),
    "ring": (),
}
#: The groups of the Settings menu.
MENU_GROUPS = (
    ("Sending profiles", ("start", "tokens", "inbox", "limits", "docs")),
    ("Server", ("status", "admin")),
)
#: Pages that only staff users see while access control is on.
STAFF_PAGES = frozenset({"ring", "status", "admin"})


def shell(request: HttpRequest) -> dict[str, Any]:
    """Return the context of :file:`templates/base.html`, for every page."""
    shown = {page[0]: page for page in NAVIGATION if page[0] not in STAFF_PAGES or not _is_non_staff(request)}
    groups = ((title, [shown[name] for name in names if name in shown]) for title, names in MENU_GROUPS)
    user: Any = getattr(request, "user", None)
    has_access_control = credentials_needed(request.META) is not None
    may_see_all = not has_access_control or (user is not None and user.is_staff)
    return {
        "navigation": [(*shown[name], children) for name, children in MAIN_PAGES.items() if name in shown],
        "menu": [(title, pages) for title, pages in groups if pages],
        "health_page": "status" if may_see_all else "ready",
        "base_path": settings.BASE_PATH,
        "now_ms": time.time_ns() // 1_000_000,
        "time_zone": timezone.get_current_timezone_name(),
        "multitenancy": settings.INGEST.multitenancy_enabled,
        "has_inbox": settings.INGEST.inbox_rows > 0,
        "access_enabled": has_access_control,
        "version": settings.VERSION,
    }


def _is_non_staff(request: HttpRequest) -> bool:
    """Return whether the user is signed in but is not staff. Anonymous users see every page in the navigation."""
    user: Any = getattr(request, "user", None)
    return bool(credentials_needed(request.META)) and user is not None and user.is_authenticated and not user.is_staff


#: Pages may load only files from this server. Inline scripts and styles are not allowed.
CONTENT_SECURITY_POLICY: Final = "; ".join(
    (
        "default-src 'self'",
        "img-src 'self' data: blob:",
        "object-src 'none'",
        "base-uri 'none'",
        "form-action 'self'",
        "frame-ancestors 'none'",
    )
)
