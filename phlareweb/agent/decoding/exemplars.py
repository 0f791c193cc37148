"""Selects the calls that retain their own samples: the slowest of each handler, and the first that failed."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from phlareweb.agent.decoding.estimator import divide
from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.call_profiles import bucket_bound, bucket_frame
from phlareweb.agent.delivery.profiles import SPAN_ID, TRACE_ID, LabelPairs, Samples, Stack
from phlareweb.agent.delivery.truncation import fitting
from phlareweb.agent.schemas import NOT_SAMPLED

#: Per upload of one process, for slow calls and again for failed calls.
MAX_EXEMPLARS, MAX_EXEMPLARS_PER_HANDLER = 10, 3
MAX_EXEMPLAR_STACKS = 50
#: A call is slow if at most this share of its handler's recent calls is in higher buckets.
_SLOW_SHARE = 0.05
#: A handler's history is halved when it has more calls, so that the threshold follows changes.
_HISTORY_CALLS = 2000
#: Samples stand for at most this multiple of their weight, and for at most the time between two samples of tasks more.
_MAX_WALL_SCALE, _MAX_MISSED_NS = 2, 250_000_000


class Exemplar(NamedTuple):
    """One completed call."""

    labels: LabelPairs
    duration_ns: int
    cpu_ns: int
    trace_id: str
    stacks: Mapping[Stack, Sequence[int]]  #: the weights of its wall samples and of its CPU samples


class ExemplarSelector:
    """The candidates for the next upload."""

    def __init__(self, random_bytes: Callable[[int], bytes]) -> None:
        self._random_bytes = random_bytes
        self._history: dict[LabelPairs, Counter[int]] = defaultdict(Counter)  #: calls by bucket
        self._slowest: dict[LabelPairs, list[Exemplar]] = defaultdict(list)
        self._failed: dict[LabelPairs, list[Exemplar]] = defaultdict(list)

    def offer_slow(self, call: Exemplar) -> None:
        """Retain a call if it is among the slowest of its handler."""
        slowest = sorted([*self._slowest[call.labels], call], key=lambda exemplar: -exemplar.duration_ns)
        self._slowest[call.labels] = slowest[:MAX_EXEMPLARS_PER_HANDLER]

    def offer_failed(self, call: Exemplar) -> None:
        """Retain a call if it is among the first failures of its handler."""
        if len(failed := self._failed[call.labels]) < MAX_EXEMPLARS_PER_HANDLER:
            failed.append(call)

    def drain(self, histogram: Samples) -> Samples:
        """Return the ``CALL_SAMPLES`` of one upload, given its ``CALL_DURATIONS``.

        A slow call that failed appears under both outcomes.
        """
        for (_, labels), (count, total_ns) in histogram.items():
            self._history[labels][bucket_bound(total_ns // count)] += count
        slow = [[call for call in calls if self._is_slow(call)] for calls in self._slowest.values()]
        samples = self._choose("slow", slow) | self._choose("failed", self._failed.values())
        for labels in self._slowest:
            if (history := self._history[labels]).total() > _HISTORY_CALLS:
                self._history[labels] = Counter({bound: count // 2 for bound, count in history.items()})
        self._slowest.clear()
        self._failed.clear()
        return samples

    def _is_slow(self, call: Exemplar) -> bool:
        history, own_bound = self._history[call.labels], bucket_bound(call.duration_ns)
        return sum(count for bound, count in history.items() if bound > own_bound) <= _SLOW_SHARE * history.total()

    def _choose(self, outcome: str, by_handler: Iterable[list[Exemplar]]) -> Samples:
        # Each handler gets one exemplar before any gets a second. The random ids decide among the handlers.
        ranked = [(rank, self._random_bytes(8), call) for calls in by_handler for rank, call in enumerate(calls)]
        samples: Samples = {}
        for _, call_id, call in sorted(ranked, key=lambda entry: entry[:2])[:MAX_EXEMPLARS]:
            trace = ((TRACE_ID, call.trace_id),) if call.trace_id else ()
            samples |= _samples_of(call, (*call.labels, ("outcome", outcome), (SPAN_ID, call_id.hex()), *trace))
        return samples


def _samples_of(call: Exemplar, labels: LabelPairs) -> Samples:
    """Return samples below the call's bucket that add up to its duration, its CPU time and the count 1."""
    root = bucket_frame(call.duration_ns)
    ranked = sorted(call.stacks.items(), key=lambda item: -max(item[1]))
    wall, cpu = ([weights[column] for _, weights in ranked] for column in (0, 1))
    # CPU samples are more frequent. If a short call has no others, they explain the time in which it ran.
    wall_ns = min(call.duration_ns, min(_MAX_WALL_SCALE * sum(wall), sum(wall) + _MAX_MISSED_NS) or call.cpu_ns)
    wall, cpu = divide(wall_ns, wall if any(wall) else cpu), divide(call.cpu_ns, cpu)
    samples: Samples = {}
    retained: set[Stack] = set()
    for rank, (stack, _) in enumerate(ranked):
        frames = fitting(stack, retained, MAX_EXEMPLAR_STACKS)
        retained.add(frames)
        add_samples(samples, {((*frames, root), labels): [wall[rank], cpu[rank], 0]})
    if any(rest := [call.duration_ns - sum(wall), call.cpu_ns - sum(cpu), 0]) or not samples:
        add_samples(samples, {((NOT_SAMPLED, root), labels): rest})
    max(samples.values())[2] = 1
    return samples
