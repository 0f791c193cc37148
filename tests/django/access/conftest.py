"""The site with access control on: two tenants, tokens and users, and an in-memory profile database."""

import dataclasses
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest
from django.conf import settings as current
from django.contrib.auth.models import User

from ingest.access.types import Role, Scope
from ingest.adapters import login_backend
from ingest.adapters.login_backend import LoginLimiter
from ingest.adapters.tenants import token_records
from ingest.adapters.tenants.token_table import TokenTable
from ingest.inbox.buffer import InboxBuffer
from ingest.models import ApiToken, Membership
from tests.support.singletons import override
from tests.support.site.access_site import (
    ADMIN_TOKEN,
    METRICS_TOKEN,
    Site,
    make_token,
)
from tests.support.site.fakes import (
    FixedInbox,
    MemoryCancelledQueries,
    MemoryDistributor,
    MemoryQuerier,
    NoProgress,
    default_settings,
)
from tests.support.site.ring_admin import UNRESPONSIVE, office
from tests.support.site.routes import Persona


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
