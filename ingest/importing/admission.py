"""Decides which imported samples a tenant takes: those that its limits allow and its retention would keep."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import Any, Final

import numpy as np

from ingest.metrics.histograms import Histograms
from ingest.profiles.labels.labels import validate_metric_labels
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason
from ingest.profiles.retention_rules import Periods
from ingest.promql.series import Labels, Series
from ingest.storage.metrics.samples import Samples, histograms_in_order, identity_of, in_order, left_of
from ingest.time_units import NS_PER_MS

TOO_OLD: Final = "older than the tenant's retention period"
NO_TIME: Final = "before 1970 or in the future (timestamps in OpenMetrics are seconds)"
#: The last moment whose nanoseconds since 1970 fit an int64.
_LAST_MS: Final = (2**63 - 1) // NS_PER_MS


@dataclass(frozen=True, slots=True)
class ImportPolicy:
    """What holds for the samples of one import."""

    limits: Limits
    periods: Periods  #: of metrics
    labels: Labels  #: for series that have none of the same name, as Prometheus' ``external_labels``
    now_ns: int


class SampleAdmission:
    """Admits the batches of one source, and counts the samples that it leaves out by the reason."""

    def __init__(self, policy: ImportPolicy, labels: Labels) -> None:
        """``labels`` are those of the source."""
        self._policy = policy
        self._added = {**dict(labels), **dict(policy.labels)}
        self._examples: dict[Reason, str] = {}
        self.left_out: Counter[str] = Counter()

    def admitted(self, series: Series, histograms: Histograms | None) -> Samples[Any]:
        """Return the samples to store, in order and equal ones once; ``histograms`` as a batch has them."""
        counts = np.diff(series.offsets)
        labels = list(map(self._completed, series.labels))
        is_valid = np.array(list(map(self._is_valid, labels, counts.tolist())), np.bool_)
        kept = np.repeat(is_valid, counts)
        reach_ns = self._policy.limits.reject_newer_than_ns
        newest_ms = (self._policy.now_ns + reach_ns) // NS_PER_MS if reach_ns else _LAST_MS
        oldest_ms = np.repeat(np.array(list(map(self._oldest_ms, labels)), np.int64), counts)
        for reason, is_out in (
            (NO_TIME, (series.times_ms < 0) | (series.times_ms > newest_ms)),
            (TOO_OLD, series.times_ms < oldest_ms),
        ):
            self.left_out[reason] += int((kept & is_out).sum())
            kept &= ~is_out
        rows, offsets = left_of(series.offsets, kept)
        numbers: dict[bytes, int] = {}  # series that were written differently may be one
        targets = np.array([numbers.setdefault(identity_of(labels[row]), len(numbers)) for row in rows], np.int64)
        of_samples = np.repeat(targets, np.diff(offsets))
        if histograms is not None:
            return histograms_in_order(list(numbers), of_samples, series.times_ms[kept], histograms[kept])
        return Samples(list(numbers), *in_order(len(numbers), of_samples, series.times_ms[kept], series.values[kept]))

    def _completed(self, labels: Labels) -> Labels:
        own = [pair for pair in labels if pair[1]]
        names = {name for name, _ in own}
        return tuple(sorted([*own, *(pair for pair in self._added.items() if pair[1] and pair[0] not in names)]))

    def _is_valid(self, labels: Labels, samples: int) -> bool:
        refusal = validate_metric_labels(labels, self._policy.limits)
        if refusal is not None:
            self.left_out[self._examples.setdefault(refusal.reason, f"for example, {refusal.message}")] += samples
        return refusal is None

    def _oldest_ms(self, labels: Labels) -> int:
        periods = self._policy.periods
        period_ns = periods.of(2, periods.selector_for(labels))
        return (self._policy.now_ns - period_ns) // NS_PER_MS if period_ns else 0
