"""Runs metric sample requests on parts. Ingesters and block workers share this code.

Replicas of a sample are identical, so the result is the union of all parts and sources. No planning or digest
comparison is needed.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final, Protocol

import numpy as np
import pyarrow as pa

from ingest.metrics.histograms import Histograms
from ingest.profiles.labels.selector import Matcher, matchers_from_json
from ingest.profiles.stacks.columns import Labels
from ingest.query_executor.messages import (
    ReadOp,
    ReadReply,
    ReadRequest,
    SamplesReply,
    encode_labels,
    i64_bytes,
    i64_column,
)
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.files.errors import StorageError
from ingest.storage.metrics.order import SeriesRange, place_of
from ingest.storage.metrics.samples import Samples, labels_of, merged_by_kind, undeleted
from phlareweb.common.time_units import NS_PER_MS

OF_SAMPLES: Final = frozenset({ReadOp.SAMPLES, ReadOp.SAMPLE_SERIES})
#: Maximum number of float samples per reply (about 50 MiB); histograms count by their size in floats. Above this limit,
#: a source returns only the sample count.
MAX_SAMPLES: Final = 3_000_000
#: Buffered samples are deduplicated across blocks once there are more than this.
_MAX_HELD: Final = 4 * MAX_SAMPLES
#: Approximate weight of each run of series in a ``weights`` reply.
_RUN_WEIGHT: Final = 20_000
_ZSTD: Final = pa.Codec("zstd", compression_level=1)


class SamplePart(Protocol):
    """Readable samples of one tenant: a head or a block."""

    @property
    def part_id(self) -> str:
        """ULID. A block has the same id as the head that it was written from."""

    @property
    def min_time_ns(self) -> int:
        """Time of the earliest sample."""

    @property
    def max_time_ns(self) -> int:
        """Time of the latest sample, inclusive."""

    def label_sets(self, matchers: Sequence[Matcher]) -> Iterator[Labels]:
        """Yield the labels of the series that satisfy all matchers."""

    def read(
        self, matchers: Sequence[Matcher], start_ms: int, end_ms: int, series_range: SeriesRange = ...
    ) -> Iterator[Samples[Any]]:
        """Yield the samples of the series that satisfy all matchers, with ``start_ms <= time <= end_ms``."""

    def weights(self, matchers: Sequence[Matcher], start_ms: int, end_ms: int) -> Iterator[tuple[bytes, float]]:
        """Estimate the memory size of the samples that :meth:`read` would yield.

        Yields one pair for each batch of consecutive series: the identity of the batch's last series, and the batch's
        memory size (its *weight*).
        """


def execute_sample_read(request: ReadRequest, parts: Iterable[SamplePart], damaged: list[str]) -> ReadReply:
    """Run one request on ``parts``.

    ``damaged`` lists the parts that could not be opened. The list may grow while ``parts`` is being iterated.
    """
    wanted = (part for part in parts if part.min_time_ns < request.end_ns and part.max_time_ns >= request.start_ns)
    return (_samples if request.op is ReadOp.SAMPLES else _series)(request, wanted, damaged)


def _samples(request: ReadRequest, parts: Iterator[SamplePart], damaged: list[str]) -> ReadReply:
    matchers, page = matchers_from_json(request.matchers), request.page
    found: list[Samples[Any]] = []
    read: list[SamplePart] = []
    held = 0
    for part in parts:
        check_wanted()
        deleted = [deletion for deletion in request.deleted if deletion.overlaps(part.min_time_ns, part.max_time_ns)]
        try:
            for batch in part.read(matchers, *_range_ms(request), page.series_range):
                found.append(undeleted(batch.in_windows(page.end_ms, page.step_ms, page.length_ms), deleted))
                held += found[-1].weight
                if 0 < page.most < held:
                    return _weights(request, chain(read, [part], parts), damaged)
                if held > _MAX_HELD:
                    found = merged_by_kind(found)
                    held = sum(kind.weight for kind in found)
                    if held > MAX_SAMPLES:
                        return ReadReply(rows=sum(map(len, found)), damaged=damaged)
            read.append(part)
        except StorageError as error:
            damaged.append(f"{part.part_id} {error}")
    kinds = merged_by_kind(found)
    is_small = sum(kind.weight for kind in kinds) <= MAX_SAMPLES
    samples = list(map(_encode_sample_reply, kinds)) if is_small else []
    whole = [part.part_id for part in read]
    return ReadReply(rows=sum(map(len, kinds)), damaged=damaged, samples=samples, whole=whole)


def _weights(request: ReadRequest, parts: Iterable[SamplePart], damaged: list[str]) -> ReadReply:
    """Return a reply that estimates how the requested samples are distributed over the series."""
    matchers, page = matchers_from_json(request.matchers), request.page
    share = page.length_ms / page.step_ms if 0 < page.length_ms < page.step_ms else 1.0
    found: list[tuple[bytes, float]] = []
    read = []
    for part in parts:
        check_wanted()
        try:
            found += [(last, weight * share) for last, weight in part.weights(matchers, *_range_ms(request))]
            read.append(part.part_id)
        except StorageError as error:
            damaged.append(f"{part.part_id} {error}")
    return ReadReply(damaged=damaged, weights=in_runs(found, _RUN_WEIGHT), whole=read)


def in_runs(weights: Iterable[tuple[bytes, float]], most: int) -> list[tuple[bytes, int]]:
    """Sort batches of series, and merge adjacent batches as long as their combined size stays within a limit.

    Each entry of ``weights`` describes one batch: the identity of its last series, and the memory size of its samples.
    ``most`` is the size limit.
    """
    by_last: dict[bytes, float] = {}
    for last, weight in weights:
        by_last[last] = by_last.get(last, 0) + weight
    runs: list[tuple[bytes, int]] = []
    for last in sorted(by_last, key=place_of):
        weight = round(by_last[last])
        if runs and runs[-1][1] + weight <= most:
            weight += runs.pop()[1]
        runs.append((last, weight))
    return runs


def _series(request: ReadRequest, parts: Iterator[SamplePart], damaged: list[str]) -> ReadReply:
    matchers, names = matchers_from_json(request.matchers), frozenset(request.labels)
    series: set[Labels] = set()
    read = []
    for part in parts:
        check_wanted()
        deleted = [deletion for deletion in request.deleted if deletion.overlaps(part.min_time_ns, part.max_time_ns)]
        try:
            labels = part.label_sets(matchers)
            if deleted:
                left = (undeleted(samples, deleted) for samples in part.read(matchers, *_range_ms(request)))
                labels = (labels_of(identity) for samples in left for identity in samples.series)
            series.update(_projected(label_set, names) for label_set in labels)
            read.append(part.part_id)
        except StorageError as error:
            damaged.append(f"{part.part_id} {error}")
    return ReadReply(damaged=damaged, series=list(map(encode_labels, sorted(series))), whole=read)


def _range_ms(request: ReadRequest) -> tuple[int, int]:
    """Return the requested range in milliseconds, both ends inclusive."""
    return -(-request.start_ns // NS_PER_MS), (request.end_ns - 1) // NS_PER_MS


def _encode_sample_reply(samples: Samples[Any]) -> SamplesReply:
    """Encode samples for a reply."""
    series, counts = list(samples.series), i64_bytes(samples.counts)
    times = _ZSTD.compress(samples.times_ms, asbytes=True)
    if not samples.are_histograms:
        return SamplesReply(series, counts, times, samples.values.tobytes())
    written = samples.values.to_bytes()
    return SamplesReply(series, counts, times, b"", histograms=(_ZSTD.compress(written, asbytes=True), len(written)))


def decode_sample_reply(reply: SamplesReply) -> Samples[Any]:
    """Decode the samples of a reply."""
    offsets = np.concatenate(([0], np.cumsum(i64_column(reply.count))))
    times = _ZSTD.decompress(reply.time_ms, 8 * int(offsets[-1]))
    if reply.histograms is None:
        return Samples(reply.series, offsets, i64_column(times), np.frombuffer(reply.value, np.float64).copy())
    histograms = Histograms.from_bytes(_ZSTD.decompress(*reply.histograms, asbytes=True))
    return Samples(reply.series, offsets, i64_column(times), histograms)


def _projected(labels: Labels, names: frozenset[str]) -> Labels:
    return tuple(pair for pair in labels if pair[0] in names) if names else labels
