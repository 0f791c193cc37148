"""A token selects its tenant on every route, also on a server that would serve the request without it."""

import pytest
from django.test import RequestFactory

from ingest.access.types import Scope
from ingest.api.access.tenancy import tenants_of
from ingest.profiles.reasons import Reason
from tests.support.site.access_site import Site
from tests.support.site.routes import Persona


@pytest.mark.parametrize("is_enabled", [None, False, True])
@pytest.mark.parametrize("scope", Scope)
def test_a_token_needs_no_header(site: Site, settings, is_enabled: bool | None, scope: Scope) -> None:
    settings.ACCESS_ENABLED = is_enabled

    def tenants_for(token: str):
        return tenants_of(
            RequestFactory().post("/", HTTP_HOST="localhost", HTTP_AUTHORIZATION=f"Bearer {token}"), scope
        )

    assert tenants_for(site.tokens[Persona.STRANGER]) == ("theirs",)
    assert tenants_for(site.tokens[Persona.EXPIRED_TOKEN]).reason is Reason.UNAUTHENTICATED
