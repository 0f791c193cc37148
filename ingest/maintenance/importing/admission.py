"""Filters imported samples by the tenant's limits, retention periods and deletions."""

from collections import Counter
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from ingest.metrics.histograms import Histograms
from ingest.profiles.labels.labels import validate_metric_labels
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason
from ingest.profiles.retention_rules import Periods
from ingest.profiles.stacks.columns import I64
from ingest.promql.series import Labels, Series
from ingest.storage.metrics.samples import Samples, histograms_in_order, identity_of, in_order, left_of
from ingest.storage.parts.deletions import Deletion, deleted_series
from phlareweb.common.time_units import NS_PER_MS

TOO_OLD: Final = "older than the tenant's retention period"
DELETED: Final = "an earlier deletion covers them; import them with another label, or into another tenant"
NO_TIME: Final = "before 1970 or in the future (timestamps in OpenMetrics are seconds)"
#: Largest timestamp in milliseconds that fits int64 when converted to nanoseconds.
_LAST_MS: Final = (2**63 - 1) // NS_PER_MS


@dataclass(frozen=True, slots=True)
class ImportPolicy:
    """The limits, retention periods and extra labels that apply to one import."""

    limits: Limits
    periods: Periods  #: retention periods for metrics
    labels: Labels  #: added to series that lack them, like Prometheus' ``external_labels``
    now_ns: int
    deletions: tuple[Deletion, ...] = ()  #: of metrics


class SampleAdmission:
    """Filters the batches of one source, and counts the dropped samples by reason."""

    def __init__(self, policy: ImportPolicy, labels: Labels) -> None:
        """Create the filter. ``labels`` holds the source's external labels."""
        self._policy = policy
        self._added = {**dict(labels), **dict(policy.labels)}
        self._examples: dict[Reason, str] = {}
        self.left_out: Counter[str] = Counter()

    def admit(self, series: Series, histograms: Histograms | None) -> Samples[Any]:
        """Return the samples to store, sorted and deduplicated. ``histograms`` has the same format as in
        ``SampleBatch``.
        """
        counts = np.diff(series.offsets)
        labels = list(map(self._with_extra_labels, series.labels))
        is_valid = np.array(list(map(self._is_valid, labels, counts.tolist(), strict=True)), np.bool_)
        mask = np.repeat(is_valid, counts)
        reach_ns = self._policy.limits.reject_newer_than_ns
        newest_ms = (self._policy.now_ns + reach_ns) // NS_PER_MS if reach_ns else _LAST_MS
        oldest_ms = np.repeat(np.array(list(map(self._oldest_ms, labels)), np.int64), counts)
        for reason, is_out in (
            (NO_TIME, (series.times_ms < 0) | (series.times_ms > newest_ms)),
            (TOO_OLD, series.times_ms < oldest_ms),
            (DELETED, self._deleted(labels, counts, series.times_ms)),
        ):
            self.left_out[reason] += int((mask & is_out).sum())
            mask &= ~is_out
        rows, offsets = left_of(series.offsets, mask)
        numbers: dict[bytes, int] = {}  # different spellings may be the same series
        targets = np.array([numbers.setdefault(identity_of(labels[row]), len(numbers)) for row in rows], np.int64)
        of_samples = np.repeat(targets, np.diff(offsets))
        if histograms is not None:
            return histograms_in_order(list(numbers), of_samples, series.times_ms[mask], histograms[mask])
        return Samples(list(numbers), *in_order(len(numbers), of_samples, series.times_ms[mask], series.values[mask]))

    def _deleted(self, labels: list[Labels], counts: I64, times_ms: I64) -> NDArray[np.bool_]:
        """Return a mask of the samples that queries would hide."""
        mask = np.zeros(len(times_ms), np.bool_)
        for deletion in deleted_series(self._policy.deletions, labels):
            mask |= deletion.rows(np.repeat(np.arange(len(labels)), counts), times_ms.clip(0, _LAST_MS) * NS_PER_MS)
        return mask

    def _with_extra_labels(self, labels: Labels) -> Labels:
        own = [pair for pair in labels if pair[1]]
        names = {name for name, _ in own}
        return tuple(sorted([*own, *(pair for pair in self._added.items() if pair[1] and pair[0] not in names)]))

    def _is_valid(self, labels: Labels, samples: int) -> bool:
        rejection = validate_metric_labels(labels, self._policy.limits)
        if rejection is not None:
            self.left_out[self._examples.setdefault(rejection.reason, f"for example, {rejection.message}")] += samples
        return rejection is None

    def _oldest_ms(self, labels: Labels) -> int:
        periods = self._policy.periods
        period_ns = periods.of(2, periods.selector_for(labels))
        return (self._policy.now_ns - period_ns) // NS_PER_MS if period_ns else 0
