"""A user reads one tenant and administers another, and calls every route for the first tenant, naming it in every
possible way. The second tenant is neither changed nor queried. New routes are covered automatically.
"""

import base64
import json
import re
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlencode

import pytest
from django.apps import apps
from django.contrib.auth.models import User
from django.core.handlers.wsgi import WSGIHandler
from django.test import Client

from ingest.access.types import Role
from ingest.adapters.alerting.rule_records import save_groups
from ingest.adapters.tenants.orm_page_settings import OrmPageSettings
from ingest.alerting.alertmanager.config import parse_config
from ingest.alerting.rules.groups import parse_group
from ingest.api.documentation import document
from ingest.api.push_application import PushApplication
from ingest.api.rpc.codec import Codec
from ingest.api.rpc.errors import ConnectError
from ingest.api.rpc.method import IncomingCall, perform
from ingest.api.services import RPCS
from ingest.debuginfo.uploads import Offer
from ingest.inbox.types import Cause
from ingest.models import AlertmanagerRecord, Membership, TenantReceiver
from ingest.saved_items import Setting
from phlareweb.common.profiles.elf import MAGIC
from tests.support.clients.scripted_server import Script, ScriptedResponse, serving
from tests.support.profiles.pprof import pprof
from tests.support.singletons import override
from tests.support.site.access_site import BY, Site
from tests.support.site.routes import ROWS, RULES, Kind, Persona, Row

JSON = "application/json"
DEBUGINFO = "debuginfo.v1alpha1.DebuginfoService"
RULE = "{name: y, rules: [{record: x, expr: up}]}"
PROFILE = base64.b64encode(pprof()).decode()
ALERTMANAGER_CONFIG = "alertmanager_config: 'route: {}'"
#: The request that a route needs to change something, for routes that reject a lesser request before resolving the
#: tenant.
CHANGES: dict[tuple[str, str], dict[str, Any]] = {
    ("POST", "settings.v1.SettingsService/Set"): {"body": json.dumps({"setting": {"name": "new", "value": "1"}})},
    ("POST", "settings.v1.SettingsService/Delete"): {"body": json.dumps({"name": "x"})},
    ("POST", "adhocprofiles.v1.AdHocProfileService/Upload"): {"body": json.dumps({"name": "x", "profile": PROFILE})},
    ("POST", f"{DEBUGINFO}/Upload/<str:build_id>"): {"body": MAGIC},
    ("POST", f"{RULES}/<str:namespace>"): {"body": RULE.replace("up", "down")},
    ("POST", "api/v1/alerts"): {"body": ALERTMANAGER_CONFIG},
    ("POST", "api/v1/tokens"): {"query": {"name": "x", "scopes": "push"}},
    ("POST", "api/v1/deletions"): {"query": {"query": "{}", "from": "now-1h"}},
}


@dataclass
class NotedUploads:
    """Records only the tenant of each debug information upload."""

    tenants: list[str] = field(default_factory=list)

    def offer(self, tenant: str, build_id: str, name: str) -> Offer:
        self.tenants.append(tenant)
        return Offer(False, "")

    def receive(self, tenant: str, *_file: object) -> None:
        self.tenants.append(tenant)

    finish = delete = receive

    def all(self, tenant: str) -> tuple[()]:
        return ()


@dataclass
class World:
    """The site, with a user who reads ``ours`` and administers ``theirs``, which has one of everything."""

    site: Site
    ada: User
    alertmanager: Script
    uploads: NotedUploads = field(default_factory=NotedUploads)
    noted: list[Cause] = field(default_factory=list)

    def of_theirs(self) -> dict[str, object]:
        """Return all state of ``theirs``: its rows in every table, and its calls to the ports."""
        found: dict[str, object] = {
            model.__name__: list(model.objects.filter(tenant="theirs").order_by("pk").values())
            for model in apps.get_app_config("ingest").get_models()
            if any(column.name == "tenant" for column in model._meta.get_fields())
        }
        found["limits"] = list(apps.get_model("ingest", "Tenant").objects.filter(name="theirs").values())
        self.noted += self.site.inbox_buffer.drain()[0]
        pushes = [tenant for tenant, _ in self.site.distributor.pushes]
        tenants = [*pushes, *self.site.distributor.samples.tenants, *self.uploads.tenants]
        found["pushes"] = tenants.count("theirs") + [cause.tenant for cause in self.noted].count("theirs")
        found["tests of receivers"] = [tenant for tenant, _ in self.site.receivers.tests].count("theirs")
        found["calls of its Alertmanager"] = len(self.alertmanager.requests)
        found["questions"] = [call for call in self.site.querier.queries if "theirs" in repr(call)]
        return found


@pytest.fixture
def world(site: Site, settings, tmp_path: Path) -> Iterator[World]:
    ada = User.objects.create_user("ada", password="right")
    for tenant, role in (("ours", Role.MEMBER), ("theirs", Role.ADMIN)):
        Membership.objects.create(user=ada, tenant=tenant, role=role.value)
    OrmPageSettings().put("theirs", Setting("x", "1", 1))
    save_groups("theirs", "x", [parse_group(RULE)], BY)
    TenantReceiver.objects.create(tenant="theirs", name="x", url="http://chat.example")
    (tmp_path / "amtool").symlink_to(str(shutil.which("true")))  # accepts every configuration
    settings.INGEST = replace(settings.INGEST, alertmanager_program=str(tmp_path / "alertmanager"))
    with serving(ScriptedResponse(200)) as alertmanager:
        running = parse_config(ALERTMANAGER_CONFIG).digest  # so that no request waits for the configuration to apply
        AlertmanagerRecord.objects.create(tenant="theirs", running=running, address=alertmanager.url)
        made = World(site, ada, alertmanager)
        with override(debug_uploads=made.uploads):
            yield made


@dataclass(frozen=True)
class Call:
    """A request that would change ``theirs`` if it named that tenant."""

    method: str
    path: str
    body: bytes
    content_type: str
    rpc: Any = None  #: set if the route is also served over gRPC


def call_of(row: Row, world: World) -> Call:
    real = CHANGES.get((row.method, row.route), {})
    path = row.path.replace("phl_x", world.site.tokens[Persona.STRANGER][:12])
    query = f"?{urlencode(real['query'])}" if "query" in real else ""
    rpc = next((rpc for rpc in RPCS if rpc.path == row.route), None)
    return Call(row.method, path + query, _bytes(real.get("body", row.body or "x")), row.content_type, rpc)


def _bytes(body: str | bytes) -> bytes:
    return body if isinstance(body, bytes) else body.encode()


def in_a_session(world: World, call: Call, chosen: str, headers: dict[str, str]) -> int:
    client = Client()
    client.force_login(world.ada)
    if chosen:
        assert client.post(f"/api/v1/whoami/tenant?tenant={chosen}").status_code == 200
    return client.generic(call.method, call.path, call.body, call.content_type, headers=headers).status_code


def with_credentials(call: Call, credentials: str, tenant: str) -> int:
    """Send a request as the web server delivers it, so that pushes bypass the site."""
    path, _, query = call.path.partition("?")
    environ = {
        "REQUEST_METHOD": call.method,
        "PATH_INFO": path,
        "QUERY_STRING": query,
        "SERVER_NAME": "testserver",
        "SERVER_PORT": "80",
        "REMOTE_ADDR": "192.0.2.7",
        "CONTENT_TYPE": call.content_type,
        "CONTENT_LENGTH": str(len(call.body)),
        "wsgi.input": BytesIO(call.body),
        "wsgi.url_scheme": "http",
        **meta(credentials, tenant),
    }
    statuses: list[str] = []
    b"".join(PushApplication(WSGIHandler())(environ, lambda status, *_: statuses.append(status)))
    return int(statuses[0].split()[0])


def by_grpc(call: Call, credentials: str, tenant: str) -> int:
    """Call a method as gRPC does; returns the equivalent HTTP status."""
    if call.rpc is None:
        return 404
    request: Any = SimpleNamespace(META=meta(credentials, tenant))
    try:
        perform(call.rpc, IncomingCall(request, 0, lambda _limits: call.body, Codec.JSON))
    except ConnectError as error:
        return 401 if error.code.value == "unauthenticated" else 403
    return 200


def meta(credentials: str, tenant: str) -> dict[str, str]:
    return {"HTTP_AUTHORIZATION": credentials, **({"HTTP_X_SCOPE_ORGID": tenant} if tenant else {})}


def basic(name: str, password: str) -> str:
    return "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()


def ways(world: World) -> Iterator[tuple[str, Callable[[Call], int]]]:
    """Yield each way to name the tenant ``ours``, or no tenant."""
    reading, stranger = (f"Bearer {world.site.tokens[who]}" for who in (Persona.QUERY_TOKEN, Persona.STRANGER))
    named = {"X-Scope-OrgID": "ours"}
    yield "the header", lambda call: in_a_session(world, call, "", named)
    yield "the choice of the session", lambda call: in_a_session(world, call, "ours", {})
    yield "the header before the choice", lambda call: in_a_session(world, call, "theirs", named)
    yield "nothing, in a session", lambda call: in_a_session(world, call, "", {})
    yield "the header beside a password", lambda call: with_credentials(call, basic("ada", "right"), "ours")
    yield "nothing beside a password", lambda call: with_credentials(call, basic("ada", "right"), "")
    yield "the token", lambda call: with_credentials(call, reading, "")
    yield "the header beside a token of another", lambda call: with_credentials(call, stranger, "ours")
    yield "the token, by gRPC", lambda call: by_grpc(call, reading, "")
    yield "the header beside a token of another, by gRPC", lambda call: by_grpc(call, stranger, "ours")


WRITING = [row for row in ROWS if row.kind in (Kind.PUSH, Kind.ADMIN) and row.method != "GET"]
OTHERS = [row for row in ROWS if row not in WRITING]


@pytest.mark.parametrize("row", WRITING, ids=lambda row: f"{row.method} {row.route}")
@pytest.mark.slow
def test_a_write_reaches_only_the_named_tenant(world: World, row: Row) -> None:
    call = call_of(row, world)
    before = world.of_theirs()
    for way, send in ways(world):
        assert 400 <= send(call) < 500, way
        assert world.of_theirs() == before, way
    in_a_session(world, call, "theirs", {})
    assert world.of_theirs() != before, "this request proves nothing: have CHANGES say what the route has to be sent"


@pytest.mark.slow
def test_no_other_route_changes_a_tenant_or_queries_another_tenant(world: World) -> None:
    before = world.of_theirs()
    for row in OTHERS:
        call = call_of(row, world)
        for chosen in ("ours", ""):
            in_a_session(world, call, chosen, {})
        assert world.of_theirs() == before, f"{row.method} {row.route}"


def test_all_routes_of_the_openapi_document_are_covered() -> None:
    call = {(row.method, "/" + re.sub(r"<(?:\w+:)?(\w+)>", r"{\1}", row.route)) for row in ROWS}
    documented = {(method.upper(), path) for path, methods in document()["paths"].items() for method in methods}
    assert documented
    assert documented <= call
