"""The site with access control on: two tenants, tokens and users, and an in-memory profile database."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

import pytest
from django.conf import settings as current
from django.contrib.auth.models import User
from django.http import HttpResponse
from django.test import Client

from ingest.access.types import Role, Scope
from ingest.adapters import login_backend
from ingest.adapters.login_backend import LoginLimiter
from ingest.adapters.tenants import token_records
from ingest.adapters.tenants.token_table import TokenTable
from ingest.application.access import create_token, unsaved_token
from ingest.inbox.buffer import InboxBuffer
from ingest.models import ApiToken, Membership
from ingest.operations.types import Actor
from tests.support.singletons import override
from tests.support.site.fakes import (
    FixedInbox,
    MemoryCancelledQueries,
    MemoryDistributor,
    MemoryQuerier,
    MemoryReceivers,
    NoProgress,
    default_settings,
)
from tests.support.site.ring_admin import UNRESPONSIVE, RingAdminSetup, office
from tests.support.site.routes import Persona

ADMIN_TOKEN = "the token of the administration, for tests"
METRICS_TOKEN = "the token for metrics, for tests"
BY = Actor("a test", "127.0.0.1")


def make_token(tenant: str, *scopes: Scope, expires_at: datetime | None = None) -> str:
    """Make a token and return its text."""
    return create_token(unsaved_token(tenant, "for tests", scopes, expires_at), BY)


@dataclass
class Site:
    """The callers, and the fakes behind the endpoints."""

    tokens: dict[Persona, str]
    table: TokenTable
    distributor: MemoryDistributor
    querier: MemoryQuerier
    office: RingAdminSetup
    inbox_buffer: InboxBuffer
    receivers: MemoryReceivers = field(default_factory=MemoryReceivers)

    def as_(self, persona: Persona) -> tuple[Client, dict[str, str]]:
        """Return a client and the headers that authenticate it as the persona, without a tenant."""
        client = Client()
        if persona in (Persona.MEMBER, Persona.ADMIN):
            client.force_login(User.objects.get(username=persona.value))
        if persona in self.tokens:
            return client, {"Authorization": f"Bearer {self.tokens[persona]}"}
        return client, {}

    def call(
        self,
        persona: Persona,
        method: str,
        path: str,
        body: str | bytes = "",
        content_type: str = "application/json",
        tenant: str = "ours",
    ) -> HttpResponse:
        """Send a request as the persona, for a tenant."""
        client, headers = self.as_(persona)
        named = {"X-Scope-OrgID": tenant} if tenant else {}
        return client.generic(
            method, path, body, content_type=content_type, headers={**headers, **named}, CONTENT_TYPE=content_type
        )


@pytest.fixture
def site(db: None, settings, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:  # type: ignore[no-untyped-def]
    settings.ACCESS_ENABLED = True
    settings.ADMIN_TOKEN = ADMIN_TOKEN
    settings.METRICS_TOKEN = METRICS_TOKEN
    settings.INGEST = dataclasses.replace(current.INGEST, multitenancy_enabled=True)
    monkeypatch.setattr(login_backend, "login_limiter", LoginLimiter())
    for role in (Role.MEMBER, Role.ADMIN):
        user = User.objects.create_user(role.value, password="right")
        Membership.objects.create(user=user, tenant="ours", role=role.value)
    tokens = {
        Persona.STRANGER: make_token("theirs", *Scope),
        Persona.PUSH_TOKEN: make_token("ours", Scope.PUSH),
        Persona.QUERY_TOKEN: make_token("ours", Scope.QUERY),
        Persona.EXPIRED_TOKEN: make_token("ours", *Scope),
    }
    ApiToken.objects.filter(prefix=tokens[Persona.EXPIRED_TOKEN][:12]).update(
        expires_at=datetime.now(UTC) - timedelta(seconds=1)
    )
    table = TokenTable(token_records, lambda: time.time_ns() // 1_000_000)
    assert table.refresh()
    now_ms = time.time_ns() // 1_000_000
    distributor = MemoryDistributor(now_ms)
    querier = MemoryQuerier(distributor.rows, now_ms)
    found = Site(tokens, table, distributor, querier, office(silent=UNRESPONSIVE), InboxBuffer(lambda: now_ms))
    with override(
        distributor=distributor,
        querier=querier,
        tenant_settings=default_settings(),
        token_table=table,
        ring_actions=found.office.actions,
        inbox=FixedInbox(),
        inbox_buffer=found.inbox_buffer,
        cancelled_queries=MemoryCancelledQueries(),
        query_progress=NoProgress(),
        receiver_records=found.receivers,
    ):
        yield found
