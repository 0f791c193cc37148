"""Makes the wall time of a route's stacks add up to the duration of its calls."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence

from phlareweb.agent.decoding.attribution import MAX_UNSAMPLED_NS, as_estimate, divide
from phlareweb.agent.decoding.events import WAITS_FOR_TASKS, SamplerEvent
from phlareweb.agent.delivery.profiles import LabelPairs, Samples
from phlareweb.agent.schemas import NOT_SAMPLED, add_sample
from phlareweb.agent.waits import wait_rank

#: Samples explain at most twice their weight and this much more.
_SAMPLING_ERROR_NS = 10**9


def most_specific(simultaneous: Sequence[SamplerEvent]) -> Sequence[SamplerEvent]:
    """Of the samples of one call's threads or tasks at one instant, return those that the others wait for."""
    if len(simultaneous) == 1:
        return simultaneous
    ranks = [wait_rank(event.stack, bool(event.detail & WAITS_FOR_TASKS)) for event in simultaneous]
    best = max(ranks)
    return [event for event, rank in zip(simultaneous, ranks, strict=True) if rank == best]


class WallAttribution:
    """Divides the measured duration of each handler's calls among their wall samples."""

    def __init__(self) -> None:
        self.durations: Counter[LabelPairs] = Counter()
        self.sampled: defaultdict[LabelPairs, Samples] = defaultdict(dict)
        #: Represents the few short calls of an upload that has no sample of its own.
        self._previous: dict[LabelPairs, Samples] = {}
        self._unexplained_ns: Counter[LabelPairs] = Counter()

    def settle(self, samples: Samples) -> None:
        """Add the wall time since the last call to ``samples``."""
        for labels, duration_ns in (+self.durations).items():
            sampled = self.sampled[labels]
            explained_ns = self._explained_ns(labels, duration_ns, sum(weight for weight, _ in sampled.values()))
            if sampled:
                self._previous[labels] = sampled
            elif 0 < explained_ns < MAX_UNSAMPLED_NS:
                sampled = as_estimate(self._previous.get(labels, {}))
            shares = divide(explained_ns, [weight for weight, _ in sampled.values()])
            for (key, (_, count)), share_ns in zip(sampled.items(), shares, strict=True):
                add_sample(samples, key, share_ns, count)
            if rest_ns := duration_ns - sum(shares):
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
        self._unexplained_ns[labels] = min(deficit_ns, 2 * _SAMPLING_ERROR_NS)
        return min(duration_ns, sampled_ns) if deficit_ns > _SAMPLING_ERROR_NS else duration_ns
