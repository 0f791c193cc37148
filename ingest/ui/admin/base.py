"""Base classes for the admin pages, and helpers that identify the acting user and confirm actions."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from django.conf import settings
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME
from django.db import connection
from django.db.models import DateTimeField, Model
from django.http import HttpRequest, HttpResponse
from django.template.response import TemplateResponse
from unfold.admin import ModelAdmin

from ingest.adapters.login_backend import source_address
from ingest.operations.types import Actor
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.ui.admin.stale_forms import VERSIONS_FIELD, rejecting_stale, versions_of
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


@dataclass(frozen=True, slots=True)
class Confirmation:
    """What the user must confirm before a form is saved."""

    question: str
    consequence: str
    about: Sequence[str]
    pinned: Mapping[str, str] = field(default_factory=dict)  #: replaces submitted values, such as a relative time


class UnconfirmedError(Exception):
    """Aborts saving a form and rolls back its transaction. ``describe`` is called afterwards, so it may be slow."""

    def __init__(self, describe: Callable[[], Confirmation]) -> None:
        super().__init__()
        self.describe = describe


class EditableAdmin(ModelAdmin):
    """A model admin that says when changes take effect, can ask for confirmation, and rejects outdated forms."""

    formfield_overrides = {DateTimeField: {"form_class": SplitTimestampField}}
    effect_note = ""  #: describes when saved changes take effect
    list_before_template = "ingest/admin/effect_note_in_list.html"
    change_form_before_template = "ingest/admin/effect_note_in_form.html"

    def get_changeform_initial_data(self, request: HttpRequest) -> dict[str, Any]:
        """Fill in the tenant if there is only one."""
        only = {} if settings.INGEST.multitenancy_enabled else {"tenant": DEFAULT_TENANT}
        return {**only, **super().get_changeform_initial_data(request)}

    def changeform_view(self, request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
        """Show or save the form. If saving raises :class:`UnconfirmedError`, show a confirmation page instead."""
        try:
            response: HttpResponse = super().changeform_view(request, *args, **options)
        except UnconfirmedError as error:
            needed = error.describe()
            sent = [(name, needed.pinned.get(name, value)) for name, values in request.POST.lists() for value in values]
            return ask(self, request, needed.question, needed.consequence, needed.about, sent)
        return response

    def get_object(self, request: HttpRequest, object_id: str, from_field: str | None = None) -> Any:
        """Return a row. While it is being changed it is locked, so that two saves cannot both find it unchanged."""
        row = super().get_object(request, object_id, from_field)
        if row is None or request.method != "POST" or not connection.in_atomic_block:
            return row
        self.model.objects.select_for_update().filter(pk=row.pk).order_by().values_list("pk").first()
        return super().get_object(request, object_id, from_field)

    def get_form(self, request: HttpRequest, obj: Any = None, change: bool = False, **kwargs: Any) -> Any:
        """Return a form class that rejects a save if the row has changed since the form was opened."""
        form_class = super().get_form(request, obj, change, **kwargs)
        return form_class if obj is None else rejecting_stale(form_class, lambda: self._inline_rows(request, obj))

    def render_change_form(self, request: HttpRequest, context: dict[str, Any], *args: Any, **options: Any) -> Any:
        """Add the versions of the values that the user has seen. A form with errors keeps its versions."""
        form, row = context["adminform"].form, context["original"]
        if request.method == "POST":
            context["versions"] = request.POST.get(VERSIONS_FIELD, "")
        elif row is not None:
            context["versions"] = versions_of(form, self._inline_rows(request, row))
        return super().render_change_form(request, context, *args, **options)

    def _inline_rows(self, request: HttpRequest, row: Model) -> dict[str, object]:
        """Return the stored rows of each inline, by its title."""
        return {
            str(inline.verbose_name_plural): list(formset(instance=row).get_queryset().order_by("pk").values_list())
            for formset, inline in self.get_formsets_with_inlines(request, row)
        }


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
