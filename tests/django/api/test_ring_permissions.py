"""Three users at every administration endpoint: an administrator, an ordinary user and an anonymous caller."""

import base64
from collections.abc import Iterator
from types import SimpleNamespace

import pytest
from django.contrib.auth.models import User
from django.test import Client

from ingest.api.urls import urlpatterns
from ingest.operations.types import ActionOutcome, ActionResult
from tests.support.singletons import override
from tests.support.site.fakes import MemoryCancelledQueries
from tests.support.site.ring_admin import UNRESPONSIVE, RingAdminSetup, office

pytestmark = pytest.mark.django_db

TOKEN = "a token for tests"
ONE = "/api/v1/ring/instances/a"
QUERY = "00000000-0000-4000-8000-000000000000"
ROUTES = [
    ("GET", "/api/v1/ring/audit"),
    ("GET", "/api/v1/audit"),
    ("GET", "/api/v1/status/queries"),
    ("DELETE", f"/api/v1/status/queries/{QUERY}"),
    ("GET", f"{ONE}/read-only"),
    ("POST", f"{ONE}/read-only"),
    ("DELETE", f"{ONE}/read-only"),
    ("POST", f"{ONE}/flush"),
    ("GET", f"{ONE}/prepare-shutdown"),
    ("POST", f"{ONE}/prepare-shutdown"),
    ("DELETE", f"{ONE}/prepare-shutdown"),
    ("GET", f"{ONE}/unregister-on-shutdown"),
    ("PUT", f"{ONE}/unregister-on-shutdown?value=false"),
    ("DELETE", f"{ONE}/unregister-on-shutdown"),
    ("POST", f"{ONE}/shutdown"),
    ("POST", f"{ONE}/restart"),
    ("POST", f"{ONE}/forget?force=true"),
    ("POST", "/ring"),
]


@pytest.fixture
def scene(settings) -> Iterator[RingAdminSetup]:  # type: ignore[no-untyped-def]
    settings.ADMIN_TOKEN = TOKEN
    made = office(silent=UNRESPONSIVE)
    User.objects.create_user("ada", password="right", is_staff=True)
    User.objects.create_user("joe", password="right")
    empty_redis = SimpleNamespace(hgetall=lambda _key: {})
    with override(ring_actions=made.actions, redis=empty_redis, cancelled_queries=MemoryCancelledQueries()):
        yield made


def call(client: Client, method: str, path: str, **headers: str):  # type: ignore[no-untyped-def]
    data = "forget=silent" if path == "/ring" else ""
    return client.generic(method, path, data, content_type="application/x-www-form-urlencoded", headers=headers)


def basic(name: str, password: str) -> str:
    return "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()


def untouched(scene: RingAdminSetup) -> bool:
    return not (scene.ring.changes or scene.ingesters.commands or scene.audit.lines)


def test_every_administration_route_is_in_the_table() -> None:
    methods = {"get", "post", "put", "delete"}
    listed = {
        (method, path.partition("?")[0].replace("/a/", "/<str:instance>/").replace(QUERY, "<uuid:query>"))
        for method, path in ROUTES
    }
    for pattern in urlpatterns:
        view = getattr(pattern.callback, "cls", None)
        if view is not None and any(base.__name__ == "AdministrationView" for base in view.__mro__):
            for method in methods & set(vars(view)):
                assert (method.upper(), f"/{pattern.pattern}") in listed


@pytest.mark.parametrize(("method", "path"), ROUTES)
def test_an_anonymous_caller_must_sign_in(scene: RingAdminSetup, method: str, path: str) -> None:
    response = call(Client(), method, path)
    assert response.status_code == 401
    assert response.json()["reason"] == "unauthenticated"
    assert response["WWW-Authenticate"].startswith("Bearer")
    assert untouched(scene)


@pytest.mark.parametrize(("method", "path"), ROUTES)
@pytest.mark.parametrize("way", ["session", "basic"])
def test_an_ordinary_user_is_forbidden(scene: RingAdminSetup, method: str, path: str, way: str) -> None:
    client = Client()
    if way == "session":
        client.login(username="joe", password="right")
    response = call(client, method, path, **({"Authorization": basic("joe", "right")} if way == "basic" else {}))
    assert response.status_code == 403
    assert response.json()["reason"] == "forbidden"
    assert "joe is not a staff user" in response.json()["message"]
    assert untouched(scene)


@pytest.mark.parametrize(("method", "path"), ROUTES)
@pytest.mark.parametrize("way", ["session", "basic", "token"])
def test_an_administrator_is_allowed(scene: RingAdminSetup, method: str, path: str, way: str) -> None:
    client = Client()
    if way == "session":
        client.login(username="ada", password="right")
    headers = {"basic": {"Authorization": basic("ada", "right")}, "token": {"Authorization": f"Bearer {TOKEN}"}}
    response = call(client, method, path, **headers.get(way, {}))
    assert response.status_code in (200, 204, 302)
    assert {line[0] for line in scene.audit.lines} <= {"admin token" if way == "token" else "ada"}


@pytest.mark.parametrize(
    "header",
    [
        pytest.param("Bearer not the token", id="another token"),
        pytest.param("Bearer ", id="an empty token"),
        pytest.param("Bearer", id="no token"),
        pytest.param(basic("ada", "wrong"), id="a wrong password"),
        pytest.param(basic("nobody", "right"), id="a name nobody has"),
        pytest.param("Basic !!!", id="no base64"),
        pytest.param("Basic " + base64.b64encode(b"ada").decode(), id="no colon"),
        pytest.param("Basic " + base64.b64encode(b"\xff:\xff").decode(), id="no text"),
        pytest.param("Digest x", id="another scheme"),
        pytest.param("Bearer " + "x" * 2000, id="too long"),
    ],
)
def test_wrong_credentials_are_rejected_even_with_a_session(scene: RingAdminSetup, header: str) -> None:
    client = Client()
    client.login(username="ada", password="right")
    response = call(client, "POST", f"{ONE}/shutdown", Authorization=header)
    assert response.status_code == 401
    assert untouched(scene)


def test_without_a_configured_admin_token_no_token_matches(scene: RingAdminSetup, settings) -> None:  # type: ignore[no-untyped-def]
    settings.ADMIN_TOKEN = ""
    assert call(Client(), "POST", f"{ONE}/shutdown", Authorization="Bearer ").status_code == 401
    assert untouched(scene)


@pytest.mark.parametrize(("method", "path"), [route for route in ROUTES if route[0] != "GET"])
def test_a_session_needs_the_csrf_token_too(scene: RingAdminSetup, method: str, path: str) -> None:
    client = Client(enforce_csrf_checks=True)
    client.login(username="ada", password="right")
    response = call(client, method, path)
    assert response.status_code == 403
    assert "CSRF" in response.json()["message"]
    assert untouched(scene)
    page = client.get("/ring").content.decode()
    token = page.partition('name="csrfmiddlewaretoken" value="')[2].partition('"')[0]
    assert call(client, method, path, **{"X-CSRFToken": token}).status_code in (200, 204, 302)


def test_a_token_needs_no_csrf_token(scene: RingAdminSetup) -> None:
    client = Client(enforce_csrf_checks=True)
    assert call(client, "POST", f"{ONE}/read-only", Authorization=f"Bearer {TOKEN}").status_code == 200


def test_a_deactivated_user_is_anonymous(scene: RingAdminSetup) -> None:
    User.objects.filter(username="ada").update(is_active=False)
    assert call(Client(), "POST", f"{ONE}/flush", Authorization=basic("ada", "right")).status_code == 401


@pytest.mark.parametrize(
    ("outcome", "status", "reason"),
    [
        (ActionOutcome.NOT_FOUND, 404, "not_found"),
        (ActionOutcome.CONFLICT, 409, "instance_alive"),
        (ActionOutcome.NO_ANSWER, 504, "no_answer"),
        (ActionOutcome.FAILED, 503, "not_finished"),
        (ActionOutcome.UNAVAILABLE, 503, "ingester_unavailable"),
    ],
)
def test_an_error_has_a_status_a_reason_and_a_message(
    scene: RingAdminSetup, outcome: ActionOutcome, status: int, reason: str
) -> None:
    scene.ingesters.answer = ActionResult(outcome, "A sentence.")
    response = call(Client(), "POST", f"{ONE}/shutdown", Authorization=f"Bearer {TOKEN}")
    assert response.status_code == status
    assert (response.json()["reason"], response.json()["message"]) == (reason, "A sentence.")
    assert ("Retry-After" in response) is (status == 503)


def test_a_flush_without_waiting_is_accepted(scene: RingAdminSetup) -> None:
    scene.ingesters.answer = ActionResult(ActionOutcome.ACCEPTED, "It does.")
    assert call(Client(), "POST", f"{ONE}/flush", Authorization=f"Bearer {TOKEN}").status_code == 202


def test_reading_the_ring_is_open_to_everybody(scene: RingAdminSetup) -> None:
    assert Client().get("/ring").status_code == 200
