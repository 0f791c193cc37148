"""A site that requires sign-in, with a user or token for each role."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime

from django.contrib.auth.models import User
from django.http import HttpResponse
from django.test import Client

from ingest.access.types import Scope
from ingest.adapters.tenants.token_table import TokenTable
from ingest.application.access import create_token, unsaved_token
from ingest.inbox.buffer import InboxBuffer
from ingest.operations.types import Actor
from tests.support.site.fakes import MemoryDistributor, MemoryQuerier, MemoryReceivers
from tests.support.site.ring_admin import RingAdminSetup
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
