"""Forms that name a tenant ask before they make a new one, which a misspelt name does as well."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from django.http import HttpRequest, HttpResponse
from unfold.admin import ModelAdmin

from ingest.access.new_tenants import NewTenant, find_new
from ingest.adapters.tenants.tenant_names import known_tenants
from ingest.admin_pages.base import ask, is_confirmed


class _UnconfirmedTenantsError(Exception):
    """Ends the saving of a form, of which nothing stays in the database."""

    def __init__(self, found: Sequence[NewTenant]) -> None:
        super().__init__()
        self.found = found


class NewTenantConfirmationAdmin(ModelAdmin):
    """Saves forms that call :meth:`check_tenants` once their user has confirmed new tenants."""

    def changeform_view(self, request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
        """Show or save a form, or ask; confirming sends the same form again."""
        try:
            response: HttpResponse = super().changeform_view(request, *args, **options)
        except _UnconfirmedTenantsError as error:
            sent = [(name, value) for name, values in request.POST.lists() for value in values]
            names = ", ".join(new.name for new in error.found)
            notices = [new.notice for new in error.found]
            return ask(self, request, f"Create tenant {names}?", "Check the spelling first.", notices, sent)
        return response

    def check_tenants(self, request: HttpRequest, names: Iterable[str]) -> None:
        """Go on if these tenants exist, or if the user has confirmed that they are meant."""
        if is_confirmed(request):
            return
        known = known_tenants()
        found = [new for name in sorted(set(names)) if (new := find_new(name, known)) is not None]
        if found:
            raise _UnconfirmedTenantsError(found)
