"""Every denied request is counted, but auditing is throttled so that a client cannot flood or flush the audit log."""

import base64
import io
import logging
from collections.abc import Iterator
from importlib import import_module
from urllib.parse import urlencode

import pytest
from django.apps import apps
from django.contrib.auth.models import User
from django.db import DatabaseError
from django.http import HttpResponse
from django.test import Client
from structlog.testing import capture_logs

from ingest.access.tokens import RANDOM_BYTES, new_token
from ingest.access.types import AccessAction, Scope
from ingest.adapters import login_backend
from ingest.adapters.db import orm_audit
from ingest.adapters.db.orm_audit import MAX_UNAUTHENTICATED_ENTRIES, OrmAuditLog, record_access
from ingest.adapters.login_backend import AUDIT_LINES, LoginLimiter
from ingest.adapters.tenants.tenant_records import delete_tenant, save_tenant
from ingest.models import AuditEntry, Tenant
from ingest.operations.types import Actor, RingAction
from phlareweb.server.config.logs import formatter
from tests.support.site.access_site import ADMIN_TOKEN, BY, Site, make_token
from tests.support.site.counters import counted
from tests.support.site.routes import Persona

LABELS = "/api/v1/labels"
STRANGER = Actor("stranger", "192.0.2.7")


def denied(reason: str) -> float:
    return counted("phlare_denied_requests_total", reason=reason)


def lines() -> list[AuditEntry]:
    return list(AuditEntry.objects.filter(action="denied").order_by("id"))


def test_a_denial_is_counted_each_time_and_audited_once(site: Site) -> None:
    before = denied("forbidden")
    for _ in range(5):
        assert site.call(Persona.STRANGER, "GET", LABELS).status_code == 403
    assert denied("forbidden") == before + 5
    [line] = lines()
    assert (line.tenant, line.source, line.outcome) == ("ours", "127.0.0.1", "refused")
    assert line.actor == f"token {site.tokens[Persona.STRANGER][:12]}"
    assert line.detail.endswith("may not query tenant ours.")


def basic(name: str, password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


Sent = tuple[str, str, dict[str, str], str]  #: method, path, headers, body


def sign_in(name: str, password: str, path: str = "/accounts/login/") -> Sent:
    return "POST", path, {}, urlencode({"username": name, "password": password, "next": "/"})


def send(sent: Sent, address: str) -> HttpResponse:
    method, path, headers, body = sent
    kind = "application/x-www-form-urlencoded"
    return Client(REMOTE_ADDR=address).generic(method, path, body, kind, headers=headers)


def ways_to_send(secret: str) -> Iterator[Sent]:
    """Yield requests with a credential in each place where clients send one, correctly or not."""
    for headers in (
        {"Authorization": f"Bearer {secret}"},
        {"Authorization": secret},
        basic(secret, ""),
        basic(secret, "x"),
        basic("member", secret),
        {"DD-API-KEY": secret, "X-API-Key": secret},
        {"Cookie": f"sessionid={secret}; csrftoken={secret}"},
    ):
        yield "GET", LABELS, headers, ""
    yield sign_in(secret, "x")
    yield sign_in("member", secret)
    yield sign_in(secret, "x", "/admin/login/")
    for name in ("token", "api_key"):
        yield "POST", f"/api/v1/upload?service_name=web&{name}={secret}", bearer(Scope.PUSH), "main;total 1"


def bearer(scope: Scope) -> dict[str, str]:
    return {"Authorization": f"Bearer {make_token('ours', scope)}"}


def everything_stored() -> str:
    """Return all rows of all tables, and the admin pages and API responses that show them."""
    rows = [list(model.objects.values()) for model in apps.get_models()]
    client = Client()
    client.force_login(User.objects.create_superuser("root", password="right"))
    pages = ("/admin/ingest/auditentry/", "/admin/", "/api/v1/audit", "/api/v1/ring/audit", "/status")
    return repr(rows) + "".join(client.get(page).content.decode() for page in pages)


@pytest.fixture
def log() -> Iterator[io.StringIO]:
    """Return what a process would write to its log."""
    written = io.StringIO()
    handler = logging.StreamHandler(written)
    handler.setFormatter(formatter("console"))
    logging.getLogger().addHandler(handler)
    yield written
    logging.getLogger().removeHandler(handler)


@pytest.mark.parametrize("is_on", [True, False], ids=["access control on", "off"])
def test_no_submitted_credential_is_stored_or_logged(site: Site, log: io.StringIO, settings, is_on: bool) -> None:  # type: ignore[no-untyped-def]
    settings.ACCESS_ENABLED = is_on
    token, password = new_token(bytes(range(RANDOM_BYTES))).text, "hunter-2-and-3"
    sent = [*ways_to_send(token), *ways_to_send(password)]
    sent.append(("GET", LABELS, {**bearer(Scope.QUERY), "X-Scope-OrgID": token}, ""))
    sent.append(("DELETE", f"/api/v1/tokens/{token}", bearer(Scope.ADMIN), ""))
    site.table.refresh()
    responses = [send(one, f"192.0.2.{number}").content.decode() for number, one in enumerate(sent)]
    stored = everything_stored() + repr((site.inbox_buffer.drain(), site.distributor.pushes))
    assert "login-failed" in stored
    assert "login-failed" in log.getvalue()
    for place in (*responses, stored, log.getvalue()):
        assert token not in place
        assert password not in place


def test_a_failed_sign_in_records_the_name_only_of_an_existing_user(site: Site) -> None:
    for number, name in enumerate(("member", "nobody")):
        send(sign_in(name, "x"), f"192.0.2.{number}")
    entries = AuditEntry.objects.filter(action="login-failed").order_by("id").values_list("actor", flat=True)
    assert list(entries) == ["member", "unknown"]


def test_an_upgrade_removes_credentials_from_older_audit_entries(site: Site) -> None:
    token = new_token(bytes(range(RANDOM_BYTES)))
    for name in (token.text, "hunter-2", "member"):
        AuditEntry.objects.create(actor=name, action="login-failed", detail="Wrong user name or password.")
    AuditEntry.objects.create(actor="member", action="denied", tenant=token.text, detail=f"not tenant {token.text}.")
    import_module("ingest.migrations.0024_no_credentials_in_the_audit_log").forget_credentials(apps, None)
    entries = AuditEntry.objects.filter(action__in=["login-failed", "denied"]).order_by("id")
    assert list(entries.values_list("actor", "tenant")) == [
        ("unknown", ""),
        ("unknown", ""),
        ("member", ""),
        ("member", f"{token.prefix}_(hidden)"),
    ]
    assert token.text not in repr(entries.values())


def test_requests_without_credentials_are_counted_but_not_audited(site: Site) -> None:
    before = denied("unauthenticated")
    Client().get("/")
    Client().get(LABELS)
    assert denied("unauthenticated") == before + 2
    assert lines() == []


def test_a_flood_from_many_addresses_creates_few_audit_entries(site: Site) -> None:
    for number in range(100):
        Client(REMOTE_ADDR=f"192.0.2.{number}").get(LABELS, headers={"Authorization": "Bearer wrong"})
    assert len(lines()) == AUDIT_LINES


def test_anonymous_entries_evict_only_anonymous_entries(db: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(orm_audit, "MAX_UNAUTHENTICATED_ENTRIES", 5)
    number = OrmAuditLog().begin(BY, RingAction.FLUSH, "ingester-0")
    record_access(BY, AccessAction.CREATE_TOKEN, "ours", "x")
    for count in range(20):
        record_access(STRANGER, AccessAction.DENIED if count % 2 else AccessAction.LOGIN_FAILED, "", str(count))
    stored = AuditEntry.objects.order_by("id").values_list("action", "detail")
    assert list(stored[:2]) == [("flush", ""), ("create-token", "x")]
    assert [detail for _, detail in stored[2:]] == ["15", "16", "17", "18", "19"]
    assert AuditEntry.objects.get(id=number).instance == "ingester-0"
    assert MAX_UNAUTHENTICATED_ENTRIES == 1000


def test_system_entries_evict_only_system_entries(db: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(orm_audit, "MAX_AUTOMATIC_ENTRIES", 3)
    record_access(BY, AccessAction.CREATE_TOKEN, "ours", "by hand")
    record_access(STRANGER, AccessAction.DENIED, "ours", "no role")
    for number in range(10):
        record_access(Actor("retention", "worker"), AccessAction.DELETE_BLOCKS, "ours", f"round {number}")
    stored = list(AuditEntry.objects.order_by("id").values_list("detail", flat=True))
    assert stored == ["by hand", "no role", "round 7", "round 8", "round 9"]


def test_operator_entries_are_bounded_too(db: None) -> None:
    record_access(STRANGER, AccessAction.DENIED, "", "first")
    log = OrmAuditLog(max_entries=3)
    for number in range(6):
        log.begin(BY, RingAction.FLUSH, f"ingester-{number}")
    stored = AuditEntry.objects.order_by("id").values_list("action", "instance")
    assert list(stored) == [("denied", ""), *(("flush", f"ingester-{number}") for number in (3, 4, 5))]


def test_an_unavailable_database_changes_no_response(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_args: object) -> None:
        raise DatabaseError("away")

    monkeypatch.setattr(login_backend, "record_access", fail)
    monkeypatch.setattr(login_backend, "login_limiter", LoginLimiter())
    with capture_logs() as said:
        assert site.call(Persona.STRANGER, "GET", LABELS).status_code == 403
    assert "refusal_not_written" in [line["event"] for line in said]


def test_changes_to_tenant_settings_are_audited(db: None) -> None:
    tenant = Tenant(name="ours", ingestion_tenant_shard_size=6)
    save_tenant(tenant, "ada in the admin")
    tenant.ingestion_tenant_shard_size = 3
    save_tenant(tenant, "ada in the admin")
    delete_tenant(tenant, "joe in the admin")
    found = AuditEntry.objects.order_by("id").values_list("actor", "action", "tenant", "detail")
    assert list(found) == [
        ("ada in the admin", "change-setting", "ours", "ingestion_tenant_shard_size: default -> 6"),
        ("ada in the admin", "change-setting", "ours", "ingestion_tenant_shard_size: 6 -> 3"),
        ("joe in the admin", "change-setting", "ours", "ingestion_tenant_shard_size: 3 -> default"),
    ]


def test_the_audit_log_is_served_over_rest_and_includes_the_ring_entries(site: Site) -> None:
    OrmAuditLog().begin(BY, RingAction.FLUSH, "ingester-0")
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}"}
    whole = Client().get("/api/v1/audit", headers=headers).json()["entries"]
    assert {"create-token", "flush"} == {line["action"] for line in whole}
    assert {line["tenant"] for line in whole} == {"ours", "theirs", ""}
    ring = Client().get("/api/v1/ring/audit", headers=headers).json()["entries"]
    assert [line["action"] for line in ring] == ["flush"]
    assert len(Client().get("/api/v1/audit?limit=1", headers=headers).json()["entries"]) == 1
