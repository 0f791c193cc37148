"""Native and classic histograms of the same observations, compared in one process: ``make bench ARGS=histograms``.

An hour of each kind is decoded from remote write, appended to a head, written as a block and queried from the block.
All times are CPU times.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from ingest.metrics.histograms import KEY_BASE
from ingest.metrics.remote_write import read_version_1
from ingest.metrics.sent_samples import SentSamples
from ingest.profiles.labels.selector import Matcher
from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.parser import parse
from ingest.promql.series import Series
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.metrics.block import SampleBlock, write_samples
from ingest.storage.metrics.head import SampleHead
from ingest.storage.metrics.record import decode_samples, encode_samples
from ingest.storage.metrics.samples import Samples, identity_of, labels_of, merged_by_kind
from tests.bench.bench_end_to_end import show
from tests.bench.size import sized
from tests.support.promql.histograms import Histogram
from tests.support.writing.native_histograms import message
from tests.support.writing.remote_write import field, series

STEP_MS = 15_000
STEPS = 240
BUCKETS = 40
QUERIES = {
    "native": "histogram_quantile(0.9, sum by (job) (rate(wait[5m])))",
    "classic": "histogram_quantile(0.9, sum by (job, le) (rate(wait_bucket[5m])))",
}


def scrapes(kind: str, pods: int) -> Iterator[bytes]:
    """Yield a request for each step."""
    chance, counts = np.random.default_rng(1), np.zeros((pods, BUCKETS))
    rates = 20 * np.exp(-(np.linspace(-2.5, 2.5, BUCKETS) ** 2))
    bounds = [*map(str, 2 ** (np.arange(BUCKETS - 1) / 8)), "+Inf"]
    for step in range(STEPS):
        counts += chance.poisson(rates, counts.shape)
        parts = []
        for pod, row in enumerate(counts):
            labels = {"job": f"service-{pod % 10}", "pod": f"pod-{pod}"}
            if kind == "native":
                buckets = {KEY_BASE + index: count for index, count in enumerate(row.tolist())}
                one = Histogram(3, count=row.sum(), sum=row.sum() * chance.random(), buckets=buckets)
                parts.append(series({"__name__": "wait", **labels}, [], field(4, message(one, step * STEP_MS))))
            else:
                for bound, count in zip(bounds, row.cumsum().tolist(), strict=True):
                    parts.append(series({"__name__": "wait_bucket", **labels, "le": bound}, [(step * STEP_MS, count)]))
        yield b"".join(parts)


class Stored:
    """A block as the source of a query."""

    def __init__(self, block: Block) -> None:
        self._block = SampleBlock(block, caches_series=True)

    def select(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        floats, *others = merged_by_kind(self._block.read(alternatives[0], start_ms + 1, end_ms))
        found = Series(list(map(labels_of, floats.series)), floats.offsets, floats.times_ms, floats.values)
        for one in others:
            found = found.with_histograms(list(map(labels_of, one.series)), one.offsets, one.times_ms, one.values)
        return found


def cpu_ms(work: Callable[[], object]) -> float:
    """Return the minimum CPU time of several runs."""
    took = []
    for _ in range(4):
        started = time.process_time()
        work()
        took.append(time.process_time() - started)
    return 1e3 * min(took)


def measure(kind: str, pods: int, folder: Path) -> None:
    requests = list(scrapes(kind, pods))
    first = read_version_1(requests[0])
    assert isinstance(first, SentSamples)
    identities = [identity_of(first.labels_of(key)) for key in first.keys]

    def filled() -> SampleHead:
        head = SampleHead("head", "team", "ingester", 1)
        for request in requests:
            sent: Any = read_version_1(request)
            sent = sent.histograms or sent
            head.append(
                decode_samples(encode_samples("team", Samples(identities, sent.offsets, sent.times_ms, sent.values)))
            )
        return head

    head, count = filled(), pods * STEPS
    meta = write_samples(list(head.read((), 0, 2**62)), BlockIdentity(f"01K{1:023d}", "team", "ingester", 1), folder)
    evaluator = Evaluator(Stored(Block.open(folder / meta.ulid)), Range(300_000, STEPS * STEP_MS, 60_000))
    show(f"{kind} histogram: request to head", 1e3 * cpu_ms(filled) / count, "us")
    show(f"{kind} histogram: in a head", head.memory_bytes / count, "B")
    show(f"{kind} histogram: in a block", meta.size_bytes / count, "B")
    show(f"{kind} histograms: quantile of an hour", cpu_ms(lambda: evaluator.evaluate(parse(QUERIES[kind]))), "ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=sized(200, 2))
    pods = parser.parse_args().pods
    for kind in QUERIES:
        with tempfile.TemporaryDirectory() as folder:
            measure(kind, pods, Path(folder))


if __name__ == "__main__":
    main()
