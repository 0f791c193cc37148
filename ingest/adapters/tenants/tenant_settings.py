"""An in-memory cache of tenants' settings, refreshed from the database by a polling thread.

The push path never queries the database: :meth:`TenantSettings.limits` is a dictionary lookup. During a database outage
the last known settings apply, even in a newly started process (:mod:`ingest.adapters.redis.redis_copy`).

Queries must learn of a new shard size before writes use it. Two rules ensure this. First, writers start using a new
shard size only :data:`PROPAGATION` after it was saved, by the database's clock. Second, a reader whose settings are
older than :data:`TRUSTED_SECONDS` queries the whole ring. The difference between the two durations allows time for a
commit and a read.

A database failover can lose a shard size that writes have already used. A reader that notices this queries the whole
ring until those writes are older than its lookback period.
"""

import math
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any, Protocol

import structlog
from prometheus_client import Counter

from ingest.adapters.db.polled_cache import PolledCache
from ingest.adapters.redis.redis_copy import RecordsSnapshot, RedisCopy
from ingest.adapters.tenants.tenant_records import PROPAGATION, SHARD_SIZE, SettingsRevision, TenantRecords
from ingest.profiles.limits import Limits, strictest
from ring.core.shard_sizes import SizeChange, covering_size, size_at

log = structlog.get_logger(__name__)

PERIOD_SECONDS = 5.0
#: How long a writer may still use the previous shard size, because it polls only every few seconds.
_WRITER_LAG_MS = 30_000
#: Readers trust cached shard sizes up to this age.
TRUSTED_SECONDS = PROPAGATION.total_seconds() - 10

_FAILURES = Counter("phlare_tenant_settings_failures", "Failed attempts to load the tenants' settings.")


class SettingsStore(Protocol):
    """Implemented by :mod:`ingest.adapters.tenants.tenant_records`. All methods raise DatabaseError."""

    def revision(self) -> SettingsRevision:
        """Return the current revision, using one cheap query."""

    def load(self) -> TenantRecords:
        """Return all settings."""

    def record_default_size(self, size: int, changed_by: str) -> None:
        """Record the default shard size."""


@dataclass(frozen=True, slots=True)
class _Snapshot:
    """The result of one database read. Replaced atomically, so readers need no lock."""

    revision: SettingsRevision
    records: TenantRecords
    at_seconds: float  #: local clock before the read
    default: Limits
    limits: Mapping[str, Limits]  #: only tenants with overrides
    until_ms: int | None  #: database time at which the next shard size takes effect

    def now_ms(self, now_seconds: float) -> int:
        """Estimate the current time on the database's clock."""
        return self.revision.now_ms + round((now_seconds - self.at_seconds) * 1000)


class TenantSettings(PolledCache[TenantRecords]):
    """The cached settings of all tenants. Thread-safe."""

    def __init__(
        self,
        defaults: Limits,
        records: SettingsStore,
        notes_default: bool,
        clock_seconds: Callable[[], float] = time.monotonic,
        copy: RedisCopy[TenantRecords] | None = None,
    ) -> None:
        """Create the cache.

        If this process routes writes, pass ``notes_default=True``. The process then records its default shard size in
        the database, where queriers can read it.
        """
        super().__init__("tenant_settings", PERIOD_SECONDS, _FAILURES, copy)
        self._defaults = defaults
        self._records = records
        self._notes_default = notes_default
        self._clock_seconds = clock_seconds
        self._known: _Snapshot | None = None
        self._sizes_lost_seconds = -math.inf  #: when the database last lacked a shard size that it had before

    def limits(self, tenant: str) -> Limits:
        """Return a tenant's limits, or the defaults before the first load."""
        known = self._known
        if known is None:
            return self._defaults
        return known.limits.get(tenant, known.default)

    def strictest(self, tenants: Sequence[str]) -> Limits:
        """Return the strictest limits among the tenants of a request."""
        return self.limits(tenants[0]) if len(tenants) == 1 else strictest(list(map(self.limits, tenants)))

    def overrides(self) -> Mapping[str, Mapping[str, int | str]]:
        """Return each tenant's overrides, keyed by ``Limits`` field name. The result is empty before the first load."""
        known = self._known
        if known is None:
            return {}
        found: dict[str, dict[str, int | str]] = {}
        for tenant, own in known.records.limits.items():
            found[tenant] = dict(own)
        for tenant, sizes in known.records.sizes.items():
            if tenant and sizes and sizes[-1].size is not None:
                found.setdefault(tenant, {})[SHARD_SIZE] = sizes[-1].size
        return {tenant: own for tenant, own in found.items() if own}

    def write_size(self, tenant: str) -> int | None:
        """Return the shard size for writes.

        Returns None before the settings are first loaded, because the default might differ from the size that queriers
        use.
        """
        return None if self._known is None else self.limits(tenant).ingestion_tenant_shard_size

    def read_size(self, tenant: str, lookback_ms: int) -> int:
        """Return the largest shard size that writes used within the lookback period.

        Returns 0, which means the whole ring, if that size is unknown.
        """
        known, now_seconds = self._known, self._clock_seconds()
        if known is None or now_seconds - known.at_seconds > TRUSTED_SECONDS:
            return 0
        if 1000 * (now_seconds - self._sizes_lost_seconds) <= lookback_ms + _WRITER_LAG_MS:
            return 0
        own, defaults = _sizes(known.records, tenant)
        return covering_size(own, defaults, known.now_ms(now_seconds) - lookback_ms - _WRITER_LAG_MS)

    def _poll(self) -> None:
        if self._notes_default:
            self._records.record_default_size(self._defaults.ingestion_tenant_shard_size, "PHLARE_LIMIT_*")
            self._notes_default = False
        known, read_at_seconds = self._known, self._clock_seconds()
        revision = self._records.revision()
        if known is not None and known.revision == revision:
            is_due = known.until_ms is not None and revision.now_ms >= known.until_ms
            records = known.records
            if not is_due:
                self._known = replace(known, revision=revision, at_seconds=read_at_seconds)
                return
        else:
            records = self._records.load()
            if known is not None and _has_lost_sizes(known.records, records):
                self._sizes_lost_seconds = read_at_seconds
        self._known = _in_force(self._defaults, revision, records, read_at_seconds)

    def _records_snapshot(self) -> RecordsSnapshot[TenantRecords] | None:
        known = self._known
        return None if known is None else RecordsSnapshot(known.records, known.revision.now_ms)

    def _serve_copy(self, copy: RecordsSnapshot[TenantRecords]) -> None:
        names = {change.name for change in fields(Limits)}  # a newer version may have written unknown fields
        limits = {
            tenant: {name: value for name, value in own.items() if name in names}
            for tenant, own in copy.records.limits.items()
        }
        # Use an impossible revision to force a reload, and an infinite age so that readers query the whole ring.
        revision, read_at_seconds = SettingsRevision(-1, -1, copy.at_ms), -math.inf
        self._known = _in_force(self._defaults, revision, replace(copy.records, limits=limits), read_at_seconds)


def _in_force(
    defaults: Limits, revision: SettingsRevision, records: TenantRecords, read_at_seconds: float
) -> _Snapshot:
    """Return the settings that are in force at the time of ``revision``."""
    now_ms = revision.now_ms
    limits: dict[str, Limits] = {}
    for tenant in {*records.limits, *records.sizes}:
        size = size_at(*_sizes(records, tenant), now_ms)
        own: dict[str, Any] = {**records.limits.get(tenant, {}), SHARD_SIZE: size}
        limits[tenant] = replace(defaults, **own)
    default = replace(defaults, ingestion_tenant_shard_size=size_at((), records.sizes.get("", ()), now_ms))
    later = [
        change.effective_ms for changes in records.sizes.values() for change in changes if change.effective_ms > now_ms
    ]
    return _Snapshot(revision, records, read_at_seconds, default, limits, min(later, default=None))


def _sizes(records: TenantRecords, tenant: str) -> tuple[tuple[SizeChange, ...], tuple[SizeChange, ...]]:
    return records.sizes.get(tenant, ()), records.sizes.get("", ())


def _has_lost_sizes(before: TenantRecords, after: TenantRecords) -> bool:
    return any(not set(changes).issubset(after.sizes.get(tenant, ())) for tenant, changes in before.sizes.items())
