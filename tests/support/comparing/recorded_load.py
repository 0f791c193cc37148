"""Splits successive profiles of real processes into two releases, optionally with a slower function in the second.

``tests/recordings/varying_load.parquet`` was recorded by :mod:`tests.bench.varying_load`: six processes for ten hours,
with one profile per minute.
"""

from __future__ import annotations

import random
from functools import cache
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
from numpy.typing import NDArray

from ingest.profiles.comparison_side import Side
from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.stacks.columns import StackProfile
from tests.support.profiles.stack_model import build_profile, node_path, plain

RECORDING = Path(__file__).resolve().parents[2] / "recordings" / "varying_load.parquet"
MINUTES_OF_STEP = 2
#: The value of one sample. Samples of a slowed function are scaled up by a fraction of this.
SAMPLE = 1000


class RecordedLoad:
    """The recording as matrices."""

    def __init__(self, path: Path = RECORDING) -> None:
        table = pq.read_table(path)
        stacks = table["stack"].combine_chunks()
        self.stacks = [tuple(text.split(";")) for text in stacks.dictionary.to_pylist()]
        self.functions = sorted({name for stack in self.stacks for name in stack})
        numbers = {name: at for at, name in enumerate(self.functions)}
        pods, minutes = (table[name].to_numpy().astype(int) for name in ("pod", "minute"))
        self.pods, self.minutes = pods.max() + 1, minutes.max() + 1
        self.samples = np.zeros((self.pods, self.minutes, len(self.stacks)), np.int64)
        self.samples[pods, minutes, stacks.indices.to_numpy()] = table["samples"].to_numpy()
        self.on_stack = np.zeros((len(self.stacks), len(self.functions)), np.int64)
        for at, stack in enumerate(self.stacks):
            self.on_stack[at, [numbers[name] for name in stack]] = 1
        self.symbols = build_profile([(plain(*stack), 1) for stack in self.stacks]).symbols
        node_of = {node_path(self.symbols, node): node for node in range(self.symbols.node_count)}
        self.node = np.array([node_of[plain(*stack)] for stack in self.stacks])

    def share(self, function: str) -> float:
        """Return the fraction of all samples that have the function on their stack."""
        on_it = self.on_stack[:, self.functions.index(function)]
        return float((self.samples @ on_it).sum() / self.samples.sum())

    def slower(self, function: str, points: float) -> NDArray[np.float64]:
        """Return per-stack cost factors that raise the function's share by ``points`` percentage points."""
        share = self.share(function)
        wanted = share + points / 100
        factor = wanted * (1 - share) / (share * (1 - wanted))
        return 1 + (factor - 1) * self.on_stack[:, self.functions.index(function)]

    def side(self, pods: list[int], start: int, minutes: int, cost: NDArray[np.float64] | float = 1.0) -> Side:
        """Return the activity of some processes from a given minute on, as a query result."""
        samples = self.samples[pods, start : start + minutes]
        values = np.rint(samples * cost * SAMPLE).astype(np.int64)
        node_self = np.zeros(self.symbols.node_count, np.int64)
        np.add.at(node_self, self.node, values.sum(axis=(0, 1)))
        steps = np.add.reduceat(values.sum(axis=0), range(0, minutes, MINUTES_OF_STEP))
        rows = np.concatenate((steps, values.sum(axis=1))) @ self.on_stack
        wholes = np.concatenate((steps, values.sum(axis=1))).sum(axis=1)
        table = np.column_stack((rows, wholes))
        cells = np.array([*range(len(steps)), *(-1 - pod for pod in pods)])
        cell, function = np.nonzero(table)
        sums = FunctionSums(self.functions, cells[cell], function, table[cell, function])
        return Side(StackProfile(self.symbols, node_self), [sums], len(pods) * minutes)

    def releases(
        self, rng: random.Random, pods: int, minutes: int, cost: NDArray[np.float64] | float = 1.0
    ) -> tuple[Side, Side]:
        """Return two consecutive releases, each on its own random subset of the processes."""
        start = rng.randrange(self.minutes - 2 * minutes + 1)
        chosen = [rng.sample(range(self.pods), pods) for _ in range(2)]
        return self.side(chosen[0], start, minutes), self.side(chosen[1], start + minutes, minutes, cost)


@cache
def recorded_load() -> RecordedLoad:
    """Return the recording, read once."""
    return RecordedLoad()
