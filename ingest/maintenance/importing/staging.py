"""Sorts samples into blocks in bounded memory: sorted runs are written to disk and merged by the compaction code."""

import shutil
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import numpy as np

from ingest.promql.series import Labels
from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.merge.samples import compact_metrics
from ingest.storage.metrics.block import write_samples
from ingest.storage.metrics.samples import Samples, merged_by_kind
from phlareweb.common.time_units import MS_PER_DAY, NS_PER_DAY, NS_PER_HOUR

#: Maximum size of a daily block, as in compaction. The size is limited because a query for a single hour reads the
#: whole block.
_DAY_BYTES: Final = 128 << 20


@dataclass(frozen=True, slots=True)
class MemoryLimits:
    """Limits on the memory that an import uses."""

    #: Maximum buffered float samples per run; histograms count by their size in floats. Sorting takes about 80 bytes
    #: per float.
    samples: int = 1 << 21
    series: int = 100_000
    runs: int = 32  #: maximum runs merged at once


class Staging:
    """Stages the samples of one source in a private folder, and turns them into blocks."""

    def __init__(
        self, folder: Path, identity: BlockIdentity, new_ulid: Callable[[], str], limits: MemoryLimits
    ) -> None:
        """Create the staging area. Each sorted run gets a copy of ``identity`` with a new ULID."""
        self._folder = folder
        self._identity = identity
        self._new_ulid = new_ulid
        self._limits = limits
        self._waiting: list[Samples[Any]] = []
        self._runs: dict[int, list[BlockMeta]] = defaultdict(list)  # by day

    def add(self, samples: Samples[Any]) -> None:
        """Buffer sorted samples. When the buffer is full, write it to disk as a sorted run."""
        self._waiting.append(samples)
        series = sum(len(samples.series) for samples in self._waiting)
        if sum(samples.weight for samples in self._waiting) >= self._limits.samples or series >= self._limits.series:
            self._write()

    def days(self, rule_for: Callable[[Labels], str]) -> Iterator[tuple[Sequence[BlockMeta], float]]:
        """Yield one pair per day: the day's blocks, and the day's fraction of all samples.

        A day's blocks are deleted when the iterator advances.
        """
        self._write()
        all_samples = sum(run.stats.samples for runs in self._runs.values() for run in runs)
        for _, runs in sorted(self._runs.items()):
            share = sum(run.stats.samples for run in runs) / all_samples
            most = self._limits.runs
            while len(runs) > most:
                runs[:] = [*runs[most:], *self._merge_runs(runs[:most], NS_PER_DAY, lambda _: "")]
            # Compaction merges hourly blocks but never daily blocks, so write a partial day as hourly blocks.
            span_ns = max(run.max_time_ns for run in runs) - min(run.min_time_ns for run in runs)
            is_day = span_ns >= NS_PER_DAY // 2 and sum(run.size_bytes for run in runs) <= _DAY_BYTES
            blocks = self._merge_runs(runs, NS_PER_DAY if is_day else NS_PER_HOUR, rule_for)
            yield blocks, share
            self._remove(blocks)

    def _write(self) -> None:
        kinds, self._waiting = merged_by_kind(self._waiting), []
        days = [samples.times_ms // MS_PER_DAY for samples in kinds]
        for day in np.flatnonzero(np.bincount(np.concatenate(days))).tolist():
            of_day = [samples.where(of_each == day) for samples, of_each in zip(kinds, days, strict=True)]
            self._runs[day].append(write_samples(of_day, replace(self._identity, ulid=self._new_ulid()), self._folder))

    def _merge_runs(
        self, runs: Sequence[BlockMeta], window_ns: int, rule_for: Callable[[Labels], str]
    ) -> Sequence[BlockMeta]:
        blocks = [Block.open(self._folder / run.ulid) for run in runs]
        made = compact_metrics(blocks, window_ns, self._folder, self._new_ulid, rule_for=rule_for)
        self._remove(runs)
        return made

    def _remove(self, blocks: Sequence[BlockMeta]) -> None:
        for block in blocks:
            shutil.rmtree(self._folder / block.ulid)
