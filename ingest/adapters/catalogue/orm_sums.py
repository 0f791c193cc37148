"""The manifests of sum blocks in the database."""

from collections.abc import Collection, Mapping, Sequence
from operator import itemgetter

import msgspec
import numpy as np
from django.db.models import QuerySet, Sum

from ingest.adapters.catalogue.deletion_records import positioned_deletions
from ingest.adapters.catalogue.deletion_watermarks import has_unapplied, unapplied_deletions
from ingest.adapters.catalogue.planning_scope import ends_in
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.catalogue.rollback_guard import GuardedReader
from ingest.adapters.db.database import database, rows_of
from ingest.maintenance.retention.plan import BlockState
from ingest.maintenance.sums import plan
from ingest.maintenance.sums.service import StoredDay, SumRecords
from ingest.models import BlockRecord, SumRecord
from ingest.querier.sum_view import BlockColumns
from ingest.querier.types import UnavailableError
from ingest.storage.sums.manifest import BlockSpan, Manifest
from phlareweb.common.time_units import ALL_DAYS, NS_PER_MS

_MANIFESTS = f"SELECT day, manifest FROM {SumRecord._meta.db_table} WHERE tenant = %s AND day >= %s AND day < %s"
_VISIBLE = f"""
    FROM {BlockRecord._meta.db_table}
    WHERE tenant = %s AND max_time_ns >= %s AND min_time_ns < %s AND state = '{BlockState.KEPT}'
"""
_BLOCKS = f'SELECT ulid, prefix, min_time_ns, max_time_ns, "rows", size_bytes, level, deletions_ms {_VISIBLE}'
_COLUMNS = f"SELECT ulid, min_time_ns, max_time_ns, level, deletions_ms {_VISIBLE}"
_decoder = msgspec.msgpack.Decoder(Manifest)


class OrmSums(GuardedReader, SumRecords):
    """Implements ``SumCatalogue`` for queries and ``SumRecords`` for workers. Methods raise UnavailableError."""

    def now_ns(self) -> int:
        with database(UnavailableError):
            return database_now_ns()

    def manifests(self, tenant: str, days: range) -> Mapping[int, Manifest]:
        with database(UnavailableError):
            return {day: decode_manifest(data) for day, data in rows_of(_MANIFESTS, tenant, days.start, days.stop)}

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockSpan]:
        with database(UnavailableError):
            self._guard.check()
            deletions, rows = positioned_deletions(tenant, start_ns, end_ns), rows_of(_BLOCKS, tenant, start_ns, end_ns)
        blocks = []
        for ulid, prefix, first_ns, last_ns, count, size_bytes, level, watermark in rows:
            is_pending = bool(unapplied_deletions(deletions, watermark, first_ns, last_ns))
            blocks.append(BlockSpan(ulid, prefix, first_ns, last_ns, count, size_bytes, level > 1, is_pending))
        return blocks

    def block_columns(self, tenant: str, start_ns: int, end_ns: int) -> BlockColumns:
        with database(UnavailableError):
            self._guard.check()
            deletions = positioned_deletions(tenant, start_ns, end_ns)
            rows = rows_of(_COLUMNS, tenant, start_ns, end_ns)
        first_ns, last_ns, level, watermark = (
            np.fromiter(map(itemgetter(column), rows), np.int64, len(rows)) for column in range(1, 5)
        )
        is_pending = has_unapplied(deletions, watermark, first_ns, last_ns)
        return BlockColumns([row[0] for row in rows], first_ns, last_ns, level > 1, is_pending)

    def mark_suspect(self, tenant: str, days: Collection[int]) -> None:
        with database(UnavailableError):
            SumRecord.objects.filter(tenant=tenant, day__in=days, is_suspect=False).update(is_suspect=True)

    def tenants(self, days: range) -> Sequence[str]:
        blocks = BlockRecord.objects.filter(ends_in([days]), state=BlockState.KEPT)
        large = blocks.order_by().values("tenant").annotate(all=Sum("rows")).filter(all__gte=plan.MIN_ROWS)
        with database(UnavailableError):
            summed = _records_of(days).values_list("tenant", flat=True).distinct()
            return sorted({*large.values_list("tenant", flat=True), *summed})

    def summed_days(self) -> Collection[tuple[str, int]]:
        with database(UnavailableError):
            return list(SumRecord.objects.values_list("tenant", "day"))

    def days(self, tenant: str, days: range = ALL_DAYS) -> Mapping[int, StoredDay]:
        with database(UnavailableError):
            return {row.day: _to_stored_day(row) for row in _records_of(days).filter(tenant=tenant)}

    def try_lease(self, tenant: str, day: int, until_ms: int) -> StoredDay | None:
        rows, now_ms = SumRecord.objects.filter(tenant=tenant, day=day), self.now_ns() // NS_PER_MS
        with database(UnavailableError):
            SumRecord.objects.bulk_create([SumRecord(tenant=tenant, day=day)], ignore_conflicts=True)
            # A lease that would outlast a new one was taken before the clock was set back.
            free = rows.exclude(lease_ms__gt=now_ms, lease_ms__lte=2 * until_ms - now_ms)
            return _to_stored_day(rows.get()) if free.update(lease_ms=until_ms) else None

    def save(self, tenant: str, day: int, leased_until_ms: int, stored: StoredDay) -> None:
        rows = SumRecord.objects.filter(tenant=tenant, day=day, lease_ms=leased_until_ms)
        with database(UnavailableError):
            if stored == StoredDay():
                rows.delete()
            else:
                rows.update(**stored._asdict() | {"manifest": msgspec.msgpack.encode(stored.manifest)})


def _records_of(days: range) -> QuerySet[SumRecord]:
    return SumRecord.objects.filter(day__gte=days.start, day__lt=days.stop)


def _to_stored_day(row: SumRecord) -> StoredDay:
    return StoredDay(decode_manifest(row.manifest), row.lease_ms, row.is_suspect)


def decode_manifest(data: bytes) -> Manifest:
    """Decode the manifest of a day's sum blocks.

    A manifest that this release cannot read is returned as empty, so its day is summed again.
    """
    try:
        return _decoder.decode(data)
    except msgspec.DecodeError:
        return Manifest()
