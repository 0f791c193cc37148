"""Catalogue access for retention: finds expired blocks and tracks the stages of their deletion."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from django.conf import settings
from django.db import transaction
from django.db.models import Count, Q, QuerySet
from ulid import ULID

from ingest.access.types import AccessAction
from ingest.adapters.catalogue.retention_preview import database_now_ns, limits_in_force, too_old
from ingest.adapters.db.database import database
from ingest.adapters.db.orm_audit import record_access
from ingest.maintenance.retention.plan import BlockState, CatalogueBlock
from ingest.maintenance.retention.preview import RETENTION_LIMITS
from ingest.maintenance.retention.service import RetentionCatalogue, RetentionDatabaseError
from ingest.models import BlockRecord, MetricBlockRecord, RollupRecord, Tenant, limit_value
from ingest.operations.types import Actor
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import Periods, periods_of
from ingest.profiles.tenant_limits.limit_table import BY_COLUMN
from phlareweb.common.text.units import counted, shown_ns
from phlareweb.common.time_units import NS_PER_MS

#: The actor recorded in the audit log.
RETENTION = Actor("retention", "worker")
#: Maps each retention-related field of Limits to its column.
_COLUMNS = {info.name: info.column for info in (*RETENTION_LIMITS, BY_COLUMN["reject_older_than"])}


class OrmRetention(RetentionCatalogue):
    """Reads :class:`ingest.models.BlockRecord` and changes block states. Safe to use from long-lived threads."""

    _records: type[BlockRecord] | type[RollupRecord] | type[MetricBlockRecord] = BlockRecord
    _noun = "block"

    def now_ns(self) -> int:
        """Return the database's current time."""
        with database(RetentionDatabaseError):
            return database_now_ns()

    def due(
        self,
        periods_of: Callable[[Limits], Periods | str],
        now_ns: int,
        waited_since_ns: Mapping[BlockState, int],
    ) -> Sequence[str]:
        """Return the sorted names of the tenants that retention must check.

        A tenant is included if its blocks may be due for a state change, or if its settings are invalid.

        The number of queries depends on the number of distinct retention settings, not on the number of tenants.
        """
        found: set[str] = set()
        with database(RetentionDatabaseError):
            for limits, rows in self._by_setting():
                periods = periods_of(limits)
                kinds = [rows] if isinstance(periods, str) else self._kinds(rows, periods, now_ns, waited_since_ns)
                for kind in kinds:
                    found.update(kind.order_by().values_list("tenant", flat=True).distinct())
        return sorted(found)

    def limits(self, tenant: str) -> Limits:
        """Return a tenant's limits: the defaults with its overrides applied."""
        with database(RetentionDatabaseError):
            return self._for_these(limits_in_force(tenant))

    def candidates(
        self, tenant: str, periods: Periods, now_ns: int, waited_since_ns: Mapping[BlockState, int], most: int
    ) -> Sequence[CatalogueBlock]:
        """Return the blocks that may be due for a state change, the most overdue first.

        `most` is the maximum number of blocks for each kind of state change.
        """
        kinds = self._kinds(self._rows().filter(tenant=tenant), periods, now_ns, waited_since_ns)
        with database(RetentionDatabaseError):
            return [_to_block(row) for kind in kinds for row in kind[:most]]

    def move(self, blocks: Sequence[CatalogueBlock], to: BlockState, since_ns: int) -> int:
        """Move blocks to a new state and return how many were moved.

        A block is skipped if its row has been modified since it was read.
        """
        with database(RetentionDatabaseError), transaction.atomic():
            return sum(self._as_read(block).update(state=to, state_since_ms=since_ns // NS_PER_MS) for block in blocks)

    def forget(self, block: CatalogueBlock) -> bool:
        """Delete a block's row if it is unchanged since it was read. Return whether it was deleted."""
        with database(RetentionDatabaseError):
            return self._as_read(block).delete()[0] == 1

    def audit_deletion(self, tenant: str, deleted: Sequence[CatalogueBlock]) -> None:
        """Record the deleted blocks in the audit log."""
        size_bytes = sum(block.size_bytes for block in deleted)
        first = shown_ns(min(block.min_time_ns for block in deleted))
        last = shown_ns(max(block.max_time_ns for block in deleted))
        blocks = counted(len(deleted), self._noun)
        detail = f"deleted {blocks} ({size_bytes} bytes) with profiles from {first} UTC to {last} UTC"
        with database(RetentionDatabaseError), transaction.atomic():
            record_access(RETENTION, AccessAction.DELETE_BLOCKS, tenant, detail)

    def awaiting_rules(self, now_ns: int, ended_before_ns: int, created_before_ns: int) -> list[str]:
        """Describe each tenant's uncompacted blocks that are older than a rule allows. Only compaction applies rules.

        Blocks count only if their newest profile and their head are older than the two given times.
        """
        first_recent = str(ULID.from_int(created_before_ns // NS_PER_MS << 80))  # a ULID begins with its timestamp
        problems = []
        with database(RetentionDatabaseError):
            for limits, rows in self._by_setting():
                periods = periods_of(limits)
                if periods.shortest_ns == periods.longest_ns:
                    continue
                late = rows.filter(state=BlockState.KEPT, level=1, ulid__lt=first_recent)
                late = late.filter(max_time_ns__lt=min(ended_before_ns, now_ns - periods.shortest_ns))
                for tenant, blocks in late.order_by("tenant").values_list("tenant").annotate(Count("pk")):
                    problems.append(
                        f"{tenant}: Retention rules are not applied to {counted(blocks, 'old block')}, which "
                        "compaction has not processed."
                    )
        return problems

    def _rows(self) -> QuerySet:
        """Return all rows, with any annotations that :meth:`_is_old` and :meth:`_may_delete` need."""
        return self._records.objects.all()

    def _is_old(self, periods: Periods, now_ns: int) -> Q:
        return too_old(periods, now_ns)

    def _may_delete(self) -> Q:
        """Return a filter for the marked rows that may be deleted once their delay has passed."""
        return Q()

    def _kinds(
        self, rows: QuerySet, periods: Periods, now_ns: int, waited_since_ns: Mapping[BlockState, int]
    ) -> tuple[QuerySet, ...]:
        """Return one queryset per kind of state change, with the rows that may be due. The most overdue come first."""
        is_old = self._is_old(periods, now_ns)
        is_marked, has_waited = Q(state=BlockState.MARKED), Q(state=BlockState.DELETING)
        for state in (BlockState.MARKED, BlockState.GONE, BlockState.SUPERSEDED, BlockState.PENDING):
            has_waited |= Q(state=state, state_since_ms__lte=waited_since_ns[state] // NS_PER_MS)
        return (
            rows.filter(is_marked).exclude(is_old).order_by("-max_time_ns", "ulid"),
            rows.exclude(state=BlockState.KEPT)
            .exclude(is_marked & ~(is_old & self._may_delete()))
            .filter(has_waited)
            .order_by("state_since_ms", "ulid"),
            rows.filter(is_old, state=BlockState.KEPT).order_by("max_time_ns", "ulid"),
        )

    def _for_these(self, limits: Limits) -> Limits:
        """Return the limits that apply to this kind of record. Subclasses override this method to adjust a tenant's
        limits.
        """
        return limits

    def _by_setting(self) -> Iterator[tuple[Limits, QuerySet]]:
        """Group the catalogue rows by their tenants' retention settings. Yield ``(limits, rows)`` for each group."""
        defaults = dict.fromkeys(_COLUMNS.values())
        others = Tenant.objects.exclude(**defaults)
        yield self._for_these(settings.LIMITS), self._rows().exclude(tenant__in=others.values("name"))
        for setting in others.order_by().values(*_COLUMNS.values()).distinct():
            values = {name: limit_value(setting[column]) for name, column in _COLUMNS.items()}
            own = {name: value for name, value in values.items() if value is not None}
            whose = Tenant.objects.filter(**setting)
            yield (
                self._for_these(replace(settings.LIMITS, **own)),
                self._rows().filter(tenant__in=whose.values("name")),
            )

    def _as_read(self, block: CatalogueBlock) -> QuerySet:
        return self._records.objects.filter(
            ulid=block.ulid,
            state=block.state,
            state_since_ms=block.since_ns // NS_PER_MS,
            max_time_ns=block.max_time_ns,
        )


def _to_block(row: BlockRecord | RollupRecord | MetricBlockRecord) -> CatalogueBlock:
    block = CatalogueBlock(
        row.ulid,
        row.tenant,
        row.prefix,
        row.min_time_ns,
        row.max_time_ns,
        row.size_bytes,
        BlockState(row.state),
        row.state_since_ms * NS_PER_MS,
        row.is_superseded,
    )
    if isinstance(row, RollupRecord):
        return replace(block, is_needed=row.has_visible_block)
    return replace(block, level=row.level, retention_rule=row.retention_rule)
