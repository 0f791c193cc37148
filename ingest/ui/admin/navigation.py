"""The admin's sidebar."""

from collections.abc import Callable
from typing import Any

from django.http import HttpRequest
from django.urls import reverse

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
            ("Memberships", "ingest.membership", "badge"),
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
    return groups


def list_url(model: str) -> str:
    """Return the changelist URL of a model, given as ``application.model``."""
    return str(reverse(f"admin:{model.replace('.', '_')}_changelist"))


def pages_url(request: HttpRequest) -> str:
    """Return the URL that the site name links to."""
    return str(reverse("home"))


def _view_permission(model: str) -> Callable[[HttpRequest], bool]:
    application, name = model.split(".")

    def has_permission(request: HttpRequest) -> bool:
        user: Any = request.user
        return any(user.has_perm(f"{application}.{verb}_{name}") for verb in ("view", "change"))

    return has_permission
