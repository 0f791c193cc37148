"""Stored tenant settings: the rows, and the change history that processes poll."""

from dataclasses import fields
from datetime import timedelta

import pytest
from django.contrib.admin import autodiscover, site
from django.test import Client, RequestFactory

from ingest.adapters.tenants.tenant_records import (
    PROPAGATION,
    SHARD_SIZE,
    delete_tenant,
    load,
    record_default_size,
    revision,
    save_tenant,
)
from ingest.models import Tenant, TenantChange
from ingest.profiles.limits import Limits

pytestmark = pytest.mark.django_db


def history() -> list[tuple[str, str, int | None, str]]:
    """Return (tenant, setting, value, who) of every change in order."""
    return list(TenantChange.objects.order_by("id").values_list("tenant", "setting", "value", "changed_by"))


def test_every_limit_is_a_column_and_every_column_a_limit() -> None:
    columns = {column.name for column in Tenant._meta.get_fields()} - {"id", "name"}
    assert columns == {field.name.removesuffix("_ns") for field in fields(Limits)}


def test_a_change_leaves_a_row_for_each_setting_that_it_changes() -> None:
    tenant = Tenant(name="team-a", ingestion_tenant_shard_size=6)
    save_tenant(tenant, "ann")
    save_tenant(tenant, "ann")
    tenant.out_of_order_window = timedelta(minutes=10)
    save_tenant(tenant, "bob")
    delete_tenant(tenant, "cyd")
    assert history() == [
        ("team-a", SHARD_SIZE, 6, "ann"),
        ("team-a", "out_of_order_window", 600_000_000_000, "bob"),
        ("team-a", "out_of_order_window", None, "cyd"),
        ("team-a", SHARD_SIZE, None, "cyd"),
    ]


def test_writers_apply_a_shard_size_later_than_readers_and_other_settings_at_once() -> None:
    save_tenant(Tenant(name="a", ingestion_tenant_shard_size=6, out_of_order_window=timedelta(0)), "ann")
    waits = {change.setting: change.effective_at - change.changed_at for change in TenantChange.objects.all()}
    assert waits == {SHARD_SIZE: PROPAGATION, "out_of_order_window": timedelta(0)}


def test_loaded_settings_match_the_saved_settings() -> None:
    save_tenant(Tenant(name="a", ingestion_tenant_shard_size=6, out_of_order_window=timedelta(minutes=1)), "ann")
    save_tenant(Tenant(name="b", ingestion_tenant_shard_size=0), "ann")
    records = load()
    assert records.limits == {"a": {"out_of_order_window_ns": 60_000_000_000}, "b": {}}
    assert {name: [change.size for change in sizes] for name, sizes in records.sizes.items()} == {"a": [6], "b": [0]}
    assert 0 <= records.sizes["a"][0].effective_ms - revision().now_ms <= PROPAGATION.total_seconds() * 1000


def test_every_change_creates_a_revision_and_time_alone_does_not() -> None:
    empty = revision()
    assert revision() == empty
    save_tenant(Tenant(name="a", ingestion_tenant_shard_size=6), "ann")
    one = revision()
    assert one != empty
    # A transaction with a lower number may become visible after one with a higher number.
    TenantChange.objects.create(
        id=-1, tenant="b", setting=SHARD_SIZE, changed_at="2020-01-01T00:00Z", effective_at="2020-01-01T00:00Z"
    )
    assert revision() != one


def test_the_default_size_is_recorded_when_it_changes() -> None:
    for size in (0, 0, 6, 6, 0):
        record_default_size(size, "web")
    assert history() == [("", SHARD_SIZE, 6, "web"), ("", SHARD_SIZE, 0, "web")]


def test_the_admin_writes_the_history_too(admin_user: object, admin_client: Client) -> None:
    request = RequestFactory().post("/")
    request.user = admin_user  # type: ignore[assignment]
    autodiscover()  # as the site's URL configuration does
    admin = site._registry[Tenant]
    form = {"name": "team-a", "ingestion_tenant_shard_size": "6", "confirmed": "yes"}
    assert admin_client.post("/admin/ingest/tenant/add/", form).status_code == 302
    admin.delete_queryset(request, Tenant.objects.all())
    assert history() == [
        ("team-a", SHARD_SIZE, 6, "admin"),
        ("team-a", SHARD_SIZE, None, "admin"),
    ]
    assert not site._registry[TenantChange].has_delete_permission(request)
