"""Updates the sums of all tenants, the newest days first, and deletes the files that no manifest lists.

A worker leases a day before it uploads anything. The next holder of the lease deletes what the previous one replaced or
left unfinished, so a worker can be killed at any point. No race can make a result wrong: if a file is missing, the
query reads the profiles and marks the day as suspect, and the day is verified.

The views of a period are files of its last day, and are updated under that day's lease after the days themselves.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import chain, zip_longest
from pathlib import Path
from typing import Final, NamedTuple, Protocol

import msgspec
import structlog

from ingest.maintenance.sums.builder import DayBuilder
from ingest.maintenance.sums.period_builder import PeriodBuilder
from ingest.maintenance.sums.plan import DayUpdate, PeriodUpdate, plan_periods, plan_update, whole_periods
from ingest.storage.files.bucket import Bucket
from ingest.storage.sums.manifest import HOURS_PER_DAY, BlockSpan, HourIndex, Manifest, sums_folder
from phlareweb.common.time_units import ALL_DAYS, NS_PER_DAY, NS_PER_MS

log = structlog.get_logger(__name__)

#: Many times the duration of an update. It is also the pause after a failed one.
LEASE_MS: Final = 15 * 60_000
#: Replaced files stay for this long, for the queries that are reading them.
GRACE_MS: Final = 60_000
#: A period gets its views this long after its end, when the integrals of its last hours have been added.
_FINAL_NS: Final = NS_PER_DAY // 2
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
    release_label_of: Callable[[str], str]
    new_ulid: Callable[[], str]
    upload_ns: int  #: the longest time until a profile is in the bucket
    adds_hours: bool = True  #: otherwise stale sums are only removed

    def run(self, scope: Sequence[range] = (ALL_DAYS,)) -> int:
        """Update each day of ``scope`` that needs it once, and then its periods. Return the number of updates."""
        scopes: dict[str, list[range]] = defaultdict(list)
        for days in reversed(scope):
            for tenant in self.records.tenants(days):
                scopes[tenant].append(days)
        due = [[day for days in own for day in self._due_days(tenant, days)] for tenant, own in scopes.items()]
        updated = self._in_turns(due, self._update)
        ends = [self._due_periods(tenant, own) for tenant, own in scopes.items()]
        return updated + self._in_turns(ends, self._update_periods)

    def delete_orphans(self, listed: Iterable[str]) -> None:
        """Delete those keys that are sums of days without a record, which a lost or restored database leaves behind."""
        if not (keys := list(filter(None, map(_KEY.fullmatch, listed)))):  # first: a record precedes its files
            return
        known = {sums_folder(tenant, day) for tenant, day in self.records.summed_days()}
        for key in keys:
            if key[1] not in known:
                self.bucket.delete(key[0])

    def _in_turns(self, due: Iterable[Sequence[tuple[str, int]]], update: Callable[[str, int, Path], bool]) -> int:
        """Update the days that are due for each tenant, and return how many have changed. Tenants take turns."""
        updated = 0
        for tenant, day in filter(None, chain.from_iterable(zip_longest(*due))):
            try:
                with self.scratch() as folder:
                    updated += update(tenant, day, folder)
            except Exception:  # one day must not hold back the others
                log.exception("sums_not_updated", tenant=tenant, day=day)
        return updated

    def _due_periods(self, tenant: str, scope: Iterable[range]) -> list[tuple[str, int]]:
        """Return the last days of periods that need an update. The oldest come first, as parts of later ones."""
        try:
            stored = {day: own for days in scope for day, own in self.records.days(tenant, whole_periods(days)).items()}
            return [(tenant, day) for day in self._plan_periods(stored, sorted(stored))]
        except Exception:  # one tenant must not hold back the others
            log.exception("sums_not_planned", tenant=tenant)
            return []

    def _plan_periods(self, stored: Mapping[int, StoredDay], last_days: Iterable[int]) -> dict[int, PeriodUpdate]:
        """Return the updates that are needed for the periods that end with these days."""
        manifests = {day: own.manifest for day, own in stored.items()}
        busy = {day for day, own in stored.items() if own.lease_ms or own.is_suspect}
        final_day = (self.records.now_ns() - _FINAL_NS) // NS_PER_DAY - 1 if self.adds_hours else ALL_DAYS.start
        return {day: update for day in last_days if (update := plan_periods(day, manifests, busy, final_day))}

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
        listed = stored.manifest.all_blocks
        self._delete_unlisted(tenant, day, listed)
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

    def _update_periods(self, tenant: str, day: int, folder: Path) -> bool:
        until_ms = self.records.now_ns() // NS_PER_MS + LEASE_MS
        if (leased := self.records.try_lease(tenant, day, until_ms)) is None:
            return False
        self._delete_unlisted(tenant, day, leased.manifest.all_blocks)
        current = leased._replace(lease_ms=0)
        stored = {**self.records.days(tenant, whole_periods(range(day, day + 1))), day: current}
        if update := self._plan_periods(stored, [day]).get(day):
            manifests = {other: own.manifest for other, own in stored.items()}
            labels = self.labels_of(tenant), self.release_label_of(tenant)
            builder = PeriodBuilder(tenant, day, manifests, *labels, self.bucket, folder, self.new_ulid)
            periods = builder.update_periods(update)
            may_have_orphans = update.has_stale or not all(period.views for period in periods)
            grace_ms = self.records.now_ns() // NS_PER_MS + GRACE_MS if may_have_orphans else 0
            current = StoredDay(msgspec.structs.replace(leased.manifest, periods=periods), grace_ms, leased.is_suspect)
            log.info("periods_updated", tenant=tenant, day=day, added=len(update.due))
        self.records.save(tenant, day, until_ms, current)
        return bool(update)

    def _delete_unlisted(self, tenant: str, day: int, listed: Collection[str]) -> None:
        for key in list(self.bucket.list(f"{sums_folder(tenant, day)}/")):
            if key.split("/")[-2] not in listed:
                self.bucket.delete(key)
