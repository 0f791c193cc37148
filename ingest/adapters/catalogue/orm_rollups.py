"""The catalogue of roll-ups in the database."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from django.db.models import Exists, Manager, Min, OuterRef, Q, QuerySet, Subquery
from django.db.models.lookups import IsNull

from ingest.adapters.catalogue.deletion_records import positioned_deletions
from ingest.adapters.catalogue.deletion_watermarks import (
    unapplied_deletions,
)
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.planning_scope import ends_in
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.catalogue.rollback_guard import GuardedReader
from ingest.adapters.db.database import database, rows_of
from ingest.maintenance.compaction.ports import CompactionDatabaseError
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, RollupRecord
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import Periods, rollup_period_ns
from ingest.querier.history import RollupCatalogue, StoredRollup
from ingest.querier.rollups import FlameGraphCatalogue, StoredFlameGraphs
from ingest.querier.types import UnavailableError
from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.shipper import block_key
from ingest.storage.rollups.schema import COSTS, FLAMEGRAPHS_1H, FUNCTIONS_1H, GAUGE_VERSION
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_MS

#: Selects the roll-ups in a range and the state of each roll-up's block (NULL if the block was deleted).
_FLAMEGRAPHS = f"""
    SELECT r.ulid, r.prefix, r.flamegraphs_bytes, r.deletions_ms, r.min_time_ns, r.max_time_ns, b.state
    FROM {RollupRecord._meta.db_table} r LEFT JOIN {BlockRecord._meta.db_table} b ON b.ulid = r.ulid
    WHERE r.tenant = %s AND r.max_time_ns >= %s AND r.min_time_ns < %s AND r.state = '{BlockState.KEPT}'
        AND r.flamegraphs_bytes > 0 AND (b.ulid IS NULL OR NOT b.is_superseded)
    ORDER BY r.min_time_ns, r.ulid
"""


class OrmRollups(GuardedReader, RollupCatalogue, FlameGraphCatalogue):
    """Reads and writes :class:`ingest.models.RollupRecord`. Thread-safe."""

    def register(self, block: BlockMeta, prefix: str, sizes: Mapping[str, int], has_gauges: bool) -> None:
        """Add a block's roll-up as PENDING. `sizes` maps file names to bytes."""
        with database(CompactionDatabaseError):
            RollupRecord.objects.create(
                ulid=block.ulid,
                tenant=block.tenant,
                prefix=prefix,
                min_time_ns=block.min_time_ns,
                max_time_ns=block.max_time_ns,
                size_bytes=sizes[FUNCTIONS_1H],
                flamegraphs_bytes=sizes[FLAMEGRAPHS_1H],
                gauge_version=GAUGE_VERSION if has_gauges else None,
                state=BlockState.PENDING,
                state_since_ms=database_now_ns() // NS_PER_MS,
                is_superseded=True,
            )

    def rollups(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[StoredRollup]:
        """Return the roll-ups that overlap ``start_ns <= time < end_ns``."""
        rows = _in_range(RollupRecord.objects, tenant, start_ns, end_ns).order_by("min_time_ns", "ulid")
        with database(UnavailableError):
            self._guard.check()
            found = list(rows)
            deletions = positioned_deletions(tenant, start_ns, end_ns) if found else []
        return [
            StoredRollup(
                block_key(row.prefix, row.ulid, FUNCTIONS_1H),
                row.size_bytes,
                row.min_time_ns,
                row.max_time_ns,
                unapplied_deletions(deletions, row.deletions_ms, row.min_time_ns, row.max_time_ns),
            )
            for row in found
        ]

    def flamegraphs(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[StoredFlameGraphs]:
        """Return the flame graph roll-ups that overlap ``start_ns <= time < end_ns``, even if their blocks
        are deleted.
        """
        with database(UnavailableError):
            found = rows_of(_FLAMEGRAPHS, tenant, start_ns, end_ns)
            has_all = all(state == BlockState.KEPT for *_, state in found)
            deletions = [] if has_all else positioned_deletions(tenant, start_ns, end_ns)
        return [
            StoredFlameGraphs(
                ulid,
                block_key(prefix, ulid, FLAMEGRAPHS_1H),
                size_bytes,
                state == BlockState.KEPT,
                block_key(prefix, ulid, COSTS),
                (first_ns, last_ns),
                unapplied_deletions(deletions, watermark, first_ns, last_ns),
            )
            for ulid, prefix, size_bytes, watermark, first_ns, last_ns, state in found
        ]

    def first_ns(self, tenant: str) -> int | None:
        """Return the time of the oldest profile in the tenant's roll-ups, or None if it has no roll-ups."""
        rows = RollupRecord.objects.filter(tenant=tenant, state=BlockState.KEPT)
        with database(UnavailableError):
            first: int | None = rows.aggregate(first=Min("min_time_ns"))["first"]
        return first

    def without_rollup(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[tuple[int, int]]:
        """Find the blocks in the range that have no roll-up.

        For each block, return the times of its oldest and newest profile.
        """
        has_one = RollupRecord.objects.filter(ulid=OuterRef("ulid"), state=BlockState.KEPT)
        rows = _in_range(BlockRecord.objects, tenant, start_ns, end_ns).filter(~Exists(has_one))
        with database(UnavailableError):
            return list(rows.values_list("min_time_ns", "max_time_ns"))


def _in_range(rows: Manager, tenant: str, start_ns: int, end_ns: int) -> QuerySet:
    return rows.filter(tenant=tenant, state=BlockState.KEPT, max_time_ns__gte=start_ns, min_time_ns__lt=end_ns)


def stale_rollups(days: Sequence[range]) -> QuerySet:
    """Return the visible roll-ups that must be computed again from their blocks.

    Only those of ``days`` are examined, unless some roll-up is outdated.

    A roll-up is outdated if its gauge weights are estimates, if it is damaged, or if its row was recovered from
    the bucket. A recovered block may be visible beside the blocks that it had replaced, so the roll-ups that overlap an
    outdated one are stale too. Compacting them together removes the duplicates.

    The time weights of gauges are also stale if they ignore the profiles of another roll-up that overlaps in time.
    Roll-ups from the same compaction job do not make each other stale, because they became visible together.
    """
    has_block = Exists(BlockRecord.objects.filter(ulid=OuterRef("ulid"), state=BlockState.KEPT))
    visible = RollupRecord.objects.filter(has_block, state=BlockState.KEPT)
    overlapping = visible.filter(
        tenant=OuterRef("tenant"),
        max_time_ns__gte=OuterRef("min_time_ns"),
        # no block spans a longer time; this condition bounds the index scan
        max_time_ns__lt=OuterRef("max_time_ns") + NS_PER_DAY,
        min_time_ns__lte=OuterRef("max_time_ns"),
    ).exclude(state_since_ms=OuterRef("state_since_ms"))
    is_outdated, has_gauges = Q(gauge_version__lt=GAUGE_VERSION), Q(gauge_version__isnull=False)
    is_stale = has_gauges & _has_any(overlapping.filter(has_gauges))
    if visible.filter(is_outdated).exists():  # rare, and costs a subquery per roll-up
        return visible.filter(is_stale | is_outdated | _has_any(overlapping.filter(is_outdated)))
    return visible.filter(ends_in(days), is_stale)


def _has_any(rollups: QuerySet) -> Q:
    """Like ``Exists``, which PostgreSQL would turn into a hash join by tenant that compares all pairs of roll-ups."""
    return Q(IsNull(Subquery(rollups.order_by("max_time_ns").values("ulid")[:1]), False))


def swap_rollups(tenant: str, outputs: Sequence[str], since_ms: int) -> None:
    """Make the roll-ups of the ``outputs`` blocks visible, and mark the roll-ups of replaced blocks as superseded.

    Call this function after replacing the blocks, in the same transaction. A pending roll-up cannot have expired at
    that point. It was registered after its block, so the block would have expired first, and replacing the blocks would
    then have failed.

    The function handles all replaced blocks of the tenant, not only the source blocks of this job. That is necessary
    because a catalogue may have replaced blocks whose roll-ups were never superseded.
    """
    replaced = BlockRecord.objects.filter(tenant=tenant, is_superseded=True).exclude(state=BlockState.KEPT)
    # Include MARKED roll-ups, because a longer retention period would restore them.
    seen = RollupRecord.objects.filter(state__in=[BlockState.KEPT, BlockState.MARKED], ulid__in=replaced.values("ulid"))
    seen.update(state=BlockState.SUPERSEDED, state_since_ms=since_ms, is_superseded=True)
    pending = RollupRecord.objects.filter(state=BlockState.PENDING, ulid__in=outputs)
    pending.update(state=BlockState.KEPT, state_since_ms=since_ms, is_superseded=False)


class OrmRollupRetention(OrmRetention):
    """Retention of roll-ups, which go through the same states as blocks.

    A roll-up is hidden and restored with its block, unless the tenant's period for roll-ups is longer.
    """

    _records = RollupRecord
    _noun = "roll-up"

    def _rows(self) -> QuerySet:
        block = BlockRecord.objects.filter(ulid=OuterRef("ulid"))
        return RollupRecord.objects.annotate(has_visible_block=Exists(block.filter(state=BlockState.KEPT))).alias(
            has_marked_block=Exists(block.filter(state=BlockState.MARKED))
        )

    def _is_old(self, periods: Periods, now_ns: int) -> Q:
        return super()._is_old(periods, now_ns) & Q(has_visible_block=False)

    def _may_delete(self) -> Q:
        """A longer period can still restore a marked block, which then needs its roll-up."""
        return Q(has_marked_block=False)

    def _for_these(self, limits: Limits) -> Limits:
        period_ns = rollup_period_ns(limits)
        return replace(limits, compactor_blocks_retention_period_ns=period_ns, compactor_retention_rules="")
