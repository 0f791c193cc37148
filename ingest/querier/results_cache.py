"""Results of range queries in PromQL, kept so that a dashboard that refreshes has only its new steps evaluated.

A step is used again only while nothing has changed that it read, so late samples and deletions count at once. Each
result is kept with the state of the tenant's metrics *before* it was evaluated; the next query compares that with the
state then, and evaluates from the earliest difference on.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

import numpy as np
import promql_parser as ast

from ingest.promql.evaluate import DEFAULTS, Evaluator, Range, Value
from ingest.promql.series import Vector
from ingest.promql.syntax import reach_ms, reads_profiles, selectors
from ring.core.cache import SizeBoundedCache

#: For all results of a process, and for one: a single large one must not push out those of all dashboards.
KEPT_BYTES: Final = 32 << 20
_MAX_RESULT_BYTES: Final = KEPT_BYTES // 8
#: After this a result is evaluated anew as a whole. It bounds what a Redis that lost its last writes can hide.
MAX_AGE_SECONDS: Final = 600.0
#: What a label takes beside its texts, and a result beside its series.
_LABEL_BYTES, _RESULT_BYTES = 120, 2000

#: A block or a deletion: what tells it from others, and its first and last millisecond.
Stored = tuple[Hashable, int, int]


class DataVersion(NamedTuple):
    """What a tenant's metrics in some range are at one moment, as far as is needed to see that they changed."""

    ring: Hashable  #: changes when an ingester comes, goes or starts again
    stored: frozenset[Stored]
    mark: int  #: stands for the writes so far
    written_ms: int | None  #: no sample written since the mark that was asked about is earlier; None if none was


class DataVersions(Protocol):
    """Source of states."""

    def __call__(self, tenant: str, start_ms: int, end_ms: int, mark: int) -> DataVersion | None:
        """Return the state of a range; None if changes in it would not be seen. Raises UnavailableError."""


@dataclass(frozen=True, slots=True)
class _CacheEntry:
    """The result of one query."""

    when: Range
    reach_ms: int  #: how far before a step it read
    vector: Vector
    infos: tuple[str, ...]
    state: DataVersion
    since_seconds: float  #: when its oldest step was evaluated

    def valid(self, when: Range, state: DataVersion) -> Vector | None:
        """Return its values at the first steps of a range, as many as still hold."""
        if state.ring != self.state.ring or when.start_ms < self.when.start_ms:
            return None
        first_read_ms = when.start_ms - self.reach_ms
        changed = [first for _, first, last in state.stored ^ self.state.stored if last >= first_read_ms]
        if state.written_ms is not None:
            changed.append(state.written_ms)
        end_ms = min(when.end_ms, self.when.end_ms, *[one - 1 for one in changed])
        if end_ms < when.start_ms:
            return None
        if (when.start_ms, end_ms) == (self.when.start_ms, self.when.end_ms):
            return self.vector
        first = (when.start_ms - self.when.start_ms) // when.step_ms
        steps = slice(first, (end_ms - self.when.start_ms) // when.step_ms + 1)
        return Vector(self.vector.labels, self.vector.values[:, steps], self.vector.present[:, steps])


class ResultsCache:
    """The results of one process. Thread-safe."""

    def __init__(self, states: DataVersions, clock_seconds: Callable[[], float], max_bytes: int = KEPT_BYTES) -> None:
        self._states = states
        self._clock_seconds = clock_seconds
        self._kept = SizeBoundedCache[Hashable, _CacheEntry](max_bytes)

    def evaluate(
        self, tenant: str, query: str, parse: Callable[[str], ast.Expr], evaluator: Evaluator
    ) -> tuple[Value, int]:
        """Return what ``evaluator`` makes of a query, and how many of its steps were known.

        Its source must raise what it cannot read: nothing incomplete may be kept.
        """
        when, now_seconds = evaluator.when, self._clock_seconds()
        key = tenant, query, when.step_ms, when.start_ms % when.step_ms
        kept = self._kept.get(key)
        expression = None if kept else parse(query)
        back_ms = kept.reach_ms if kept else _reach_ms(expression)
        state = known = None
        if back_ms is not None:
            state = self._states(tenant, when.start_ms - back_ms, when.end_ms, kept.state.mark if kept else 0)
        if state and kept and now_seconds - kept.since_seconds < MAX_AGE_SECONDS and (known := kept.valid(when, state)):
            evaluator.notes.repeat(kept.infos)
            now_seconds = kept.since_seconds
        steps = known.values.shape[1] if known else 0
        if known and when.start_ms + steps * when.step_ms > when.end_ms:
            return known, steps
        value = evaluator.evaluate(expression or parse(query), known)
        # A warning is about some of the steps, and would stay when these have left the range.
        if state and back_ms and isinstance(value, Vector) and not (value.histograms or evaluator.notes.warnings):
            own = value.selected(np.flatnonzero(value.present.any(axis=1)))
            if (size_bytes := len(query) + _size_bytes(own)) <= _MAX_RESULT_BYTES:
                infos = tuple(evaluator.notes.infos)
                self._kept.put(key, _CacheEntry(when, back_ms, own, infos, state, now_seconds), size_bytes)
        return value, steps


def _reach_ms(expression: ast.Expr | None) -> int | None:
    """Return how far before a step an expression reads; None unless that is stored samples, and nothing else."""
    is_stored = next(selectors(expression), None) is not None and not reads_profiles(expression)
    return reach_ms(expression, DEFAULTS.lookback_ms) if is_stored else None


def _size_bytes(vector: Vector) -> int:
    labels = sum([_LABEL_BYTES + len(name) + len(value) for labels in vector.labels for name, value in labels])
    return _RESULT_BYTES + vector.values.nbytes + vector.present.nbytes + labels
