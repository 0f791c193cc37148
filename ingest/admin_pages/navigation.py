"""The admin's sidebar, with links to the admin pages and to the pages outside the admin."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from django.http import HttpRequest
from django.urls import reverse

from ingest.ui.shell import NAVIGATION

#: Each group's title and links. A link is a title, a model (``application.model``) and an icon.
_GROUPS: tuple[tuple[str, tuple[tuple[str, str, str], ...]], ...] = (
    (
        "Tenants",
        (
            ("Tenants", "ingest.tenant", "domain"),
            ("API tokens", "ingest.apitoken", "key"),
            ("Rules", "ingest.rulegroup", "notifications"),
        ),
    ),
    (
        "Users and access",
        (
            ("Users", "auth.user", "person"),
            ("Tenant roles", "ingest.membership", "badge"),
            ("Groups", "auth.group", "group"),
        ),
    ),
    (
        "Records",
        (
            ("Blocks", "ingest.blockrecord", "deployed_code"),
            ("Deletions", "ingest.profiledeletion", "delete_forever"),
            ("Audit log", "ingest.auditentry", "history_edu"),
            ("Settings history", "ingest.tenantchange", "history"),
        ),
    ),
)
#: Icons of the pages outside the admin, by their name in :data:`ingest.ui.shell.NAVIGATION`.
_SYMBOLS = {
    "home": "lists",
    "explore": "local_fire_department",
    "graph": "show_chart",
    "libraries": "library_books",
    "report": "summarize",
    "alerts": "notifications_active",
    "diff": "compare_arrows",
    "upload": "upload_file",
    "ring": "donut_large",
    "inbox": "inbox",
    "start": "rocket_launch",
    "tokens": "key",
    "status": "monitor_heart",
    "limits": "speed",
    "docs": "api",
}


def sidebar(request: HttpRequest) -> list[dict[str, Any]]:
    """Return the sidebar's link groups in django-unfold's format."""
    overview = {"title": "Overview", "icon": "dashboard", "link": reverse("admin:index")}
    groups: list[dict[str, Any]] = [{"items": [overview]}]
    for title, models in _GROUPS:
        items = [
            {"title": name, "icon": icon, "link": list_url(model), "permission": _view_permission(model)}
            for name, model, icon in models
        ]
        groups.append({"title": title, "separator": True, "items": items})
    pages = [
        {"title": title, "icon": _SYMBOLS[name], "link": reverse(address), "active": False}
        for name, title, address in NAVIGATION
        if name != "admin"
    ]
    groups.append({"title": "Pages", "separator": True, "items": pages})
    return groups


def list_url(model: str) -> str:
    """Return the changelist URL of a model, given as ``application.model``."""
    return str(reverse(f"admin:{model.replace('.', '_')}_changelist"))


def pages_url(request: HttpRequest) -> str:
    """Return the URL that the site name links to."""
    return str(reverse("explore"))


def _view_permission(model: str) -> Callable[[HttpRequest], bool]:
    application, name = model.split(".")

    def has_permission(request: HttpRequest) -> bool:
        user: Any = request.user
        return any(user.has_perm(f"{application}.{verb}_{name}") for verb in ("view", "change"))

    return has_permission
