"""Base classes of the admin pages, the current actor, and confirmation of bulk actions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME
from django.db.models import DateTimeField, Model
from django.http import HttpRequest
from django.template.response import TemplateResponse
from unfold.admin import ModelAdmin

from ingest.adapters.login_backend import source_address
from ingest.admin_pages.time_fields import SplitTimestampField
from ingest.administration.types import Actor

#: Rows listed on a confirmation page; the others are only counted.
MAX_NAMED = 20


class ReadOnlyAdmin(ModelAdmin):
    """Rows that users can view, but not add, change or delete."""

    list_filter_submit = True
    list_per_page = 50

    def has_add_permission(self, request: HttpRequest) -> bool:
        """Rows are added by the system."""
        return False

    def has_change_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Rows are a record of what happened."""
        return False

    def has_delete_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Rows are a record of what happened."""
        return False


class EditableAdmin(ModelAdmin):
    """Rows that users edit. List and form say when changes take effect."""

    formfield_overrides = {DateTimeField: {"form_class": SplitTimestampField}}
    effect_note = ""  #: when saved changes take effect, in a sentence
    list_before_template = "ingest/admin/effect_note_in_list.html"
    change_form_before_template = "ingest/admin/effect_note_in_form.html"


def actor_of(request: HttpRequest) -> Actor:
    """Return the user and address of a request, for the audit log."""
    user: Any = request.user
    return Actor(user.get_username(), source_address(request.META))


def is_confirmed(request: HttpRequest) -> bool:
    """Return whether the user has confirmed the action."""
    return request.POST.get("confirmed") == "yes"


def confirmation(
    model_admin: ModelAdmin, request: HttpRequest, action: str, rows: Sequence[Model], question: str, consequence: str
) -> TemplateResponse:
    """Return the page that asks to confirm an action on several rows; confirming sends the same request again."""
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
    """Return a page with a question ``about`` some things; confirming sends the fields ``sent`` (again)."""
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
