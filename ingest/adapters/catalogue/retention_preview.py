"""Previews which blocks a retention period would delete.

Everything is read from the database, never from a cache. Until the cache of tenant settings is first loaded, it returns
default values. Using those defaults could delete the blocks of a tenant that has a longer retention period.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from django.conf import settings
from django.db.models import Count, Max, Min, Q, QuerySet, Sum

from ingest.adapters.tenants import tenant_records
from ingest.maintenance.retention.plan import BlockState, cutoff_ns
from ingest.maintenance.retention.preview import Preview, Total
from ingest.models import BlockRecord, MetricBlockRecord, RollupRecord, Tenant
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import Periods, periods_of, rollup_period_ns, rules_of_metrics
from phlareweb.common.time_units import NS_PER_MS


def previews(tenant: str, limits: Limits) -> Sequence[Preview]:
    """Return what retention would do to the tenant's profile blocks, metric blocks and roll-ups under `limits`.

    Raises django.db.DatabaseError.
    """
    now_ns = database_now_ns()
    blocks, is_old = BlockRecord.objects.filter(tenant=tenant), too_old(periods_of(limits), now_ns)
    is_old_metric = too_old(periods_of(limits_of_metrics(limits)), now_ns)
    retained = blocks.filter(state__in=[BlockState.KEPT, BlockState.MARKED]).exclude(is_old)
    is_old_rollup = _before(rollup_period_ns(limits), now_ns) & ~Q(ulid__in=retained.values("ulid"))
    return [
        _preview("profiles", blocks, is_old, now_ns),
        _preview("metrics", MetricBlockRecord.objects.filter(tenant=tenant), is_old_metric, now_ns),
        replace(_preview("stacks", RollupRecord.objects.filter(tenant=tenant), is_old_rollup, now_ns), noun="roll-up"),
    ]


def limits_of_metrics(limits: Limits) -> Limits:
    """Return `limits` without the retention rules that apply only to profiles."""
    return replace(limits, compactor_retention_rules=rules_of_metrics(limits.compactor_retention_rules))


def _preview(content: str, blocks: QuerySet, is_old: Q, now_ns: int) -> Preview:
    delay_ns = round(settings.INGEST.retention_delay_seconds * 1e9)
    visible, marked = blocks.filter(state=BlockState.KEPT), blocks.filter(state=BlockState.MARKED)
    first_ms = marked.filter(is_old).aggregate(first=Min("state_since_ms"))["first"]
    return Preview(
        content=content,
        now_ns=now_ns,
        to_mark=_total(visible.filter(is_old)),
        files_go_ns=now_ns + delay_ns,
        marked=_total(marked.filter(is_old)),
        marked_go_ns=max(now_ns, (first_ms or 0) * NS_PER_MS + delay_ns),
        to_unmark=_total(marked.exclude(is_old)),
        kept=_total(visible.exclude(is_old)),
    )


def too_old(periods: Periods, now_ns: int) -> Q:
    """Return a filter for blocks that are older than their retention period. See
    :func:`ingest.maintenance.retention.plan.cutoff_ns`.
    """
    if not periods.rules:
        return _before(periods.otherwise_ns, now_ns)
    compacted, selectors = Q(level__gt=1), [rule.selector for rule in periods.rules]
    found = Q(level=1) & _before(periods.longest_ns, now_ns)
    found |= compacted & ~Q(retention_rule__in=selectors) & _before(periods.otherwise_ns, now_ns)
    for rule in periods.rules:
        found |= compacted & Q(retention_rule=rule.selector) & _before(rule.period_ns, now_ns)
    return found


def _before(period_ns: int, now_ns: int) -> Q:
    cutoff = cutoff_ns(period_ns, now_ns)
    return Q(max_time_ns__lt=cutoff) if cutoff is not None else Q(pk__in=[])


def tenants_with_blocks(*, also_of_metrics: bool = False) -> Sequence[str]:
    """Return the sorted names of the tenants that have blocks. Raises django.db.DatabaseError."""
    records = (BlockRecord, MetricBlockRecord) if also_of_metrics else (BlockRecord,)
    return sorted(
        {name for model in records for name in model.objects.order_by().values_list("tenant", flat=True).distinct()}
    )


def limits_in_force(tenant: str) -> Limits:
    """Read a tenant's current limits from the database. Raises django.db.DatabaseError."""
    row = Tenant.objects.filter(name=tenant).first()
    own: dict[str, Any] = row.own_limits() if row is not None else {}
    return replace(settings.LIMITS, **own)


def database_now_ns() -> int:
    """Return the database's current time. Raises django.db.DatabaseError."""
    return tenant_records.revision().now_ms * NS_PER_MS


def _total(rows: QuerySet) -> Total:
    found = rows.aggregate(
        blocks=Count("pk"),
        size=Sum("size_bytes", default=0),
        first=Min("min_time_ns", default=0),
        last=Max("max_time_ns", default=0),
    )
    return Total(found["blocks"], found["size"], found["first"], found["last"])
