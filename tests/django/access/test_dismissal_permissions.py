"""Members dismiss findings for themselves, and tenant administrators dismiss them for all members."""

from ingest.insights.findings.findings import Finding
from ingest.insights.findings.kinds import FindingKind
from tests.support.findings.stored_incidents import store_findings
from tests.support.site.access_site import Site
from tests.support.site.page_text import html_of
from tests.support.site.routes import Persona

FORM = "application/x-www-form-urlencoded"
ONE = Finding(kind=FindingKind.MEMORY, subject="shop", text="shop only grows", path="/explore", since_ms=1)


def sees(site: Site, persona: Persona) -> bool:
    found = site.call(persona, "GET", "/api/v1/attention").json()["findings"]
    return not found[0]["is_aside"]


def test_a_member_dismisses_for_themselves_and_an_administrator_for_all(site: Site) -> None:
    store_findings("ours", 1, (ONE,))
    seen = f"finding={ONE.id}"
    assert site.call(Persona.MEMBER, "POST", "/aside?tenant=ours", seen, FORM).status_code == 302
    assert (sees(site, Persona.MEMBER), sees(site, Persona.ADMIN)) == (False, True)
    assert site.call(Persona.MEMBER, "POST", "/aside?tenant=ours", f"{seen}&whom=all", FORM).status_code == 403
    assert sees(site, Persona.QUERY_TOKEN)
    assert site.call(Persona.ADMIN, "POST", "/aside?tenant=ours", f"{seen}&whom=all", FORM).status_code == 302
    assert not sees(site, Persona.QUERY_TOKEN)


def test_the_page_of_another_tenant_reveals_nothing_of_this_tenant(site: Site) -> None:
    store_findings("ours", 1, (ONE,))
    response = site.call(Persona.STRANGER, "GET", "/?tenant=ours")
    assert "may not query tenant ours" in html_of(response.content)
    assert ONE.text not in html_of(response.content)
