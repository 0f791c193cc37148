"""The distributor of metrics: validates samples and waits until a quorum of ingesters has stored them.

Metrics and profiles share the ring, the queues, the rate limit and the series limit. If a request has invalid series or
samples, its valid samples are still stored, and the response says why the rest were rejected.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final

import numpy as np

from ingest.distributor.batcher import Batcher
from ingest.distributor.deltas import AccumulatedDeltas, DeltaTotals, TotalsUnavailableError, accumulate
from ingest.distributor.ha_tracker import HATracker, without_replica
from ingest.distributor.metric_series_cache import (
    IdentifiedSeries,
    MetricSeriesCache,
    NumberedSamples,
    TenantMetricCache,
)
from ingest.distributor.ports import Placement
from ingest.distributor.rates import RateLimiter
from ingest.distributor.sample_writes import SampleWriter
from ingest.distributor.series import SeriesLimiter, series_of_metric
from ingest.distributor.types import ItemResult, Outcome, PushResult
from ingest.metrics.histograms import SUM, Histograms
from ingest.metrics.remote_write import read_version_1
from ingest.metrics.sent_samples import MAX_METADATA_CHARS, STALE, Metadata, SentHistograms, SentSamples
from ingest.profiles.budget import MAX_SERIES, too_many_items
from ingest.profiles.formats.message_fields import MalformedMessageError
from ingest.profiles.labels.labels import LABEL_NAME, validate_metric_labels
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, Labels
from ingest.promql.series import TooManySamplesError
from ingest.scheduling.watchdog import shield_request
from ingest.storage.metrics.exemplars import exemplar_labels
from ingest.storage.metrics.samples import METADATA, Flags, identity_of
from ingest.storage.metrics.union import F64
from phlareweb.common.time_units import NS_PER_MINUTE, NS_PER_MS

#: Size of the per-process cache of stored metric metadata, which holds a hash of about 60 bytes per entry.
MAX_DESCRIBED: Final = 50_000
#: The latest timestamp (in the year 2262) that fits into int64 nanoseconds, as blocks and the catalogue require.
_LAST_MS: Final = (2**63 - 1) // NS_PER_MS
#: Interval at which a metric's metadata is stored as a sample.
_METADATA_MS: Final = 600_000
#: Maximum number of exemplars that one process stores per tenant and minute. An exemplar takes about a kilobyte of
#: memory until it is written to a block.
MAX_EXEMPLARS_PER_MINUTE: Final = 300
#: OpenMetrics' limit on the total length of an exemplar's labels.
_EXEMPLAR_CHARS: Final = 128
_NO_TIME_OF_SAMPLES: Final = Rejection(
    Reason.NOT_IN_INGESTION_WINDOW,
    "A sample's timestamp is before 1970 or too far in the future (reject_newer_than): check the sender's clock.",
)
_TOO_OLD: Final = Rejection(
    Reason.OUT_OF_ORDER,
    "Some samples are more than out_of_order_window behind the newest stored sample; the other samples are stored.",
)
_LATE_DELTA: Final = Rejection(
    Reason.OUT_OF_ORDER,
    "Some delta samples were rejected, because they are not newer than the previous sample of their series. "
    "Give each sender its own service.instance.id.",
)
_NO_TOTALS: Final = Rejection(Reason.BAD_REQUEST, "This server does not convert delta metrics to cumulative values.")
_LARGE_DELTAS: Final = Rejection(
    Reason.BAD_REQUEST, "The delta histograms have too many buckets to be summed; send fewer per request."
)


class SampleDistributor:
    """Stores samples. Thread-safe; one per process."""

    def __init__(
        self,
        placement: Placement,
        batcher: Batcher,
        limits_of: Callable[[str], Limits],
        now_ns: Callable[[], int],
        deadline_seconds: float,
        admission: Callable[[], Rejection | None],
        rates: RateLimiter | None,
        series: SeriesLimiter | None,
        elections: HATracker | None,
        hash_seed: int,
        totals: DeltaTotals | None = None,
    ) -> None:
        """Create the distributor. The parameters are the same as for :class:`ingest.distributor.push.Distributor`."""
        self._writer = SampleWriter(placement, batcher, deadline_seconds)
        self._totals = totals
        self._limits_of = limits_of
        self._now_ns = now_ns
        self._admission = admission
        self._rates = rates
        self._series = series
        self._elections = elections
        self._memory = MetricSeriesCache(hash_seed)
        self._described: set[int] = set()  # hashes of the tenants and metadata stored in the current interval
        self._described_ms = 0
        self._exemplar_counts: Counter[str] = Counter()  # exemplars per tenant in the current minute
        self._minute = 0

    def push(
        self,
        tenant: str,
        message: bytes,
        push_id: str,
        read: Callable[[bytes], SentSamples | Rejection] = read_version_1,
    ) -> PushResult:
        """Decode a request with the function ``read``, and store its samples.

        Blocks until a quorum has acked or the deadline passes. The result has a single item for all valid samples
        together, which says whether they were stored, and one further item for each rejection reason.
        """
        closed = self._admission()
        if closed is not None:
            return PushResult(push_id, request_rejection=closed)
        limits = self._limits_of(tenant)
        over = self._rates.admit(tenant, len(message), limits) if self._rates is not None else None
        if over is not None:
            return PushResult(push_id, request_rejection=over.rejection, retry_after_seconds=over.retry_after_seconds)
        request = read(message)
        if isinstance(request, Rejection):
            return PushResult(push_id, request_rejection=request)
        if len(request.keys) > MAX_SERIES:
            return PushResult(push_id, request_rejection=too_many_items("series", MAX_SERIES))
        return self._accept(tenant, request, limits, push_id, self._elections)

    def store(self, tenant: str, samples: SentSamples, push_id: str) -> PushResult:
        """Like :meth:`push`, for samples that this server generated, such as the results of a rule."""
        closed = self._admission()
        if closed is not None:
            return PushResult(push_id, request_rejection=closed)
        return self._accept(tenant, samples, self._limits_of(tenant), push_id, None)

    def _accept(
        self, tenant: str, request: SentSamples, limits: Limits, push_id: str, elections: HATracker | None
    ) -> PushResult:
        rejected = _RejectedSamples(request.refused)
        identify = partial(_identify, request.labels_of, limits, elections is not None)
        form = request.labels_of, elections is not None
        known = self._memory.series(tenant, form, limits, identify)
        try:
            numbers = known.numbers(request.keys)
        finally:
            self._memory.count_growth(tenant, form)  # also if the request is stopped
        shield_request()
        try:
            floats, passed_floats = self._select_samples(
                tenant, _numbered(request, request, numbers), known, limits, rejected, elections
            )
            histograms: list[NumberedSamples[Any]] = []
            passed_histograms = 0
            if request.histograms is not None:
                sent = _numbered(request, request.histograms, numbers)
                chosen, passed_histograms = self._select_samples(tenant, sent, known, limits, rejected, elections)
                histograms = [part for some in chosen for part in _with_ends_apart(some)]
        except TotalsUnavailableError as error:
            message = f"The delta samples could not be added to their running totals: {error}"
            return PushResult(push_id, (_failed(Rejection(Reason.INGESTER_UNAVAILABLE, message)),))
        parts = [*floats, *histograms]
        counts = self._writer.write(tenant, parts, known)
        if isinstance(counts, Rejection):  # the sender retries, with metadata and exemplars
            return PushResult(push_id, (_failed(counts), *rejected.items()))
        rejected.add(_TOO_OLD, sum(map(len, parts)) - sum(counts))
        series = sum(len(part.numbers) for part in parts)
        stored = [ItemResult(0, 0, Outcome.STORED, samples=sum(counts), series_count=series)] if any(counts) else []
        self._store_metadata(tenant, request.metadata, limits)
        return PushResult(
            push_id,
            (*stored, *rejected.items()),
            passed_over=passed_floats + passed_histograms,
            histograms=passed_histograms + sum(counts[len(floats) :]),
            exemplars=self._store_exemplars(tenant, request, known.is_good(numbers), limits)
            if request.exemplars
            else 0,
        )

    def _select_samples[V: (F64, Histograms)](
        self,
        tenant: str,
        sent: NumberedSamples[V],
        known: TenantMetricCache,
        limits: Limits,
        rejected: _RejectedSamples,
        elections: HATracker | None,
    ) -> tuple[list[NumberedSamples[V]], int]:
        """Return the samples to store, and the number of duplicates that are skipped. Raises TotalsUnavailableError."""
        valid = self._valid(sent, known, limits, rejected)
        elected = valid if elections is None else known.from_elected(valid, elections)
        parts, repeated = self._whole(
            tenant, self._apply_series_limit(tenant, elected, known, limits, rejected), known, rejected
        )
        return parts, len(valid) - len(elected) + repeated

    def _whole[V: (F64, Histograms)](
        self, tenant: str, samples: NumberedSamples[V], known: TenantMetricCache, rejected: _RejectedSamples
    ) -> tuple[list[NumberedSamples[V]], int]:
        """Return the samples with deltas replaced by totals, and the number of deltas that were already counted.

        Raises TotalsUnavailableError.
        """
        if samples.periods is None or not samples.periods.any():
            return [samples], 0
        others, deltas = samples.where(samples.periods == 0), samples.where(samples.periods != 0)
        if self._totals is None:
            rejected.add(_NO_TOTALS, len(deltas), _NO_TOTALS.message)
            return [others], 0
        try:
            accumulated: AccumulatedDeltas = accumulate(self._totals, tenant, deltas, known.identities(deltas.numbers))
        except TooManySamplesError:
            rejected.add(_LARGE_DELTAS, len(deltas), _LARGE_DELTAS.message)
            return [others], 0
        rejected.add(_LATE_DELTA, accumulated.late, _LATE_DELTA.message)
        return [others, *accumulated.totals], accumulated.repeated

    def _valid[V: (F64, Histograms)](
        self, sent: NumberedSamples[V], known: TenantMetricCache, limits: Limits, rejected: _RejectedSamples
    ) -> NumberedSamples[V]:
        """Return the samples that are valid."""
        is_good = known.is_good(sent.numbers)
        bad = np.flatnonzero(~is_good)
        for number, count in zip(sent.numbers[bad].tolist(), sent.counts[bad].tolist(), strict=True):
            rejected.add(known.rejection(number), count)
        is_outside = self._is_outside(sent.times_ms, limits)
        rejected.add(_NO_TIME_OF_SAMPLES, int(is_outside.sum()))
        if len(bad):
            is_outside |= np.repeat(~is_good, sent.counts)
        return sent.where(~is_outside)

    def _is_outside(self, times_ms: I64, limits: Limits) -> Flags:
        """Return a mask of the times that are out of range."""
        reach_ns = limits.reject_newer_than_ns
        newest_ms = (self._now_ns() + reach_ns) // NS_PER_MS if reach_ns else _LAST_MS
        return (times_ms < 0) | (times_ms > newest_ms)

    def _store_exemplars(self, tenant: str, request: SentSamples, is_good: Flags, limits: Limits) -> int:
        """Store exemplars and return how many were stored.

        Exemplars are rate-limited, because each one takes as much memory as a whole series.
        """
        minute = self._now_ns() // NS_PER_MINUTE
        if minute != self._minute:
            self._minute, self._exemplar_counts = minute, Counter()
        capacity = MAX_EXEMPLARS_PER_MINUTE - self._exemplar_counts[tenant]
        chosen = [
            (identity_of(exemplar_labels(request.labels_of(request.keys[exemplar.series]), exemplar.labels)), exemplar)
            for exemplar in request.exemplars[: max(0, capacity)]
            if is_good[exemplar.series]
            and sum(len(text) for pair in exemplar.labels for text in pair) <= _EXEMPLAR_CHARS
        ]
        times_ms = np.array([exemplar.time_ms for _, exemplar in chosen], np.int64)
        values = np.array([exemplar.value for _, exemplar in chosen], np.float64)
        known, samples = _own(tenant, [name for name, _ in chosen], times_ms, values, self._elections is not None)
        samples = samples.where(~self._is_outside(times_ms, limits))
        if self._elections is not None:
            samples = known.from_elected(samples, self._elections)
        counts = self._writer.write(tenant, [samples], known)
        stored = 0 if isinstance(counts, Rejection) else counts[0]
        self._exemplar_counts[tenant] += stored
        return stored

    def _store_metadata(self, tenant: str, metadata: Sequence[Metadata], limits: Limits) -> None:
        """Store metric metadata as separate series, each with one sample per interval.

        Failures are ignored, because senders resend their metadata regularly.
        """
        now_ms = self._now_ns() // NS_PER_MS // _METADATA_MS * _METADATA_MS
        if now_ms != self._described_ms or len(self._described) > MAX_DESCRIBED:
            self._described_ms, self._described = now_ms, set()
        news = [entry for entry in metadata if hash((tenant, entry)) not in self._described]
        if not news:
            return
        texts = [
            [(key, value[:MAX_METADATA_CHARS]) for key, value in entry._asdict().items() if value] for entry in news
        ]
        series = [identity_of(tuple(sorted([(LABEL_NAME, METADATA), *pairs]))) for pairs in texts]
        known, described = _own(tenant, series, np.full(len(series), now_ms), np.ones(len(series)), False)
        admitted = self._apply_series_limit(tenant, described, known, limits, _RejectedSamples())
        if not isinstance(self._writer.write(tenant, [admitted], known), Rejection):
            self._described.update(hash((tenant, entry)) for entry in news)

    def _apply_series_limit[V: (F64, Histograms)](
        self,
        tenant: str,
        samples: NumberedSamples[V],
        known: TenantMetricCache,
        limits: Limits,
        rejected: _RejectedSamples,
    ) -> NumberedSamples[V]:
        """Return the samples whose series are within the tenant's limit."""
        if self._series is None or not limits.max_global_series_per_tenant:
            return samples
        rows = known.uncounted(samples.numbers, self._series.era())
        if not len(rows):
            return samples
        groups = [series_of_metric(identity) for identity in known.identities(samples.numbers[rows])]
        beyond = self._series.admit(tenant, groups, limits) if self._series.unknown(tenant, groups, limits) else {}
        beyond_rows = rows[list(beyond)]
        is_within = np.ones(len(samples.numbers), np.bool_)
        is_within[beyond_rows] = False
        for why, count in zip(beyond.values(), samples.counts[beyond_rows].tolist(), strict=True):
            rejected.add(why, count)
        generation = self._series.era()
        within = [group for number, group in enumerate(groups) if number not in beyond]
        if generation and not self._series.unknown(tenant, within, limits):  # otherwise the registry was unavailable
            known.count(samples.numbers[rows][is_within[rows]], generation)
        return samples.of_series(is_within)


class _RejectedSamples:
    """Counts rejected samples by reason, and records the first error message for each reason."""

    def __init__(self, rejections: Iterable[tuple[Rejection, int]] = ()) -> None:
        self._found: dict[tuple[Reason, str], tuple[str, int]] = {}
        for why, samples in rejections:
            self.add(why, samples, why.message)

    def add(self, why: Rejection, samples: int, kind: str = "") -> None:
        """Count rejected samples. Rejections with the same reason are reported together, unless their
        ``kind`` differs.
        """
        if samples:
            message, count = self._found.get((why.reason, kind), (why.message, 0))
            self._found[why.reason, kind] = message, count + samples

    def items(self) -> list[ItemResult]:
        return [
            ItemResult(0, 0, Outcome.REJECTED, reason, message, dropped={reason.value: count})
            for (reason, _), (message, count) in self._found.items()
        ]


def _numbered(request: SentSamples, kind: SentSamples | SentHistograms, numbers: I64) -> NumberedSamples[Any]:
    """Return a request's float samples or its histograms, whichever ``kind`` is, with their series numbers."""
    values: Any = kind.values
    periods = None if request.deltas is None else np.repeat(request.deltas, np.diff(kind.offsets))
    return NumberedSamples(numbers, kind.offsets, kind.times_ms, values, periods)


def _failed(why: Rejection) -> ItemResult:
    return ItemResult(0, 0, Outcome.FAILED, why.reason, why.message)


def _with_ends_apart(samples: NumberedSamples[Histograms]) -> list[NumberedSamples[Any]]:
    """Separate the staleness markers from the histograms, because the markers are stored as float samples."""
    is_end = samples.values.heads[:, SUM].view(np.uint64) == STALE
    ends = samples.where(is_end)
    floats = NumberedSamples(ends.numbers, ends.offsets, ends.times_ms, ends.values.heads[:, SUM].copy())
    return [samples.where(~is_end), floats]


def _identify(
    labels_of: Callable[[bytes], Labels], limits: Limits, is_replicated: bool, key: bytes
) -> IdentifiedSeries | Rejection:
    """Return the validated series for a key, or the reason why the series is rejected.

    ``is_replicated`` enables HA deduplication.
    """
    try:
        labels = labels_of(key)
    except MalformedMessageError:
        return Rejection(Reason.INVALID_LABELS, "The labels of a series cannot be read.")
    return validate_metric_labels(labels, limits) or _identified(is_replicated, identity_of(labels))


def _identified(is_replicated: bool, identity: bytes) -> IdentifiedSeries:
    return IdentifiedSeries(*without_replica(identity)) if is_replicated else IdentifiedSeries(identity)


def _own(
    tenant: str, series: Sequence[bytes], times_ms: I64, values: F64, is_replicated: bool
) -> tuple[TenantMetricCache, NumberedSamples]:
    """Build one sample for each of the given metadata or exemplar series.

    These series bypass the shared series cache, so a temporary cache is returned with the samples.
    """
    known = TenantMetricCache(tenant, partial(_identified, is_replicated))
    return known, NumberedSamples(known.numbers(series), np.arange(len(series) + 1), times_ms, values)
