"""Asks for confirmation before an admin form creates a tenant, since an unknown tenant id may be a typo."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from django.http import HttpRequest, HttpResponse
from unfold.admin import ModelAdmin

from ingest.access.new_tenants import NewTenant, find_new
from ingest.adapters.tenants.tenant_names import known_tenants
from ingest.ui.admin.base import ask, is_confirmed


class _UnconfirmedTenantsError(Exception):
    """Aborts saving a form and rolls back its transaction."""

    def __init__(self, found: Sequence[NewTenant]) -> None:
        super().__init__()
        self.found = found


class NewTenantConfirmationAdmin(ModelAdmin):
    """A model admin that requires confirmation for the new tenants that :meth:`check_tenants` finds."""

    def changeform_view(self, request: HttpRequest, *args: Any, **options: Any) -> HttpResponse:
        """Show or save the form. If the form names an unconfirmed new tenant, show a confirmation page instead."""
        try:
            response: HttpResponse = super().changeform_view(request, *args, **options)
        except _UnconfirmedTenantsError as error:
            sent = [(name, value) for name, values in request.POST.lists() for value in values]
            names = ", ".join(new.name for new in error.found)
            notices = [new.notice for new in error.found]
            return ask(self, request, f"Create tenant {names}?", "Check the spelling first.", notices, sent)
        return response

    def check_tenants(self, request: HttpRequest, names: Iterable[str]) -> None:
        """Abort the save if any of these tenants is new and the user has not confirmed creating it."""
        if is_confirmed(request):
            return
        known = known_tenants()
        found = [new for name in sorted(set(names)) if (new := find_new(name, known)) is not None]
        if found:
            raise _UnconfirmedTenantsError(found)
