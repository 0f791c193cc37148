"""Tenants' settings as every process has them: in memory, followed in the database by a thread.

Nothing on the way of a push asks the database: :meth:`TenantSettings.limits` is one look into a dictionary. While the
database is away the last known settings stay, also for a process that starts meanwhile
(:mod:`ingest.adapters.redis.redis_copy`).

What keeps a reader from lagging behind a writer: a changed shard size is visible for :data:`PROPAGATION` before writers
use it, by the clock of the database, and a reader whose settings are older than :data:`TRUSTED_SECONDS` asks the whole
ring. The difference is what a commit and a read of the settings may take.
"""

from __future__ import annotations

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
#: By how much a writer may be late with a size that is in force: it looks every few seconds.
_WRITER_LAG_MS = 30_000
#: Age of the settings up to which a reader takes them for complete.
TRUSTED_SECONDS = PROPAGATION.total_seconds() - 10

_FAILURES = Counter("phlare_tenant_settings_failures", "Attempts to read tenants' settings that failed.")


class SettingsStore(Protocol):
    """Storage of settings; :mod:`ingest.adapters.tenants.tenant_records`. Everything raises DatabaseError."""

    def revision(self) -> SettingsRevision:
        """Return the revision of the rows, in one cheap query."""

    def load(self) -> TenantRecords:
        """Return all settings."""

    def record_default_size(self, size: int, changed_by: str) -> None:
        """Note the shard size of tenants that have none of their own."""


@dataclass(frozen=True, slots=True)
class _Snapshot:
    """Result of one read of the database; replaced whole, so that readers need no lock."""

    revision: SettingsRevision
    records: TenantRecords
    at_seconds: float  #: own clock before the look
    default: Limits
    limits: Mapping[str, Limits]  #: of the tenants that have settings of their own
    until_ms: int | None  #: clock of the database when the next size comes into force

    def now_ms(self, now_seconds: float) -> int:
        """Return the time of the database's clock."""
        return self.revision.now_ms + round((now_seconds - self.at_seconds) * 1000)


class TenantSettings(PolledCache[TenantRecords]):
    """Settings, to be used from any thread."""

    def __init__(
        self,
        defaults: Limits,
        records: SettingsStore,
        notes_default: bool,
        clock_seconds: Callable[[], float] = time.monotonic,
        copy: RedisCopy[TenantRecords] | None = None,
    ) -> None:
        """``notes_default``: whether this process places writes, so that its default size has to be known to all."""
        super().__init__("tenant_settings", PERIOD_SECONDS, _FAILURES, copy)
        self._defaults = defaults
        self._records = records
        self._notes_default = notes_default
        self._clock_seconds = clock_seconds
        self._known: _Snapshot | None = None

    def limits(self, tenant: str) -> Limits:
        """Return the limits of a tenant; the defaults until the database was read once."""
        known = self._known
        if known is None:
            return self._defaults
        return known.limits.get(tenant, known.default)

    def strictest(self, tenants: Sequence[str]) -> Limits:
        """Return the limits of a request that may be about several tenants."""
        return self.limits(tenants[0]) if len(tenants) == 1 else strictest(list(map(self.limits, tenants)))

    def overrides(self) -> Mapping[str, Mapping[str, int | str]]:
        """Return the limits set for single tenants, by the field of Limits; none until the database was read."""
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
        """Return the shard size for writes; None until the database was read once, for readers may know another."""
        return None if self._known is None else self.limits(tenant).ingestion_tenant_shard_size

    def read_size(self, tenant: str, lookback_ms: int) -> int:
        """Return the largest shard size for writes within the look-back; 0, the whole ring, if that is not sure."""
        known, now_seconds = self._known, self._clock_seconds()
        if known is None or now_seconds - known.at_seconds > TRUSTED_SECONDS:
            return 0
        own, defaults = _sizes(known.records, tenant)
        return covering_size(own, defaults, known.now_ms(now_seconds) - lookback_ms - _WRITER_LAG_MS)

    def _look(self) -> None:
        if self._notes_default:
            self._records.record_default_size(self._defaults.ingestion_tenant_shard_size, "PHLARE_LIMIT_*")
            self._notes_default = False
        known, asked_seconds = self._known, self._clock_seconds()
        revision = self._records.revision()
        if known is not None and known.revision == revision:
            is_due = known.until_ms is not None and revision.now_ms >= known.until_ms
            records = known.records
            if not is_due:
                self._known = replace(known, revision=revision, at_seconds=asked_seconds)
                return
        else:
            records = self._records.load()
        self._known = _in_force(self._defaults, revision, records, asked_seconds)

    def _dated(self) -> RecordsSnapshot[TenantRecords] | None:
        known = self._known
        return None if known is None else RecordsSnapshot(known.records, known.revision.now_ms)

    def _take(self, copy: RecordsSnapshot[TenantRecords]) -> None:
        names = {one.name for one in fields(Limits)}  # a later version may have written it, and know more
        limits = {
            tenant: {name: value for name, value in own.items() if name in names}
            for tenant, own in copy.records.limits.items()
        }
        # A revision that no database has, and an age at which readers ask the whole ring.
        revision, asked_seconds = SettingsRevision(-1, -1, copy.at_ms), -math.inf
        self._known = _in_force(self._defaults, revision, replace(copy.records, limits=limits), asked_seconds)


def _in_force(defaults: Limits, revision: SettingsRevision, records: TenantRecords, asked_seconds: float) -> _Snapshot:
    """Return the settings that are in force at the time of ``revision``."""
    now_ms = revision.now_ms
    limits: dict[str, Limits] = {}
    for tenant in {*records.limits, *records.sizes}:
        size = size_at(*_sizes(records, tenant), now_ms)
        own: dict[str, Any] = {**records.limits.get(tenant, {}), SHARD_SIZE: size}
        limits[tenant] = replace(defaults, **own)
    default = replace(defaults, ingestion_tenant_shard_size=size_at((), records.sizes.get("", ()), now_ms))
    later = [one.effective_ms for changes in records.sizes.values() for one in changes if one.effective_ms > now_ms]
    return _Snapshot(revision, records, asked_seconds, default, limits, min(later, default=None))


def _sizes(records: TenantRecords, tenant: str) -> tuple[tuple[SizeChange, ...], tuple[SizeChange, ...]]:
    return records.sizes.get(tenant, ()), records.sizes.get("", ())
