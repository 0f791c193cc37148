"""The composition root of stored metrics."""

from __future__ import annotations

import time
import uuid

from ingest.adapters.catalogue.orm_metrics import OrmMetrics
from ingest.adapters.read_path.write_times import NOTES_WRITES
from ingest.distributor.types import PushResult
from ingest.metrics.sent_samples import SentHistograms, SentSamples
from ingest.profiles.labels.selector import names_metrics
from ingest.promql.series import Series
from ingest.querier.profile_metrics import ProfileMetrics
from ingest.querier.results_cache import DataVersion, ResultsCache, Stored
from ingest.querier.samples import AllMetrics, StoredSamples
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from ingest.storage.metrics.samples import identity_of, labels_of
from ingest.wiring import processes
from ingest.wiring.once import once


def _querier() -> Querier:
    metrics = OrmMetrics()
    return once("metrics_querier", lambda: processes.get_querier().over(metrics, metrics.deletions))


def get_metrics(tenants: tuple[str, ...]) -> AllMetrics:
    """Return the metrics of these tenants, for one request."""
    profiles = ProfileMetrics(processes.get_querier(), processes.get_history(), tenants)
    return AllMetrics(profiles, StoredSamples(_querier, tenants))


def get_results_cache() -> ResultsCache:
    """Return the results of range queries that this process keeps."""
    return once("kept_steps", lambda: ResultsCache(_state, time.monotonic))


def _state(tenant: str, start_ms: int, end_ms: int, mark: int) -> DataVersion | None:
    if start_ms <= 0 or not _querier().reads_all_of(Selection((tenant,), (), None, start_ms, end_ms)):
        return None
    ring = processes.get_ring()
    revision = ring.revision
    if not all(NOTES_WRITES in one.versions for one in ring.snapshot.instances):
        return None
    stored: set[Stored] = set()
    written = processes.get_write_times().since(
        tenant, mark, meanwhile=lambda: stored.update(OrmMetrics().stored(tenant, start_ms, end_ms))
    )
    return DataVersion(revision, frozenset(stored), *written)


def count_deletable(sel: Selection) -> tuple[int, bool]:
    """Return the number of samples of metrics that a deletion of this selection would delete, and whether that is all
    of them.
    """
    if not names_metrics(sel.conditions):
        return 0, True
    return StoredSamples(_querier, sel.tenants).count(sel.conditions, sel.start_ms, sel.end_ms)


def store_samples(tenant: str, series: Series) -> PushResult:
    """Store samples that this server made, as if the tenant had pushed them."""
    keys = [identity_of(labels) for labels in series.labels]
    floats, histograms = series.floats(), None
    if (placed := series.histograms) is not None:
        histograms = SentHistograms(series.offsets - floats.offsets, series.times_ms[placed.flags], placed.table)
    samples = SentSamples(keys, labels_of, floats.offsets, floats.times_ms, floats.values, histograms=histograms)
    return processes.get_distributor().samples.store(tenant, samples, uuid.uuid4().hex)
