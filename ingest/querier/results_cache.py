"""Caches the results of PromQL range queries, so that a dashboard refresh evaluates only the new steps.

A cached step is reused only if the data that it read is unchanged, so out-of-order samples and deletions take effect
immediately. Each result is stored with the version of the tenant's data from *before* the evaluation. The next query
compares the stored version with the current version, and evaluates from the earliest change onward.

The version has two parts. The first part, which ingesters record in Redis, is how far back in time they have written
samples. The second part is the state of the blocks and deletions. Mimir instead caches only steps older than a few
minutes, which hides out-of-order samples and still queries the ingesters every time.
"""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

import numpy as np

from ingest.promql.evaluate import DEFAULTS, Evaluator, Range, Value
from ingest.promql.nodes import Expression
from ingest.promql.series import Vector
from ingest.promql.syntax import reach_ms, reads_profiles, selectors
from ring.core.cache import SizeBoundedCache

#: Size limits for the cache of a process, and for one result, so that a large result cannot evict all others.
CACHE_BYTES: Final = 32 << 20
_MAX_RESULT_BYTES: Final = CACHE_BYTES // 8
#: Older results are evaluated again in full. This bounds staleness if Redis loses its most recent writes.
MAX_AGE_SECONDS: Final = 600.0
#: Estimated overhead of a label beyond its strings, and of a result beyond its series.
_LABEL_BYTES, _RESULT_BYTES = 120, 2000

#: A block or a deletion: its identity, and its first and last timestamp in milliseconds.
Stored = tuple[Hashable, int, int]


class DataVersion(NamedTuple):
    """The version of a tenant's metric data in a time range. Comparing two versions shows whether the data
    has changed.
    """

    ring: Hashable  #: changes when an ingester joins, leaves or restarts
    stored: frozenset[Stored]
    mark: int  #: watermark of the writes so far
    written_ms: int | None  #: lower bound on the timestamps written since the requested mark; None if no writes


class DataVersions(Protocol):
    """Looks up the current data version."""

    def __call__(self, tenant: str, start_ms: int, end_ms: int, mark: int) -> DataVersion | None:
        """Return the data version of a range, or None if changes cannot be detected. Raises UnavailableError."""


@dataclass(frozen=True, slots=True)
class _CacheEntry:
    """The result of one query."""

    when: Range
    reach_ms: int  #: how far back from each step the query reads
    vector: Vector
    infos: tuple[str, ...]
    state: DataVersion
    since_seconds: float  #: when its oldest step was evaluated

    def valid(self, when: Range, state: DataVersion) -> Vector | None:
        """Return the cached values that are still valid for the query range ``when``.

        The values run from the start of the range up to the first invalid step. Returns None if the first step is
        already invalid.
        """
        if state.ring != self.state.ring or when.start_ms < self.when.start_ms:
            return None
        first_read_ms = when.start_ms - self.reach_ms
        changed = [first for _, first, last in state.stored ^ self.state.stored if last >= first_read_ms]
        if state.written_ms is not None:
            changed.append(state.written_ms)
        end_ms = min(when.end_ms, self.when.end_ms, *[time_ms - 1 for time_ms in changed])
        if end_ms < when.start_ms:
            return None
        if (when.start_ms, end_ms) == (self.when.start_ms, self.when.end_ms):
            return self.vector
        first = (when.start_ms - self.when.start_ms) // when.step_ms
        steps = slice(first, (end_ms - self.when.start_ms) // when.step_ms + 1)
        return Vector(self.vector.labels, self.vector.values[:, steps], self.vector.present[:, steps])


class ResultsCache:
    """The results cache of one process. Thread-safe."""

    def __init__(self, states: DataVersions, clock_seconds: Callable[[], float], max_bytes: int = CACHE_BYTES) -> None:
        self._states = states
        self._clock_seconds = clock_seconds
        self._cache = SizeBoundedCache[Hashable, _CacheEntry](max_bytes)

    def evaluate(
        self, tenant: str, query: str, parse: Callable[[str], Expression], evaluator: Evaluator
    ) -> tuple[Value, int]:
        """Evaluate a query, and return its value and the number of steps served from the cache.

        The evaluator's source must raise on unreadable data, because a partial result must never be cached.
        """
        when, now_seconds = evaluator.when, self._clock_seconds()
        key = tenant, query, when.step_ms, when.start_ms % when.step_ms
        cached = self._cache.get(key)
        expression = None if cached else parse(query)
        back_ms = cached.reach_ms if cached else _reach_ms(expression or parse(query))
        state = known = None
        if back_ms is not None:
            state = self._states(tenant, when.start_ms - back_ms, when.end_ms, cached.state.mark if cached else 0)
        if (
            state
            and cached
            and now_seconds - cached.since_seconds < MAX_AGE_SECONDS
            and (known := cached.valid(when, state))
        ):
            evaluator.notes.repeat(cached.infos)
            now_seconds = cached.since_seconds
        steps = known.values.shape[1] if known else 0
        if known and when.start_ms + steps * when.step_ms > when.end_ms:
            return known, steps
        value = evaluator.evaluate(expression or parse(query), known)
        # Do not cache results with warnings: a warning would persist after its steps have left the range.
        if state and back_ms and isinstance(value, Vector) and not (value.histograms or evaluator.notes.warnings):
            own = value.selected(np.flatnonzero(value.present.any(axis=1)))
            if (size_bytes := len(query) + _size_bytes(own)) <= _MAX_RESULT_BYTES:
                infos = tuple(evaluator.notes.infos)
                self._cache.put(key, _CacheEntry(when, back_ms, own, infos, state, now_seconds), size_bytes)
        return value, steps


def _reach_ms(expression: Expression) -> int | None:
    """Return how many milliseconds the expression looks back from each step.

    Returns None if the expression cannot be cached, for example because it reads data other than stored metric samples.
    """
    is_stored = next(selectors(expression), None) is not None and not reads_profiles(expression)
    return reach_ms(expression, DEFAULTS.lookback_ms) if is_stored else None


def _size_bytes(vector: Vector) -> int:
    labels = sum([_LABEL_BYTES + len(name) + len(value) for labels in vector.labels for name, value in labels])
    return _RESULT_BYTES + vector.values.nbytes + vector.present.nbytes + labels
