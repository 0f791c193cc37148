"""Base classes for the admin pages, and helpers that identify the acting user and confirm bulk actions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from django.conf import settings
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME
from django.db.models import DateTimeField, Model
from django.http import HttpRequest
from django.template.response import TemplateResponse
from unfold.admin import ModelAdmin

from ingest.adapters.login_backend import source_address
from ingest.operations.types import Actor
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.ui.admin.time_fields import SplitTimestampField

#: Rows listed on a confirmation page; the others are only counted.
MAX_NAMED = 20


class ReadOnlyAdmin(ModelAdmin):
    """A model admin that allows viewing, but not adding, changing or deleting."""

    list_filter_submit = True
    list_per_page = 50

    def has_add_permission(self, request: HttpRequest) -> bool:
        """Disallow adding rows, because only the server creates them."""
        return False

    def has_change_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Disallow changes, because the rows are a historical record."""
        return False

    def has_delete_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Disallow deletion, because the rows are a historical record."""
        return False


class EditableAdmin(ModelAdmin):
    """A model admin whose list and form show a note on when changes take effect."""

    formfield_overrides = {DateTimeField: {"form_class": SplitTimestampField}}
    effect_note = ""  #: describes when saved changes take effect
    list_before_template = "ingest/admin/effect_note_in_list.html"
    change_form_before_template = "ingest/admin/effect_note_in_form.html"

    def get_changeform_initial_data(self, request: HttpRequest) -> dict[str, Any]:
        """Fill in the tenant if there is only one."""
        only = {} if settings.INGEST.multitenancy_enabled else {"tenant": DEFAULT_TENANT}
        return {**only, **super().get_changeform_initial_data(request)}


def actor_of(request: HttpRequest) -> Actor:
    """Return the user and source IP address of a request, for the audit log."""
    user: Any = request.user
    return Actor(user.get_username(), source_address(request.META), user.pk)


def is_confirmed(request: HttpRequest) -> bool:
    """Return whether the user has confirmed the action."""
    return request.POST.get("confirmed") == "yes"


def confirmation(
    model_admin: ModelAdmin, request: HttpRequest, action: str, rows: Sequence[Model], question: str, consequence: str
) -> TemplateResponse:
    """Return the confirmation page for a bulk action. Confirming resubmits the action."""
    sent = [("action", action), *((ACTION_CHECKBOX_NAME, str(row.pk)) for row in rows)]
    return ask(model_admin, request, question, consequence, [str(row) for row in rows], sent)


def ask(
    model_admin: ModelAdmin,
    request: HttpRequest,
    question: str,
    consequence: str,
    about: Sequence[str],
    sent: Sequence[tuple[str, str]],
) -> TemplateResponse:
    """Return a confirmation page that lists the items in ``about``. Confirming resubmits the fields in ``sent``."""
    context = {
        **model_admin.admin_site.each_context(request),
        "title": question,
        "opts": model_admin.model._meta,
        "media": model_admin.media,
        "sent": [(name, value) for name, value in sent if name != "csrfmiddlewaretoken"],
        "named": about[:MAX_NAMED],
        "unnamed": max(0, len(about) - MAX_NAMED),
        "consequence": consequence,
    }
    return TemplateResponse(request, "ingest/admin/confirm.html", context)
