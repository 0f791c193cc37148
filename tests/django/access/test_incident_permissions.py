"""An incident quotes code and statements, so only those who may query its tenant can read it."""

from tests.support.findings.stored_incidents import store_cascade
from tests.support.site.access_site import Site
from tests.support.site.routes import Persona


def test_only_the_readers_of_its_tenant_see_an_incident(site: Site) -> None:
    incident_id = store_cascade("ours")
    for path in ("/?", "/incidents?", f"/incidents?id={incident_id}&", "/api/v1/incidents?", "/api/v1/attention?"):
        readers = {
            (persona, tenant)
            for persona in Persona
            for tenant in ("ours", "theirs")
            if b"inventory" in site.call(persona, "GET", f"{path}tenant={tenant}", tenant=tenant).content
        }
        assert readers == {(persona, "ours") for persona in (Persona.MEMBER, Persona.ADMIN, Persona.QUERY_TOKEN)}, path
