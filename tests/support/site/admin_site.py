"""Clients of the admin by role, and the rows that its pages show."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime

from django.contrib.auth.models import Permission, User
from django.test import Client

from ingest.access.types import Scope
from ingest.application.access import create_token, unsaved_token
from ingest.inbox.types import HourCount
from ingest.models import ApiToken, BlockRecord, Tenant
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError
from tests.support.site.page_text import html_of

BY = Actor("ada", "192.0.2.1")
SECOND_NS = 1_000_000_000


@dataclass
class CountingInbox:
    """An inbox with the hourly counts that a test puts into it, by tenant."""

    counts: dict[str, list[HourCount]] = field(default_factory=dict)
    is_available: bool = True

    def tenants(self, since_ms: int) -> dict[str, int]:
        if not self.is_available:
            raise UnavailableError("Redis cannot be reached.")
        return dict.fromkeys(self.counts, since_ms)

    def hours(self, tenant: str, now_ms: int) -> list[HourCount]:
        return self.counts[tenant]


@dataclass
class Admin:
    """Clients by role, and the rows that the pages show."""

    superuser: Client
    staff: Client  #: without any permission
    member: Client
    stranger: Client
    tenant: Tenant
    token: ApiToken
    block: BlockRecord
    inbox: CountingInbox

    def text(self, path: str, client: Client | None = None) -> str:
        """Return a page as the superuser or another client gets it."""
        response = (client or self.superuser).get(path)
        assert response.status_code == 200, response.status_code
        return html_of(response.content)


def client_of(user: User) -> Client:
    client = Client()
    client.force_login(user)
    return client


def staff_with(name: str, *permissions: str) -> Client:
    """Return a client of a new staff user with these permissions."""
    user = User.objects.create_user(name, password="right", is_staff=True)
    user.user_permissions.set(Permission.objects.filter(codename__in=permissions))
    return client_of(user)


def make_token(name: str, tenant: str = "ours", *scopes: Scope) -> ApiToken:
    create_token(unsaved_token(tenant, name, scopes or (Scope.PUSH,), None), BY)
    return ApiToken.objects.get(name=name)


def make_block(ulid: str, tenant: str = "ours", owner: str = "ingester-0", size_bytes: int = 2048) -> BlockRecord:
    made: BlockRecord = BlockRecord.objects.create(
        ulid=ulid,
        tenant=tenant,
        owner=owner,
        prefix=f"blocks/{tenant}",
        min_time_ns=1_700_000_000 * SECOND_NS,
        max_time_ns=1_700_003_600 * SECOND_NS,
        series=3,
        profiles=40,
        rows=80,
        samples=4000,
        size_bytes=size_bytes,
        objects_count=5,
        created_at=datetime(2026, 11, 20, 12, tzinfo=UTC),
    )
    return made
