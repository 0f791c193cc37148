"""No route lets a page that was opened earlier undo a change that its user has not seen.

The admin's forms and confirmations are listed in ``tests/django/admin/test_safe_actions.py``.
"""

from uuid import UUID

import pytest

from ingest.models import AuditEntry
from tests.support.site.access_site import ADMIN_TOKEN, Site
from tests.support.site.routes import ROWS, RULES, Kind, Persona

_INSTANCE = "api/v1/ring/instances/<str:instance>"
#: Each route that changes shared state, by what protects it.
PROTECTIONS = {
    "rejects an outdated version": {
        f"{RULES}/<str:namespace>",
        f"{RULES}/<str:namespace>/<path:name>",
        "settings.v1.SettingsService/Set",
    },
    "checks its facts when it acts": {f"{_INSTANCE}/forget", "ring"},
    "only adds": {
        "api/v1/tokens",
        "api/v1/receivers",
        "api/v1/silences",
        "api/v1/deletions",
        "api/v1/receivers/<str:name>/test",
        "alertmanager/api/v2/alerts",
    },
    "sets or removes one value that its user has chosen, and sends none that was only shown": {
        "destinations",
        "api/v1/receivers/<str:name>",
        "api/v1/silences/<uuid:silence>",
        "api/v1/tokens/<str:prefix>",
        "api/v1/tokens/<str:prefix>/take-over",
        "api/v1/status/queries/<uuid:query>",
        *(
            f"{_INSTANCE}/{action}"
            for action in ("read-only", "flush", "prepare-shutdown", "unregister-on-shutdown", "shutdown", "restart")
        ),
    },
    "is another product's protocol, for which we have no form": {
        "api/v1/alerts",
        "alertmanager/api/v2/silences",
        "alertmanager/api/v2/silence/<uuid:silence>",
        "settings.v1.SettingsService/Delete",
        "debuginfo.v1alpha1.DebuginfoService/DeleteDebuginfo",
    },
}
GROUP = "{name: %s, rules: [{record: x, expr: vector(%d)}]}"


def test_every_route_that_changes_shared_state_is_listed() -> None:
    changing = {row.route for row in ROWS if row.method != "GET" and row.kind in (Kind.ADMIN, Kind.STAFF)}

    assert changing == set().union(*PROTECTIONS.values())


def send(site: Site, method: str, path: str, body: str = "", **conditions: str):
    client, headers = site.as_(Persona.ADMIN)
    return client.generic(method, f"/{RULES}/{path}", body, headers=headers, HTTP_X_SCOPE_ORGID="ours", **conditions)


@pytest.mark.parametrize("meanwhile", [("POST", "shop", GROUP % ("a", 2)), ("DELETE", "shop/a")])
@pytest.mark.parametrize("change", [("POST", "shop", GROUP % ("a", 3)), ("DELETE", "shop/a"), ("DELETE", "shop")])
def test_a_rule_group_is_changed_only_in_the_version_that_was_seen(site: Site, meanwhile: tuple, change: tuple) -> None:
    send(site, "POST", "shop", GROUP % ("a", 1))
    seen = send(site, "GET", "shop/a")["ETag"]
    [listed] = site.call(Persona.ADMIN, "GET", "/prometheus/api/v1/rules").json()["data"]["groups"]
    assert listed["etag"] == seen
    send(site, *meanwhile)
    stored = send(site, "GET", "shop").content

    assert send(site, *change, HTTP_IF_MATCH=seen).status_code == 412
    assert send(site, "GET", "shop").content == stored

    send(site, "POST", "shop", GROUP % ("a", 1))
    assert send(site, *change, HTTP_IF_MATCH=f"W/{seen}").status_code == 202


def test_an_edit_replaces_no_other_group_unless_the_user_accepts_that_version(site: Site) -> None:
    for name in "ab":
        send(site, "POST", "shop", GROUP % (name, 1))
    renamed = GROUP % ("b", 2)

    assert send(site, "POST", "shop", renamed, HTTP_IF_MATCH=send(site, "GET", "shop/a")["ETag"]).status_code == 412
    offered = send(site, "POST", "shop", renamed, HTTP_IF_NONE_MATCH="*").json()["etag"]
    assert send(site, "POST", "shop", renamed, HTTP_IF_MATCH=offered).status_code == 202


@pytest.mark.parametrize(
    ("instance", "accepted", "status"), [("silent", "a loss", 200), ("silent", "less", 409), ("a", "a loss", 409)]
)
def test_forgetting_accepts_only_the_loss_that_was_shown(site: Site, instance: str, accepted: str, status: int) -> None:
    site.office.ring.losses[instance] = "a loss"
    client, _ = site.as_(Persona.ANONYMOUS)

    response = client.post(
        f"/api/v1/ring/instances/{instance}/forget",
        query_params={"accepted_loss": accepted},
        headers={"Authorization": f"Bearer {ADMIN_TOKEN}"},
    )

    assert (response.status_code, instance in site.office.ring.entries) == (status, status != 200)


def test_a_cancelled_query_is_in_the_audit_log(site: Site) -> None:
    client, _ = site.as_(Persona.ANONYMOUS)

    client.delete(f"/api/v1/status/queries/{UUID(int=7)}", headers={"Authorization": f"Bearer {ADMIN_TOKEN}"})

    assert AuditEntry.objects.values_list("actor", "detail").get(action="cancel-query") == (
        "admin token",
        f"query {UUID(int=7)}",
    )
