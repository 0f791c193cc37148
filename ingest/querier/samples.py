"""Stored metrics for queries in PromQL, alone and together with those that profiles amount to."""

from __future__ import annotations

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
from ingest.reading.messages import ALL_AT_ONCE, Page, ReadOp, ReadReply, distinct_labels, i64_column
from ingest.reading.samples import MAX_SAMPLES, decoded, in_runs
from ingest.storage.metrics.exemplars import EXEMPLAR, exemplar_of, of_exemplars
from ingest.storage.metrics.order import ALL_SERIES, SeriesRange
from ingest.storage.metrics.samples import METADATA, Samples, labels_of, merged_by_kind

#: Says whose a series is when several tenants are asked together, as in Mimir.
TENANT_LABEL: Final = "__tenant_id__"
#: Names of series that are not for queries.
_HIDDEN: Final = frozenset({METADATA, EXEMPLAR})
#: Samples of a page, copies included. Below what a source sends at once, because the weights of series are estimates.
PAGE_SAMPLES: Final = 2_000_000
#: Pages that are asked for while one is evaluated: a source reads one while the other is on its way.
_PAGES_AHEAD: Final = 2

#: Series whose labels are kept, because pages and rules ask for the same ones again and again: some 15 MiB. Those with
#: longer labels are left out.
_KEPT_SERIES: Final = 1 << 14
_KEPT_BYTES: Final = 1024


@lru_cache(_KEPT_SERIES)
def _one_copy(pair: tuple[str, str]) -> tuple[str, str]:
    return pair


@lru_cache(_KEPT_SERIES)
def _kept_labels(identity: bytes) -> Labels:
    return tuple(map(_one_copy, labels_of(identity)))


def _labels(identity: bytes) -> Labels:
    """Return the labels of an identity, which are remembered."""
    return _kept_labels(identity) if len(identity) <= _KEPT_BYTES else labels_of(identity)


class StoredSamples(PagedSource):
    """A source of series for one request: see :class:`ingest.promql.series.SeriesSource`."""

    def __init__(self, querier: Callable[[], Querier], tenants: tuple[str, ...]) -> None:
        """``querier`` reads the blocks of metrics; it is asked for when a query needs it."""
        self._querier = querier
        self._tenants = tenants

    def select(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> Series:
        """Return the series that match all of any of the alternatives, with samples of ``start_ms < time <= end_ms``.

        Raises QueryError, QueryRejectedError and UnavailableError.
        """
        return joined(
            [self._series(one, self._samples(one, alternatives, start_ms + 1, end_ms)) for one in self._tenants]
        )

    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield the same in pages, of which few are in memory at a time.

        Sources answer the first question with their samples if these are few, which is the usual case. Otherwise they
        say how many each run of series has, and are asked for one stretch of series after the other.
        """
        first = Page(ALL_SERIES, length_ms, step_ms, end_ms, most=PAGE_SAMPLES * 3 // 2)
        for tenant in self._tenants:
            asked = tenant, alternatives, start_ms + 1, end_ms, ReadOp.SAMPLES, ()
            replies = self._asked(*asked, first)
            if not any(reply.weights for reply in replies):
                yield self._series(tenant, _merged(replies))
                continue
            stretches, replies = _stretches(replies), []
            pages = [msgspec.structs.replace(first, stretch=stretch, most=0) for stretch in stretches]
            for stretch, replies in zip(stretches, _read_ahead(partial(self._asked, *asked), pages), strict=True):
                yield self._series(tenant, [_within(one, stretch) for one in _merged(replies)])

    def label_sets(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, names: Sequence[str] = ()
    ) -> set[Labels]:
        """Return the labels of the series that match, or of these the ones with some ``names``."""
        return {
            self._labelled(labels, tenant)
            for tenant in self._tenants
            for labels in distinct_labels(
                self._asked(tenant, alternatives, start_ms, end_ms, ReadOp.SAMPLE_SERIES, names)
            )
        }

    def metadata(self, start_ms: int, end_ms: int) -> dict[str, list[dict[str, str]]]:
        """Return type, help and unit of each metric, as the senders that knew it in the range say."""
        found: dict[str, list[dict[str, str]]] = {}
        for labels in sorted(self.label_sets([[Matcher(METRIC_NAME_LABEL, "=", METADATA)]], start_ms, end_ms)):
            told = {"type": "unknown", "help": "", "unit": "", **dict(labels)}
            found.setdefault(told["metric"], []).append({name: told[name] for name in ("type", "help", "unit")})
        return found

    def exemplars(
        self, alternatives: Alternatives, start_ms: int, end_ms: int
    ) -> dict[Labels, list[tuple[int, float, dict[str, str]]]]:
        """Return time, value and own labels of the exemplars of the series that match, by time."""
        wanted = [of_exemplars(matchers) for matchers in alternatives]
        found: dict[Labels, list[tuple[int, float, dict[str, str]]]] = {}
        for tenant in self._tenants:
            samples = self._samples(tenant, wanted, start_ms, end_ms)[0]
            identities = np.repeat(np.arange(len(samples.series)), samples.counts).tolist()
            for row, time_ms, value in zip(identities, samples.times_ms.tolist(), samples.values.tolist(), strict=True):
                series, own = exemplar_of(labels_of(samples.series[row]))
                found.setdefault(self._labelled(series, tenant), []).append((time_ms, value, own))
        return {labels: sorted(some, key=lambda one: one[0]) for labels, some in sorted(found.items())}

    def count(self, matchers: Sequence[Matcher], start_ms: int, end_ms: int) -> tuple[int, bool]:
        """Return the number of matching samples, and whether that is all: of very many it is the number in the fullest
        source.
        """
        found, is_all = 0, True
        for tenant in self._tenants:
            replies = self._asked(tenant, [matchers], start_ms, end_ms, ReadOp.SAMPLES)
            if _are_too_many(replies):
                found, is_all = found + max(reply.rows for reply in replies), False
            else:
                found += sum(map(len, merged_by_kind(decoded(one) for reply in replies for one in reply.samples)))
        return found, is_all

    def _samples(self, tenant: str, alternatives: Alternatives, start_ms: int, end_ms: int) -> list[Samples[Any]]:
        """Return the floats that all sources have together, and their histograms if there are any."""
        return _merged(self._asked(tenant, alternatives, start_ms, end_ms, ReadOp.SAMPLES))

    def _series(self, tenant: str, kinds: Sequence[Samples[Any]]) -> Series:
        floats, *others = kinds
        found = Series(self._labels_of(floats, tenant), floats.offsets, floats.times_ms, floats.values)
        for one in others:
            found = found.with_histograms(self._labels_of(one, tenant), one.offsets, one.times_ms, one.values)
        return found

    def _asked(
        self,
        tenant: str,
        alternatives: Alternatives,
        start_ms: int,
        end_ms: int,
        op: ReadOp,
        names: Sequence[str] = (),
        page: Page = ALL_AT_ONCE,
    ) -> list[ReadReply]:
        """Return the replies of all sources; none where only profiles can have the series."""
        replies: list[ReadReply] = []
        for matchers in alternatives:
            named = [one.value for one in matchers if (one.name, one.op) == (METRIC_NAME_LABEL, "=")]
            if start_ms <= end_ms and METRICS.keys().isdisjoint(named):
                shown = () if named else (Matcher(METRIC_NAME_LABEL, "!~", "|".join(_HIDDEN)),)
                selection = Selection((tenant,), (*matchers, *shown), None, max(1, start_ms), max(1, end_ms))
                found = whole(self._querier().samples(selection, op, names, page))
                replies.extend(found)
        return replies

    def _labels_of(self, samples: Samples[Any], tenant: str) -> list[Labels]:
        return [self._labelled(_labels(one), tenant) for one in samples.series]

    def _labelled(self, labels: Labels, tenant: str) -> Labels:
        return with_label(labels, TENANT_LABEL, tenant) if len(self._tenants) > 1 else labels


def _read_ahead(ask: Callable[[Page], list[ReadReply]], pages: Sequence[Page]) -> Iterator[list[ReadReply]]:
    """Yield the replies to each page, and have sources read the next ones meanwhile."""
    readers = ThreadPoolExecutor(_PAGES_AHEAD, "pages")
    coming: deque[Future[list[ReadReply]]] = deque()
    try:
        for page in pages:
            coming.append(readers.submit(copy_context().run, ask, page))
            if len(coming) > _PAGES_AHEAD:
                yield coming.popleft().result()
        while coming:
            yield coming.popleft().result()
    finally:
        readers.shutdown(cancel_futures=True)


def _are_too_many(replies: Sequence[ReadReply]) -> bool:
    """Return whether a source has left out samples; that of the bucket may have done so for some of its blocks."""
    return any(reply.rows > sum(int(i64_column(one.count).sum()) for one in reply.samples) for reply in replies)


def _merged(replies: Sequence[ReadReply]) -> list[Samples[Any]]:
    """Return the floats of all replies, and their histograms if there are any. Raises TooManySamplesError."""
    if _are_too_many(replies):
        asked = f"the selectors match more than {MAX_SAMPLES} samples or buckets for one step"
        raise TooManySamplesError(f"{asked}; choose fewer series or a shorter range")
    return merged_by_kind(decoded(one) for reply in replies for one in reply.samples)


def _stretches(replies: Sequence[ReadReply]) -> list[SeriesRange]:
    """Return all series that there can be, cut into pages by what sources have said or sent."""
    weights = [one for reply in replies for one in reply.weights]
    for found in (decoded(one) for reply in replies for one in reply.samples):
        weights += zip(found.series, np.diff(found.weights).tolist(), strict=True)
    lasts = [last for last, _ in in_runs(weights, PAGE_SAMPLES)]
    return [SeriesRange(*ends) for ends in pairwise([b"", *lasts[:-1], b""])]


def _within(samples: Samples[Any], stretch: SeriesRange) -> Samples[Any]:
    """Return the series of a stretch: sources of older versions send all."""
    rows = stretch.rows(samples.series)
    return samples if len(rows) == len(samples.series) else samples.of(rows)


class AllMetrics(PagedSource):
    """Stored metrics and those of profiles as one source."""

    def __init__(self, profiles: ProfileMetrics, stored: StoredSamples) -> None:
        self._profiles = profiles
        self.stored = stored

    def select(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> Series:
        """Return the series that match, as each of the sources does."""
        return joined([one.select(alternatives, start_ms, end_ms) for one in (self._profiles, self.stored)])

    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield the series of profiles, if there are any, and the pages of stored ones."""
        if (found := self._profiles.select(alternatives, start_ms, end_ms)).labels:
            yield found
        yield from self.stored.pages(alternatives, start_ms, end_ms, step_ms, length_ms)

    def label_sets(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> list[Labels]:
        """Return the labels of the series that match."""
        stored = self.stored.label_sets(alternatives, start_ms, end_ms)
        return sorted({*self._profiles.label_sets(alternatives, start_ms, end_ms), *stored})


def joined(parts: Sequence[Series]) -> Series:
    """Return the series of all parts, which have none in common."""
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
