"""Base classes for the admin pages, and helpers that identify the acting user and confirm actions."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from django.conf import settings
from django.contrib import messages
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME
from django.db import connection
from django.db.models import DateTimeField, Model
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect
from django.template.response import TemplateResponse
from django.utils.crypto import salted_hmac
from unfold.admin import ModelAdmin

from ingest.adapters.login_backend import source_address
from ingest.operations.types import Actor
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.ui.admin.stale_forms import VERSIONS_FIELD, rejecting_stale, versions_of
from ingest.ui.admin.time_fields import SplitTimestampField

#: Rows listed on a confirmation page; the others are only counted.
MAX_NAMED = 20
#: The hidden field with the digests of the facts that the user has confirmed.
_FACTS_FIELD = "confirmed_facts"
#: The key in ``request.META`` of the subjects that need no further confirmation.
_SETTLED_KEY = "phlare.settled_confirmations"
#: The key in the session of what the latest deletion pages have shown. Django's templates have no field for it.
_SHOWN_DELETIONS_KEY, _MAX_SHOWN_DELETIONS = "shown_deletions", 20
_FACTS_CHANGED = "Nothing was done, because the consequences have changed since you were asked. Check them again."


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
    """What the user must confirm before a form is saved. It is valid only while its facts stay the same."""

    question: str
    consequence: str
    about: Sequence[str]
    pinned: Mapping[str, str] = field(default_factory=dict)  #: replaces submitted values, such as a relative time
    facts: object = None  #: stands for ``about``, if that has details that change by themselves

    @property
    def digest(self) -> str:
        """Identifies the question with its facts."""
        return _digest((self.question, self.consequence, self.about if self.facts is None else self.facts))


class UnconfirmedError(Exception):
    """Aborts saving a form and rolls back its transaction. ``describe`` is called afterwards, so it may be slow."""

    def __init__(self, subject: str, describe: Callable[[], Confirmation | None]) -> None:
        super().__init__()
        self.subject, self.describe = subject, describe


class _StaleDeletionError(Exception):
    """Aborts the deletion of rows that have changed since the user was asked."""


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
        """Show or save the form, or show the first confirmation that is missing or outdated."""
        settled = request.META.setdefault(_SETTLED_KEY, set())
        while True:
            try:
                response: HttpResponse = super().changeform_view(request, *args, **options)
                return response
            except UnconfirmedError as error:
                if (needed := error.describe()) is not None and not _is_confirmed(request, error.subject, needed):
                    fields = [(name, value) for name, values in request.POST.lists() for value in values]
                    sent = [(name, needed.pinned.get(name, value)) for name, value in fields]
                    return _ask(self, request, error.subject, needed, sent)
                settled.add(error.subject)

    def delete_view(self, request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
        """Confirm or perform a deletion."""
        return _asking_again(super().delete_view, request, *args, **options)

    def changelist_view(self, request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
        """Show the list, or perform an action on the selected rows."""
        return _asking_again(super().changelist_view, request, *args, **options)

    def get_deleted_objects(self, objs: Any, request: HttpRequest) -> Any:
        """Return the objects to delete. Abort a confirmed deletion if its confirmation page listed other objects."""
        found = super().get_deleted_objects(objs, request)
        rows = sorted(objs, key=lambda row: row.pk)
        versions = [
            versions_of(self.get_form(request, row, change=True)(instance=row), self._inline_rows(request, row))
            for row in rows
        ]
        subject = _digest((self.opts.label, [row.pk for row in rows]))
        facts = _digest((versions, self.deletion_facts(rows)))
        shown = dict(request.session.get(_SHOWN_DELETIONS_KEY, ()))
        if not request.POST.get("post"):
            shown.pop(subject, None)
            request.session[_SHOWN_DELETIONS_KEY] = [*shown.items(), (subject, facts)][-_MAX_SHOWN_DELETIONS:]
        elif shown.get(subject, facts) != facts:
            raise _StaleDeletionError
        return found

    def deletion_facts(self, rows: Sequence[Any]) -> object:
        """Return the consequences of deleting ``rows`` that do not follow from their fields."""
        return None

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


def require_confirmation(request: HttpRequest, subject: str, describe: Callable[[], Confirmation | None]) -> None:
    """Abort saving a form, unless its user has confirmed what ``describe`` returns now, or that is None."""
    if subject not in request.META.get(_SETTLED_KEY, ()):
        raise UnconfirmedError(subject, describe)


def question_for(
    model_admin: ModelAdmin, request: HttpRequest, action: str, rows: Sequence[Model], needed: Confirmation
) -> TemplateResponse | None:
    """Return the confirmation page of a bulk action, or None if the user has confirmed it with its present facts."""
    if _is_confirmed(request, action, needed):
        return None
    sent = [("action", action), *((ACTION_CHECKBOX_NAME, str(row.pk)) for row in rows)]
    return _ask(model_admin, request, action, needed, sent)


def _asking_again(view: Callable[..., HttpResponse], request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
    try:
        return view(request, *args, **options)
    except _StaleDeletionError:
        messages.warning(request, _FACTS_CHANGED)
        return redirect(request.get_full_path())


def _digest(facts: object) -> str:
    return str(salted_hmac(__name__, repr(facts), algorithm="sha256").hexdigest()[:16])


def _is_confirmed(request: HttpRequest, subject: str, needed: Confirmation) -> bool:
    """A request without any facts is not from a page, and confirms whatever they are."""
    confirmed = request.POST.getlist(_FACTS_FIELD)
    return request.POST.get("confirmed") == "yes" and (not confirmed or f"{subject}:{needed.digest}" in confirmed)


def _ask(
    model_admin: ModelAdmin, request: HttpRequest, subject: str, needed: Confirmation, sent: Sequence[tuple[str, str]]
) -> TemplateResponse:
    """Return a confirmation page. Confirming resubmits the fields in ``sent``."""
    if any(facts.startswith(f"{subject}:") for facts in request.POST.getlist(_FACTS_FIELD)):
        messages.warning(request, _FACTS_CHANGED)
    question, consequence, about = needed.question, needed.consequence, needed.about
    sent = [*sent, (_FACTS_FIELD, f"{subject}:{needed.digest}")]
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
