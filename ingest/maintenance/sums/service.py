"""Updates the sums of all tenants, the newest days first, and deletes the files that no manifest lists.

A worker leases a day before it uploads anything. The next holder of the lease deletes what the previous one replaced or
left unfinished, so a worker can be killed at any point. No race can make a result wrong: if a file is missing, the
query reads the profiles and marks the day as suspect, and the day is verified.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import chain, zip_longest
from pathlib import Path
from typing import Final, NamedTuple, Protocol

import structlog

from ingest.maintenance.sums.builder import DayBuilder
from ingest.maintenance.sums.plan import DayUpdate, plan_update
from ingest.storage.files.bucket import Bucket
from ingest.storage.sums.manifest import HOURS_PER_DAY, BlockSpan, HourIndex, Manifest, sums_folder
from phlareweb.common.time_units import ALL_DAYS, NS_PER_DAY, NS_PER_MS

log = structlog.get_logger(__name__)

#: Many times the duration of an update. It is also the pause after a failed one.
LEASE_MS: Final = 15 * 60_000
#: Replaced files stay for this long, for the queries that are reading them.
GRACE_MS: Final = 60_000
_KEY: Final = re.compile(r"([^/]+/sums/-?[0-9]+)/[0-9A-Z]{26}/[^/]+")
_NEVER_NS: Final = -(2**63)


class StoredDay(NamedTuple):
    manifest: Manifest = Manifest()
    lease_ms: int = 0  #: when the lease ends; 0 if the day's folder has only the files of the manifest
    is_suspect: bool = False


class SumRecords(Protocol):
    """The manifests in the catalogue. Methods raise an exception if the database is unavailable."""

    def now_ns(self) -> int: ...

    def tenants(self, days: range) -> Sequence[str]:
        """Return the tenants that have sums in these days, or enough profiles for them."""

    def summed_days(self) -> Collection[tuple[str, int]]:
        """Return the tenant and the day of every record."""

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockSpan]: ...

    def days(self, tenant: str, days: range) -> Mapping[int, StoredDay]: ...

    def try_lease(self, tenant: str, day: int, until_ms: int) -> StoredDay | None:
        """Lease a day and return it. Return None if its previous lease has not ended."""

    def save(self, tenant: str, day: int, leased_until_ms: int, stored: StoredDay) -> None:
        """Replace the record, or delete it if ``stored`` is empty. Does nothing if the lease has been lost."""


@dataclass(frozen=True, slots=True)
class SumMaintenance:
    records: SumRecords
    bucket: Bucket
    scratch: Callable[[], AbstractContextManager[Path]]  #: provides an empty folder for one update
    labels_of: Callable[[str], Collection[str]]  #: the labels that a tenant's sums should retain
    new_ulid: Callable[[], str]
    upload_ns: int  #: the longest time until a profile is in the bucket
    adds_hours: bool = True  #: otherwise stale sums are only removed

    def run(self, scope: Sequence[range] = (ALL_DAYS,)) -> int:
        """Update each day of ``scope`` that needs it once, and return their number. Tenants take turns."""
        due: dict[str, list[tuple[str, int]]] = defaultdict(list)
        for days in reversed(scope):
            for tenant in self.records.tenants(days):
                due[tenant] += self._due_days(tenant, days)
        turns = zip_longest(*due.values())
        updated = 0
        for tenant, day in filter(None, chain.from_iterable(turns)):
            try:
                with self.scratch() as folder:
                    updated += self._update(tenant, day, folder)
            except Exception:  # one day must not hold back the others
                log.exception("sums_not_updated", tenant=tenant, day=day)
        return updated

    def delete_orphans(self, listed: Iterable[str]) -> None:
        """Delete those keys that are sums of days without a record, which a lost or restored database leaves behind."""
        if not (keys := list(filter(None, map(_KEY.fullmatch, listed)))):  # first: a record precedes its files
            return
        known = {sums_folder(tenant, day) for tenant, day in self.records.summed_days()}
        for key in keys:
            if key[1] not in known:
                self.bucket.delete(key[0])

    def _due_days(self, tenant: str, scope: range) -> list[tuple[str, int]]:
        try:
            stored, index = self.records.days(tenant, scope), self._index(tenant, scope)
        except Exception:  # nor must one tenant
            log.exception("sums_not_planned", tenant=tenant)
            return []
        with_blocks = (hour // HOURS_PER_DAY for hour in index.compacted)
        days = {day: StoredDay() for day in with_blocks if day in scope} | dict(stored)
        now_ns = self.records.now_ns()
        return [
            (tenant, day)
            for day, (manifest, lease_ms, is_suspect) in sorted(days.items(), reverse=True)
            if lease_ms or is_suspect or self._plan(day, manifest, index, now_ns)
        ]

    def _index(self, tenant: str, days: range) -> HourIndex:
        """Return the blocks of these days and their neighbours, into which the windows of gauges reach."""
        return HourIndex(self.records.blocks(tenant, (days.start - 1) * NS_PER_DAY, (days.stop + 1) * NS_PER_DAY))

    def _plan(self, day: int, manifest: Manifest, index: HourIndex, now_ns: int) -> DayUpdate:
        return plan_update(day, manifest, index, now_ns - self.upload_ns if self.adds_hours else _NEVER_NS)

    def _update(self, tenant: str, day: int, folder: Path) -> bool:
        now_ns = self.records.now_ns()
        until_ms = now_ns // NS_PER_MS + LEASE_MS
        if (stored := self.records.try_lease(tenant, day, until_ms)) is None:
            return False
        listed = stored.manifest.blocks | stored.manifest.step_blocks
        for key in list(self.bucket.list(f"{sums_folder(tenant, day)}/")):
            if key.split("/")[-2] not in listed:
                self.bucket.delete(key)
        index = self._index(tenant, range(day, day + 1))
        if not ((update := self._plan(day, stored.manifest, index, now_ns)) or stored.is_suspect):
            self.records.save(tenant, day, until_ms, StoredDay(stored.manifest))
            return False
        builder = DayBuilder(tenant, day, index, self.labels_of(tenant), self.bucket, folder, self.new_ulid)
        manifest = builder.update_sums(stored.manifest, update)
        may_have_orphans = bool(listed) or not manifest.blocks  # an update that gives up may have uploaded step blocks
        grace_ms = self.records.now_ns() // NS_PER_MS + GRACE_MS if may_have_orphans else 0
        self.records.save(tenant, day, until_ms, StoredDay(manifest, grace_ms))
        log.info("sums_updated", tenant=tenant, day=day, added=len(update.due), bytes=sum(manifest.blocks.values()))
        return True
