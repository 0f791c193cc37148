"""Every route of the site, requested by each kind of caller for the data of the tenant ``ours``."""

import pytest
from django.http import HttpResponse

from tests.support.site.access_site import Site
from tests.support.site.routes import FORBIDDEN, IN, ROWS, SIGN_IN, UNKNOWN, Kind, Persona, admin_paths, expected


def verdict(response: HttpResponse) -> str:
    """Classify a response as an access outcome."""
    if response.status_code == 302 and "/login/?next=" in response["Location"]:
        return SIGN_IN
    return {401: UNKNOWN, 403: FORBIDDEN}.get(response.status_code, IN)


@pytest.mark.parametrize("kind", Kind)
@pytest.mark.slow
def test_each_caller_gets_the_outcome_in_the_table(site: Site, kind: Kind) -> None:
    """One site serves all routes of a kind, because they have the same audience."""
    wanted = expected(kind)
    for row in (row for row in ROWS if row.kind is kind):
        where = f"{row.method} {row.path}"
        met = {persona: site.call(persona, row.method, row.path, row.body, row.content_type) for persona in Persona}
        assert {persona: verdict(response) for persona, response in met.items()} == wanted, where
        for persona, response in met.items():
            assert response.status_code < 500 or response.status_code == 501, (where, persona)
            if verdict(response) in (UNKNOWN, FORBIDDEN) and response["Content-Type"].startswith("application/json"):
                assert response.json()["code"] in ("unauthenticated", "permission_denied"), where
        if IN not in wanted.values():
            assert not site.office.ring.changes, where
            assert not site.office.ingesters.commands, where
            assert not site.distributor.pushes, where


#: Administration routes, and routes that could create credentials, authenticate even while access control is off.
ALWAYS_AUTHENTICATED = ("accounts/logout/", "api/v1/tokens", "api/v1/deletions")
AUTHENTICATED_ONLY_WHILE_ON = [
    row for row in ROWS if not row.kind.is_administration and not row.route.startswith(ALWAYS_AUTHENTICATED)
]


def test_no_authentication_is_required_while_access_control_is_off(site: Site, settings) -> None:  # type: ignore[no-untyped-def]
    settings.ACCESS_ENABLED = False
    for row in AUTHENTICATED_ONLY_WHILE_ON:
        response = site.call(Persona.ANONYMOUS, row.method, row.path, row.body, row.content_type)
        assert verdict(response) == IN, row


def test_the_admin_redirects_all_but_staff_to_sign_in(site: Site) -> None:
    paths = admin_paths()
    assert "/admin/ingest/apitoken/1/change/" in paths
    for path in paths:
        for persona in (Persona.ANONYMOUS, Persona.QUERY_TOKEN, Persona.ADMIN):
            response = site.call(persona, "GET", path)
            is_way_out = path in ("/admin/login/", "/admin/logout/", "/admin/jsi18n/")
            assert verdict(response) == SIGN_IN or (is_way_out and persona is not Persona.ANONYMOUS), (persona, path)


def test_an_unknown_page_is_not_found_for_any_caller(site: Site) -> None:
    assert site.call(Persona.ANONYMOUS, "GET", "/none").status_code == 404
