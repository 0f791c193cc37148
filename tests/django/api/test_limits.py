"""The calling tenant's limits: over REST, in the format of Pyroscope's tools, and on the metrics page."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields

import pytest
from django.test import Client

from ingest.adapters.tenants.tenant_records import SettingsRevision, TenantRecords
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.distributor.series import ServiceUsage
from ingest.profiles.limits import DEFAULT_LIMITS, MIB, Limits
from ring.core.shard_sizes import SizeChange
from tests.support.singletons import override
from tests.support.site.fakes import NoTenants


@dataclass
class SomeTenants(NoTenants):
    """A database in which two tenants have overrides."""

    limits: Mapping[str, Mapping[str, int | str]] = field(
        default_factory=lambda: {
            "anonymous": {"max_profile_size_bytes": 8 * MIB, "reject_older_than_ns": 90 * 10**9},
            "team-b": {"max_query_length_ns": 3600 * 10**9},
        }
    )

    def revision(self) -> SettingsRevision:
        return SettingsRevision(3, 3, 10_000)

    def load(self) -> TenantRecords:
        return TenantRecords(self.limits, {"anonymous": (SizeChange(0, 6),), "": (SizeChange(0, 9),)})


@dataclass
class SharedLimits:
    """The combined usage of all distributors, or None if it is unknown."""

    level: int | None = 200 * MIB
    active: int | None = 1234

    def level_bytes(self, tenant: str, rate: int, burst: int) -> int | None:
        assert tenant == "anonymous"
        return self.level

    def active_series(self, tenant: str, limit: int) -> int | None:
        return self.active

    def largest_services(self, tenant: str, limit: int) -> list[ServiceUsage] | None:
        return None if self.active is None else [ServiceUsage("mailer", 1200, "request_id")]


@pytest.fixture
def shared() -> SharedLimits:
    return SharedLimits()


@pytest.fixture
def site(shared: SharedLimits) -> Iterator[Client]:
    settings = TenantSettings(DEFAULT_LIMITS, SomeTenants(), notes_default=False)
    settings.refresh()
    with override(tenant_settings=settings, shared_limits=shared):
        yield Client()


def rows(site: Client) -> dict[str, dict[str, object]]:
    document = site.get("/api/v1/limits").json()
    assert document["tenant"] == "anonymous"
    return {row["name"]: row for row in document["limits"]}


def test_every_limit_is_listed_with_default_override_and_effective_value(site: Client) -> None:
    found = rows(site)
    assert sorted(found) == sorted(field.name.removesuffix("_ns") for field in fields(Limits))
    size = found["max_profile_size_bytes"]
    assert [size[part] for part in ("default", "own", "in_force", "shown", "unit")] == [
        16 * MIB, 8 * MIB, 8 * MIB, "8MiB", "bytes",
    ]  # fmt: skip
    age = found["reject_older_than"]
    assert [age[part] for part in ("default", "own", "in_force", "shown", "unit")] == [3600, 90, 90, "90s", "seconds"]
    shard = found["ingestion_tenant_shard_size"]
    assert (shard["own"], shard["in_force"]) == (6, 6)
    other = found["max_query_length"]
    assert (other["own"], other["in_force"]) == (None, 0)
    assert all(str(row["meaning"]).endswith(".") for row in found.values())


def test_the_burst_and_series_limits_are_listed_with_their_usage(site: Client) -> None:
    found = rows(site)
    assert {name: row["used"] for name, row in found.items() if row["used"] is not None} == {
        "ingestion_burst_bytes": 56 * MIB,
        "max_global_series_per_tenant": 1234,
    }


def test_without_redis_the_limits_are_listed_without_usage(site: Client, shared: SharedLimits) -> None:
    shared.level = shared.active = None
    assert all(row["used"] is None for row in rows(site).values())
    assert site.get("/api/v1/limits").json()["largest_services"] == []


def test_the_largest_services_are_listed_with_their_widest_label(site: Client) -> None:
    listed = site.get("/api/v1/limits").json()["largest_services"]
    assert listed == [{"service_name": "mailer", "series": 1200, "label": "request_id"}]


def test_tenant_limits_returns_the_three_pyroscope_limits(site: Client) -> None:
    assert site.get("/api/v1/tenant_limits").json() == {
        "ingestion_rate": 32,
        "ingestion_burst_size": 256,
        "max_global_series_per_user": 100_000,
    }


def test_the_metrics_page_has_the_defaults_and_the_tenant_overrides(site: Client) -> None:
    page = site.get("/metrics").content.decode()
    for line in (
        'pyroscope_limits_defaults{limit_name="max_profile_size_bytes"} 1.6777216e+07',
        'pyroscope_limits_overrides{limit_name="max_profile_size_bytes",tenant="anonymous"} 8.388608e+06',
        'pyroscope_limits_overrides{limit_name="reject_older_than",tenant="anonymous"} 90.0',
        'pyroscope_limits_overrides{limit_name="ingestion_tenant_shard_size",tenant="anonymous"} 6.0',
        'pyroscope_limits_overrides{limit_name="max_query_length",tenant="team-b"} 3600.0',
    ):
        assert line in page
    assert page.count("pyroscope_limits_overrides{") == 4
