"""Makes the wall time of a route's stacks add up to the duration of its calls."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence

from phlareweb.agent.decoding.attribution import MAX_UNSAMPLED_NS
from phlareweb.agent.decoding.budget import MAX_WALL_PERIOD_NS
from phlareweb.agent.decoding.events import WAITS_FOR_TASKS, SamplerEvent
from phlareweb.agent.decoding.stack_pool import MeasuredTime, StackPool
from phlareweb.agent.delivery.profiles import LabelPairs, Samples
from phlareweb.agent.schemas import NOT_SAMPLED, add_sample
from phlareweb.agent.waits import wait_rank

#: Samples explain at most twice their weight and this much more.
_SAMPLING_ERROR_NS = 10**9
_BUDGETED_SAMPLING_ERROR_NS = 6 * MAX_WALL_PERIOD_NS


def most_specific(simultaneous: Sequence[SamplerEvent]) -> Sequence[SamplerEvent]:
    """Of the samples of one call's threads or tasks at one instant, return those that the others wait for."""
    if len(simultaneous) == 1:
        return simultaneous
    ranks = [wait_rank(event.stack, bool(event.detail & WAITS_FOR_TASKS)) for event in simultaneous]
    best = max(ranks)
    return [event for event, rank in zip(simultaneous, ranks, strict=True) if rank == best]


class WallAttribution:
    """Divides the measured duration of each handler's calls among their wall samples."""

    def __init__(self, stacks: StackPool) -> None:
        self.is_budgeted = False
        self._stacks = stacks
        self.durations: Counter[LabelPairs] = Counter()
        self.sampled: defaultdict[LabelPairs, Samples] = defaultdict(dict)
        self._unexplained_ns: Counter[LabelPairs] = Counter()

    def submit(self, samples: Samples) -> None:
        """Pass the wall time since the last call to the pool, which adds it to ``samples``."""
        for labels, duration_ns in (+self.durations).items():
            sampled = self.sampled[labels]
            explained_ns = self._explained_ns(labels, duration_ns, sum(weight for weight, _ in sampled.values()))
            if not (sampled or self.is_budgeted or explained_ns < MAX_UNSAMPLED_NS):
                explained_ns = 0
            if explained_ns:
                self._stacks.add(("wall", labels), MeasuredTime(explained_ns, sampled, samples, labels))
            if rest_ns := duration_ns - explained_ns:
                add_sample(samples, ((NOT_SAMPLED,), labels), rest_ns, 0)
        self.durations.clear()
        self.sampled.clear()

    def _explained_ns(self, labels: LabelPairs, duration_ns: int, sampled_ns: int) -> int:
        """Return the part of a duration that belongs to the sampled stacks.

        A call may wait where the sampler sees no stack: between the chunks of a stream, or in a task of Trio. Scaling
        the samples would charge that wait to the code that ran. The deficit is summed over uploads (a CUSUM test),
        because one upload of a rare handler cannot show it.
        """
        deficit_ns = max(0, self._unexplained_ns[labels] + duration_ns - 2 * sampled_ns)
        error_ns = _BUDGETED_SAMPLING_ERROR_NS if self.is_budgeted else _SAMPLING_ERROR_NS
        self._unexplained_ns[labels] = min(deficit_ns, 2 * error_ns)
        return min(duration_ns, sampled_ns) if deficit_ns > error_ns else duration_ns
