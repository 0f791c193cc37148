"""A fake of the table of tenant settings, for the tests of its cache."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from django.db import DatabaseError

from ingest.adapters.tenants.tenant_records import SettingsRevision, TenantRecords
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.profiles.limits import DEFAULT_LIMITS
from ring.core.shard_sizes import SizeChange

HOUR_MS = 3_600_000
NOW_MS = 100 * HOUR_MS
DELAY_MS = 30_000


@dataclass
class Database:
    """Records and two clocks: the database's in milliseconds, and the process's in seconds."""

    now_ms: int = NOW_MS
    seconds: float = 1000.0
    is_down: bool = False
    changes: int = 0
    loads: int = 0
    limits: dict[str, Mapping[str, int]] = field(default_factory=dict)
    sizes: dict[str, tuple[SizeChange, ...]] = field(default_factory=dict)
    noted: list[int] = field(default_factory=list)

    def pass_time(self, seconds: float) -> None:
        self.seconds += seconds
        self.now_ms += round(seconds * 1000)

    def set_size(self, tenant: str, size: int | None) -> None:
        self.changes += 1
        self.sizes[tenant] = (*self.sizes.get(tenant, ()), SizeChange(self.now_ms + DELAY_MS, size))

    def revision(self) -> SettingsRevision:
        if self.is_down:
            raise DatabaseError("the server closed the connection")
        return SettingsRevision(self.changes, self.changes, self.now_ms)

    def load(self) -> TenantRecords:
        self.loads += 1
        return TenantRecords(dict(self.limits), dict(self.sizes))

    def record_default_size(self, size: int, changed_by: str) -> None:
        if self.is_down:
            raise DatabaseError("the server closed the connection")
        self.noted.append(size)

    def settings(self, notes_default: bool = False) -> TenantSettings:
        return TenantSettings(DEFAULT_LIMITS, self, notes_default, clock_seconds=lambda: self.seconds)
