"""Measures how much of a tenant's data each retention rule matches, by reading the series of its blocks."""

from collections.abc import Callable, Iterator

from django.db.models import QuerySet

from ingest.adapters.catalogue.retention_preview import database_now_ns, limits_of_metrics
from ingest.maintenance.retention.plan import BlockState, cutoff_ns
from ingest.maintenance.retention.preview import RuleShare
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import Periods, periods_of
from ingest.storage.block.series_list import ListedSeries, listed_series
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.metrics.series_list import listed_metrics
from phlareweb.common.text.units import format_duration

SeriesOf = Callable[[Bucket, str, str], Iterator[ListedSeries]]


def rule_shares(tenant: str, limits: Limits, bucket: Bucket) -> Iterator[str]:
    """Yield one summary line per retention rule. A rule that also applies to metrics gets a second line.

    Raises StorageError and django.db.DatabaseError.
    """
    profiles, metrics = (model.objects.filter(tenant=tenant) for model in (BlockRecord, MetricBlockRecord))
    yield from _shares("profiles", profiles, periods_of(limits), bucket, listed_series)
    of_metrics = periods_of(limits_of_metrics(limits))
    if of_metrics.rules:  # avoid downloading whole metric blocks
        yield from _shares("samples of metrics", metrics, of_metrics, bucket, listed_metrics)


def _shares(content: str, blocks: QuerySet, periods: Periods, bucket: Bucket, series_of: SeriesOf) -> Iterator[str]:
    now_ns = database_now_ns()
    shares = {rule.selector: RuleShare(content) for rule in periods.rules}
    cutoffs = {rule.selector: cutoff_ns(rule.period_ns, now_ns) for rule in periods.rules}
    all_rows = 0
    for ulid, prefix in blocks.filter(state=BlockState.KEPT).order_by("ulid").values_list("ulid", "prefix"):
        try:
            listed = list(series_of(bucket, prefix, ulid))
        except ObjectNotFoundError:  # deleted in the meantime
            continue
        for series in listed:
            all_rows += series.rows
            selector = periods.selector_for(series.labels)
            if selector:
                cutoff = cutoffs[selector]
                shares[selector].rows += series.rows
                is_old = cutoff is not None and series.max_time_ns < cutoff
                shares[selector].old_rows += series.rows if is_old else 0
    for rule in periods.rules:
        period = format_duration(rule.period_ns / 1e9) if rule.period_ns else "0 (indefinitely)"
        yield shares[rule.selector].sentence(rule.selector, period, all_rows)
