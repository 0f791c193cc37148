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
from ingest.promql.syntax import conditions, reach_ms, selectors
from ingest.querier.profile_metrics import are_meant
from ring.core.byte_bounded import ByteBounded

#: For all results of a process, and for one: a single large one must not push out those of all dashboards.
KEPT_BYTES: Final = 32 << 20
_MAX_RESULT_BYTES: Final = KEPT_BYTES // 8
#: After this a result is evaluated anew as a whole. It bounds what a Redis that lost its last writes can hide.
MAX_AGE_SECONDS: Final = 600.0
#: What a label takes beside its texts, and a result beside its series.
_LABEL_BYTES, _RESULT_BYTES = 120, 2000

#: A block or a deletion: what tells it from others, and its first and last millisecond.
Stored = tuple[Hashable, int, int]


class State(NamedTuple):
    """What a tenant's metrics in some range are at one moment, as far as is needed to see that they changed."""

    ring: Hashable  #: changes when an ingester comes, goes or starts again
    stored: frozenset[Stored]
    mark: int  #: stands for the writes so far
    written_ms: int | None  #: no sample written since the mark that was asked about is earlier; None if none was


class States(Protocol):
    """Source of states."""

    def __call__(self, tenant: str, start_ms: int, end_ms: int, mark: int) -> State | None:
        """Return the state of a range; None if changes in it would not be seen. Raises Unavailable."""


@dataclass(frozen=True, slots=True)
class _Kept:
    """The result of one query."""

    when: Range
    vector: Vector
    infos: tuple[str, ...]
    state: State
    since_seconds: float  #: when its oldest step was evaluated

    def valid(self, when: Range, state: State, first_read_ms: int) -> Vector | None:
        """Return its values at the first steps of a range that begins within its own, as many as still hold."""
        if state.ring != self.state.ring:
            return None
        changed = [first for _, first, last in state.stored ^ self.state.stored if last >= first_read_ms]
        if state.written_ms is not None:
            changed.append(state.written_ms)
        end_ms = min(when.end_ms, self.when.end_ms, *[one - 1 for one in changed])
        if end_ms < when.start_ms:
            return None
        first = (when.start_ms - self.when.start_ms) // when.step_ms
        steps = slice(first, (end_ms - self.when.start_ms) // when.step_ms + 1)
        return Vector(self.vector.labels, self.vector.values[:, steps], self.vector.present[:, steps])


class KeptSteps:
    """The results of one process. Thread-safe."""

    def __init__(self, states: States, clock_seconds: Callable[[], float], max_bytes: int = KEPT_BYTES) -> None:
        self._states = states
        self._clock_seconds = clock_seconds
        self._kept = ByteBounded[Hashable, _Kept](max_bytes)

    def evaluate(self, tenant: str, query: str, expression: ast.Expr, evaluator: Evaluator) -> tuple[Value, int]:
        """Return what ``evaluator`` makes of the parsed ``query``, and how many of its steps were known.

        Its source must raise what it cannot read: nothing incomplete may be kept.
        """
        when, now_seconds = evaluator.when, self._clock_seconds()
        key = tenant, query, when.step_ms, when.start_ms % when.step_ms
        kept = self._kept.get(key)
        back_ms = reach_ms(expression, DEFAULTS.lookback_ms)
        if back_ms is None or (kept is None and not _is_of_stored_samples(expression)):
            return evaluator.evaluate(expression), 0
        first_read_ms = when.start_ms - back_ms
        state = self._states(tenant, first_read_ms, when.end_ms, kept.state.mark if kept else 0)
        if state is None:
            return evaluator.evaluate(expression), 0
        known = None
        if kept and kept.when.start_ms <= when.start_ms and now_seconds - kept.since_seconds < MAX_AGE_SECONDS:
            known = kept.valid(when, state, first_read_ms)
        if kept and known:
            evaluator.notes.repeat(kept.infos)
            now_seconds = kept.since_seconds
        value = evaluator.evaluate(expression, known)
        # A warning is about some of the steps, and would stay when these have left the range.
        is_new = value is not known and not evaluator.notes.warnings
        if is_new and isinstance(value, Vector) and value.histograms is None:
            own = value.selected(np.flatnonzero(value.present.any(axis=1)))
            if (size_bytes := len(query) + _size_bytes(own)) <= _MAX_RESULT_BYTES:
                self._kept.put(key, _Kept(when, own, tuple(evaluator.notes.infos), state, now_seconds), size_bytes)
        return value, known.values.shape[1] if known else 0


def _is_of_stored_samples(expression: ast.Expr) -> bool:
    """Return whether an expression reads samples, and none that are made of profiles."""
    asked = [matchers for selector in selectors(expression) for matchers in conditions(selector)]
    return bool(asked) and not any(map(are_meant, asked))


def _size_bytes(vector: Vector) -> int:
    labels = sum([_LABEL_BYTES + len(name) + len(value) for labels in vector.labels for name, value in labels])
    return _RESULT_BYTES + vector.values.nbytes + vector.present.nbytes + labels
