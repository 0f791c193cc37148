"""Asks for confirmation before an admin form creates a tenant, since an unknown tenant id may be a typo."""

from collections.abc import Iterable

from django.conf import settings
from django.http import HttpRequest

from ingest.application.tenants import all_tenants
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.ui.admin.base import Confirmation, require_confirmation
from phlareweb.common.new_tenants import find_new


def check_tenants(request: HttpRequest, names: Iterable[str]) -> None:
    """Abort the save if any of these tenants is new and the user has not confirmed creating it."""
    known = all_tenants()
    found = [new for name in sorted(set(names)) if (new := find_new(name, known)) is not None]
    if not found:
        return
    consequence = "Check the spelling first."
    if not settings.INGEST.multitenancy_enabled:
        consequence += f" Multi-tenancy is off, so all data belongs to {DEFAULT_TENANT}, and this has no effect on it."
    question = f"Create tenant {', '.join(new.name for new in found)}?"
    require_confirmation(request, "tenant", lambda: Confirmation(question, consequence, [new.notice for new in found]))
