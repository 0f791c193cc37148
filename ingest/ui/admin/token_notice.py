"""Lists the tokens whose owner loses a right through a change in the admin."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.urls import reverse
from django.utils.html import format_html
from unfold.admin import ModelAdmin

from ingest.adapters.tenants.token_owners import lost_scopes
from ingest.adapters.tenants.token_records import working_tokens
from ingest.application.access import publish_revocations
from ingest.models import ApiToken
from ingest.ui.admin.base import MAX_NAMED
from phlareweb.common.text.units import counted


class RightsAdmin(ModelAdmin):
    """A model admin for rows that give users rights. It publishes each change, and lists the affected tokens."""

    def changeform_view(self, request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
        """Show or save the form."""
        with _reporting_tokens(request):
            response: HttpResponse = super().changeform_view(request, *args, **options)
        return response

    def delete_view(self, request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
        """Confirm or perform a deletion."""
        with _reporting_tokens(request):
            response: HttpResponse = super().delete_view(request, *args, **options)
        return response

    def changelist_view(self, request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
        """Show the list, or perform an action on the selected rows."""
        with _reporting_tokens(request):
            response: HttpResponse = super().changelist_view(request, *args, **options)
        return response


@contextmanager
def _reporting_tokens(request: HttpRequest) -> Iterator[None]:
    if request.method != "POST":
        yield
        return
    before = lost_scopes()
    yield
    publish_revocations()
    affected = [token_id for token_id, lost in lost_scopes().items() if lost.difference(before.get(token_id, ()))]
    if tokens := working_tokens(affected):
        messages.warning(request, _notice(request, tokens))


def _notice(request: HttpRequest, tokens: Sequence[ApiToken]) -> str:
    notice = (
        f"This change affects {counted(len(tokens), 'API token')}. A token goes on pushing, but reads and administers "
        "only if its owner may."
    )
    operator: Any = request.user
    if not operator.has_perm("ingest.change_apitoken"):
        return f"{notice} Ask a superuser to take them over or revoke them."
    names = ", ".join(f"{token.name} ({token})" for token in tokens[:MAX_NAMED])
    url = f"{reverse('admin:ingest_apitoken_changelist')}?id__in={','.join(str(token.id) for token in tokens)}"
    return format_html('{} <a class="underline" href="{}">Take over or revoke</a>: {}.', notice, url, names)
