"""A request waits in the queue of the tenant that its credentials prove, so no client can fill another's queue."""

import pytest
from django.contrib.sessions.models import Session

from ingest.api.access.queues import origin_of
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant import SERVER_QUEUE, UNAUTHENTICATED_QUEUE, validate_tenant
from tests.support.site.routes import Persona


def queue_of(is_of_tenant: bool = True, **environ: str) -> str:
    return origin_of({"REMOTE_ADDR": "127.0.0.1", **environ}, "/route", is_of_tenant).tenant


@pytest.mark.parametrize(
    ("persona", "named", "queue"),
    [
        (Persona.QUERY_TOKEN, "", "ours"),
        (Persona.QUERY_TOKEN, "ours", "ours"),
        (Persona.STRANGER, "", "theirs"),
        (Persona.STRANGER, "ours", UNAUTHENTICATED_QUEUE),
        (Persona.STRANGER, "ours|theirs", UNAUTHENTICATED_QUEUE),
        (Persona.EXPIRED_TOKEN, "ours", UNAUTHENTICATED_QUEUE),
    ],
)
def test_a_token_gets_only_its_own_queue(site, persona: Persona, named: str, queue: str) -> None:
    authorization = f"Bearer {site.tokens[persona]}"
    assert queue_of(HTTP_AUTHORIZATION=authorization, HTTP_X_SCOPE_ORGID=named) == queue
    assert queue_of(HTTP_AUTHORIZATION=authorization, QUERY_STRING=f"tenant={named}") == queue


@pytest.mark.usefixtures("site")
@pytest.mark.parametrize("is_of_tenant", [True, False])
@pytest.mark.parametrize("credentials", [{}, {"HTTP_AUTHORIZATION": "Bearer guess"}, {"HTTP_COOKIE": "sessionid=x"}])
def test_requests_without_valid_credentials_share_one_queue(credentials: dict[str, str], is_of_tenant: bool) -> None:
    assert queue_of(is_of_tenant, HTTP_X_SCOPE_ORGID="ours", **credentials) == UNAUTHENTICATED_QUEUE


def test_a_session_gets_its_queue_once_it_has_been_authenticated(site) -> None:
    client, _ = site.as_(Persona.MEMBER)
    cookie = f"sessionid={client.cookies['sessionid'].value}"
    assert queue_of(HTTP_COOKIE=cookie) == UNAUTHENTICATED_QUEUE

    assert client.get("/api/v1/labels").status_code == 200

    assert queue_of(HTTP_COOKIE=cookie) == "ours"
    assert queue_of(HTTP_COOKIE=cookie, HTTP_X_SCOPE_ORGID="theirs") == UNAUTHENTICATED_QUEUE
    assert queue_of(False, HTTP_COOKIE=cookie) == SERVER_QUEUE


@pytest.mark.usefixtures("site")
def test_without_access_control_the_named_tenant_counts(settings) -> None:
    settings.ACCESS_ENABLED = False
    named = {"shop": "shop", "shop|billing": "billing", "": SERVER_QUEUE, "(other)\n": SERVER_QUEUE}
    assert {header: queue_of(HTTP_X_SCOPE_ORGID=header) for header in named} == named


@pytest.mark.parametrize("queue", [SERVER_QUEUE, UNAUTHENTICATED_QUEUE])
def test_no_tenant_can_have_the_name_of_a_shared_queue(queue: str) -> None:
    assert isinstance(validate_tenant(queue), Rejection)


def test_a_session_that_has_ended_loses_its_queue(site) -> None:
    client, _ = site.as_(Persona.MEMBER)
    cookie = f"sessionid={client.cookies['sessionid'].value}"
    assert client.get("/api/v1/labels").status_code == 200
    Session.objects.all().delete()

    assert client.get("/api/v1/labels").status_code == 401

    assert queue_of(HTTP_COOKIE=cookie) == UNAUTHENTICATED_QUEUE
