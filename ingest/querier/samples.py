"""PromQL series sources for stored metrics, alone or combined with the metrics derived from profiles.

Long ranges are read in pages of series, in the order in which blocks store them. Each row group is then decoded once,
and replicas can still be deduplicated. Prefetching two pages saves a fifth of the time, and costs about 50 MiB in the
web process and 100 MiB in the worker.

Two alternatives were rejected. Splitting the query by time would decode a daily block once per time slice, and could
not evaluate ``increase(x[30d])``. Aggregating in the workers would count overlapping blocks twice.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import copy_context
from functools import lru_cache, partial
from itertools import pairwise
from typing import Any, Final

import msgspec
import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.promql.pages import Alternatives, PagedSource
from ingest.promql.series import IndexedHistograms, Labels, Series, TooManySamplesError, with_label
from ingest.querier.profile_metrics import METRICS, ProfileMetrics
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from ingest.query_executor.messages import ALL_AT_ONCE, Page, ReadOp, ReadReply, distinct_labels, i64_column
from ingest.query_executor.samples import MAX_SAMPLES, decode_sample_reply, in_runs
from ingest.scheduling.account import call_and_charge
from ingest.storage.metrics.exemplars import EXEMPLAR, exemplar_of, of_exemplars
from ingest.storage.metrics.order import ALL_SERIES, SeriesRange
from ingest.storage.metrics.samples import METADATA, Samples, labels_of, merged_by_kind

#: Identifies the tenant of a series in a multi-tenant query, as in Mimir.
TENANT_LABEL: Final = "__tenant_id__"
#: Internal metric names that are hidden from queries.
_HIDDEN: Final = frozenset({METADATA, EXEMPLAR})
#: Target number of samples per page, including replicas. This is below a source's reply limit, because series sizes are
#: only estimates.
PAGE_SAMPLES: Final = 2_000_000
#: Number of pages that are prefetched while the current page is evaluated. A source can then read one page while
#: another page is in transit.
_PAGES_AHEAD: Final = 2

#: Size of the label cache (about 15 MiB). Dashboards and rules query the same series repeatedly. Series with longer
#: labels than ``_MAX_CACHED_IDENTITY_BYTES`` are not cached.
_CACHED_SERIES: Final = 1 << 14
_MAX_CACHED_IDENTITY_BYTES: Final = 1024


@lru_cache(_CACHED_SERIES)
def _interned(pair: tuple[str, str]) -> tuple[str, str]:
    return pair


@lru_cache(_CACHED_SERIES)
def _cached_labels(identity: bytes) -> Labels:
    return tuple(map(_interned, labels_of(identity)))


def _labels(identity: bytes) -> Labels:
    """Decode a series identity into its labels. The results for short identities are cached."""
    return _cached_labels(identity) if len(identity) <= _MAX_CACHED_IDENTITY_BYTES else labels_of(identity)


class StoredSamples(PagedSource):
    """A per-request :class:`ingest.promql.series.SeriesSource` for stored metrics."""

    def __init__(self, querier: Callable[[], Querier], tenants: tuple[str, ...]) -> None:
        """Create the source. ``querier`` is a factory for the querier of metric blocks, and is called only
        when needed.
        """
        self._querier = querier
        self._tenants = tenants

    def select(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> Series:
        """Return the series that match any of the matcher lists, with their samples in ``start_ms < time <= end_ms``.

        Raises QueryError, QueryRejectedError and UnavailableError.
        """
        return joined(
            [
                self._series(tenant, self._samples(tenant, alternatives, start_ms + 1, end_ms))
                for tenant in self._tenants
            ]
        )

    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield the result of :meth:`select` in pages, with only a few pages in memory at a time.

        Usually there are few samples, and the sources return all of them in reply to the first request. If there are
        too many, the sources return only sample counts for ranges of series. The samples are then fetched one range at
        a time.
        """
        first = Page(ALL_SERIES, length_ms, step_ms, end_ms, most=PAGE_SAMPLES * 3 // 2)
        for tenant in self._tenants:
            arguments = tenant, alternatives, start_ms + 1, end_ms, ReadOp.SAMPLES, ()
            replies = self._fetch(*arguments, first)
            if not any(reply.weights for reply in replies):
                yield self._series(tenant, _merged(replies))
                continue
            series_ranges, replies = _series_ranges(replies), []
            pages = [
                msgspec.structs.replace(first, series_range=series_range, most=0) for series_range in series_ranges
            ]
            for replies in _read_ahead(partial(self._fetch, *arguments), pages):
                yield self._series(tenant, _merged(replies))

    def label_sets(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, names: Sequence[str] = ()
    ) -> set[Labels]:
        """Return the label sets of the matching series, reduced to ``names`` if given."""
        return {
            self._labelled(labels, tenant)
            for tenant in self._tenants
            for labels in distinct_labels(
                self._fetch(tenant, alternatives, start_ms, end_ms, ReadOp.SAMPLE_SERIES, names)
            )
        }

    def metadata(self, start_ms: int, end_ms: int) -> dict[str, list[dict[str, str]]]:
        """Return the type, help and unit of each metric, as reported by senders during the range."""
        found: dict[str, list[dict[str, str]]] = {}
        for labels in sorted(self.label_sets([[Matcher(METRIC_NAME_LABEL, "=", METADATA)]], start_ms, end_ms)):
            fields = {"type": "unknown", "help": "", "unit": "", **dict(labels)}
            found.setdefault(fields["metric"], []).append({name: fields[name] for name in ("type", "help", "unit")})
        return found

    def exemplars(
        self, alternatives: Alternatives, start_ms: int, end_ms: int
    ) -> dict[Labels, list[tuple[int, float, dict[str, str]]]]:
        """Return the exemplars of each matching series as (timestamp, value, exemplar labels), in time order."""
        wanted = [of_exemplars(matchers) for matchers in alternatives]
        found: dict[Labels, list[tuple[int, float, dict[str, str]]]] = {}
        for tenant in self._tenants:
            samples = self._samples(tenant, wanted, start_ms, end_ms)[0]
            identities = np.repeat(np.arange(len(samples.series)), samples.counts).tolist()
            for row, time_ms, value in zip(identities, samples.times_ms.tolist(), samples.values.tolist(), strict=True):
                series, own = exemplar_of(labels_of(samples.series[row]))
                found.setdefault(self._labelled(series, tenant), []).append((time_ms, value, own))
        return {labels: sorted(some, key=lambda exemplar: exemplar[0]) for labels, some in sorted(found.items())}

    def count(self, matchers: Sequence[Matcher], start_ms: int, end_ms: int) -> tuple[int, bool]:
        """Return the number of matching samples, and whether that number is exact.

        If there are too many samples to fetch, the number is the largest count that any single source reported.
        """
        found, is_all = 0, True
        for tenant in self._tenants:
            replies = self._fetch(tenant, [matchers], start_ms, end_ms, ReadOp.SAMPLES)
            if _are_too_many(replies):
                found, is_all = found + max(reply.rows for reply in replies), False
            else:
                found += sum(
                    map(
                        len,
                        merged_by_kind(decode_sample_reply(encoded) for reply in replies for encoded in reply.samples),
                    )
                )
        return found, is_all

    def _samples(self, tenant: str, alternatives: Alternatives, start_ms: int, end_ms: int) -> list[Samples[Any]]:
        """Return the merged float samples of all sources, followed by the histograms if there are any."""
        return _merged(self._fetch(tenant, alternatives, start_ms, end_ms, ReadOp.SAMPLES))

    def _series(self, tenant: str, kinds: Sequence[Samples[Any]]) -> Series:
        floats, *others = kinds
        found = Series(self._labels_of(floats, tenant), floats.offsets, floats.times_ms, floats.values)
        for histograms in others:
            found = found.with_histograms(
                self._labels_of(histograms, tenant), histograms.offsets, histograms.times_ms, histograms.values
            )
        return found

    def _fetch(
        self,
        tenant: str,
        alternatives: Alternatives,
        start_ms: int,
        end_ms: int,
        op: ReadOp,
        names: Sequence[str] = (),
        page: Page = ALL_AT_ONCE,
    ) -> list[ReadReply]:
        """Return the replies of all sources. Selectors that name a profile metric are skipped."""
        replies: list[ReadReply] = []
        for matchers in alternatives:
            named = [matcher.value for matcher in matchers if (matcher.name, matcher.op) == (METRIC_NAME_LABEL, "=")]
            if start_ms <= end_ms and METRICS.keys().isdisjoint(named):
                shown = () if named else (Matcher(METRIC_NAME_LABEL, "!~", "|".join(_HIDDEN)),)
                selection = Selection((tenant,), (*matchers, *shown), None, max(1, start_ms), max(1, end_ms))
                found = whole(self._querier().samples(selection, op, names, page))
                replies.extend(found)
        return replies

    def _labels_of(self, samples: Samples[Any], tenant: str) -> list[Labels]:
        return [self._labelled(_labels(series), tenant) for series in samples.series]

    def _labelled(self, labels: Labels, tenant: str) -> Labels:
        return with_label(labels, TENANT_LABEL, tenant) if len(self._tenants) > 1 else labels


def _read_ahead(fetch: Callable[[Page], list[ReadReply]], pages: Sequence[Page]) -> Iterator[list[ReadReply]]:
    """Yield the replies for each page while prefetching the following pages."""
    readers = ThreadPoolExecutor(_PAGES_AHEAD, "pages")
    coming: deque[Future[list[ReadReply]]] = deque()
    try:
        for page in pages:
            coming.append(readers.submit(copy_context().run, call_and_charge, partial(fetch, page)))
            if len(coming) > _PAGES_AHEAD:
                yield coming.popleft().result()
        while coming:
            yield coming.popleft().result()
    finally:
        readers.shutdown(cancel_futures=True)


def _are_too_many(replies: Sequence[ReadReply]) -> bool:
    """Return whether any source omitted samples because there were too many.

    The result is also True if a worker omitted the samples of only some of its blocks.
    """
    return any(reply.rows > sum(int(i64_column(encoded.count).sum()) for encoded in reply.samples) for reply in replies)


def _merged(replies: Sequence[ReadReply]) -> list[Samples[Any]]:
    """Return the merged float samples of all replies, followed by the histograms if there are any.

    Raises TooManySamplesError.
    """
    if _are_too_many(replies):
        problem = f"the selectors match more than {MAX_SAMPLES} samples or buckets for one step"
        raise TooManySamplesError(f"{problem}; choose fewer series or a shorter range")
    return merged_by_kind(decode_sample_reply(encoded) for reply in replies for encoded in reply.samples)


def _series_ranges(replies: Sequence[ReadReply]) -> list[SeriesRange]:
    """Divide the sorted series into one range per page, based on the sample counts in the sources' replies."""
    weights = [weight for reply in replies for weight in reply.weights]
    for found in (decode_sample_reply(encoded) for reply in replies for encoded in reply.samples):
        weights += zip(found.series, np.diff(found.weights).tolist(), strict=True)
    lasts = [last for last, _ in in_runs(weights, PAGE_SAMPLES)]
    return [SeriesRange(*ends) for ends in pairwise([b"", *lasts[:-1], b""])]


class AllMetrics(PagedSource):
    """Combines stored metrics and profile metrics into one source."""

    def __init__(self, profiles: ProfileMetrics, stored: StoredSamples) -> None:
        self._profiles = profiles
        self.stored = stored

    def select(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> Series:
        """Return the matching series from both sources."""
        return joined([source.select(alternatives, start_ms, end_ms) for source in (self._profiles, self.stored)])

    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield the profile metrics, if any match, and then the pages of stored metrics."""
        if (found := self._profiles.select(alternatives, start_ms, end_ms)).labels:
            yield found
        yield from self.stored.pages(alternatives, start_ms, end_ms, step_ms, length_ms)

    def summed(self, matchers: Sequence[Matcher], is_retained: Callable[[str], bool]) -> AllMetrics:
        """Return a source that lets the ingesters and workers add up ``profile_value``."""
        return AllMetrics(self._profiles.summed(is_retained), self.stored)

    def label_sets(self, alternatives: Alternatives, start_ms: int, end_ms: int, limit: int = 0) -> list[Labels]:
        """Return the labels of the series that match. With a ``limit``, profiles beyond that many may be omitted."""
        stored = self.stored.label_sets(alternatives, start_ms, end_ms)
        return sorted(self._profiles.label_sets(alternatives, start_ms, end_ms, limit) | stored)

    def label_names(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> list[str]:
        """Return the label names of the series that match."""
        stored = {name for labels in self.stored.label_sets(alternatives, start_ms, end_ms) for name, _ in labels}
        return sorted(self._profiles.label_names(alternatives, start_ms, end_ms) | stored)

    def label_values(self, alternatives: Alternatives, start_ms: int, end_ms: int, name: str, limit: int) -> list[str]:
        """Return the values of one label in the series that match. ``limit`` is as in :meth:`label_sets`."""
        values = self._profiles.label_values(alternatives, start_ms, end_ms, name, limit)
        stored = self.stored.label_sets(alternatives, start_ms, end_ms)
        values.update(value for labels in stored for label, value in labels if label == name)
        return sorted(values)


def joined(parts: Sequence[Series]) -> Series:
    """Concatenate disjoint sets of series."""
    present = [part for part in parts if part.labels]
    if len(present) <= 1:
        return (present or parts)[0]
    ends = np.cumsum([0, *(len(part.times_ms) for part in parts)])
    return Series(
        [labels for part in parts for labels in part.labels],
        np.concatenate([[0], *(part.offsets[1:] + end for part, end in zip(parts, ends[:-1], strict=True))]).astype(
            np.int64
        ),
        np.concatenate([part.times_ms for part in parts]),
        np.concatenate([part.values for part in parts]),
        IndexedHistograms.joined(parts),
    )
