"""The admin with rows in each of its lists, and one client for each kind of caller."""

from collections.abc import Iterator

import pytest
from django.contrib.auth.models import User
from django.test import Client

from ingest.access.types import AccessAction
from ingest.adapters.alerting.rule_records import save_groups
from ingest.adapters.db.orm_audit import record_access
from ingest.adapters.tenants.tenant_records import save_tenant
from ingest.alerting.rules.groups import Group
from ingest.models import Membership, ProfileDeletion, Tenant
from tests.support.singletons import override
from tests.support.site.admin_site import (
    BY,
    Admin,
    CountingInbox,
    client_of,
    make_block,
    make_token,
    staff_with,
)
from tests.support.site.fakes import MemoryQuerier, default_settings
from tests.support.site.fixed_ring import FixedRingView, ring_of


@pytest.fixture
def site(db: None) -> Iterator[Admin]:
    tenant = Tenant(name="ours", max_profile_size_bytes=8 << 20)
    save_tenant(tenant, "ada")
    token = make_token("agents")
    record_access(BY, AccessAction.DENIED, "theirs", "no role in theirs")
    member = User.objects.create_user("member", password="right")
    Membership.objects.create(user=member, tenant="ours", role="admin")
    ProfileDeletion.objects.create(tenant="ours", selector="{}", start_ns=0, end_ns=1, created_ms=1, created_by="ada")
    save_groups("ours", "shop", [Group("checkout", ())], BY)
    ring_view, inbox = FixedRingView(ring_of("ingester-0")), CountingInbox()
    with override(tenant_settings=default_settings(), ring_view=ring_view, inbox=inbox, querier=MemoryQuerier([], 0)):
        yield Admin(
            superuser=client_of(User.objects.create_superuser("root", password="right")),
            staff=staff_with("staff"),
            member=client_of(member),
            stranger=Client(),
            tenant=tenant,
            token=token,
            block=make_block("01KATEST0000000000000000AA"),
            inbox=inbox,
        )
