"""Combines the wall samples of calls with their measured durations, by the rules of ``estimator.py``."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Sequence

from phlareweb.agent.decoding.estimator import add_scaled, is_dense, total_weight
from phlareweb.agent.decoding.events import WAITS_FOR_TASKS, SamplerEvent
from phlareweb.agent.delivery.profiles import LabelPairs, Samples
from phlareweb.agent.schemas import NOT_SAMPLED, add_sample
from phlareweb.agent.waits import wait_rank

#: At the default rate. The weights do not show it if concurrent tasks share them.
_PERIOD_NS = 50_000_000
#: The standard errors by which the samples of one upload may fall short of its durations by chance.
_SAMPLING_ERRORS = 4
#: Over many uploads, samples explain this multiple of their weight, and the weight of this many samples more. Chance
#: exceeds that with a probability of about exp(-10).
_CUSUM_SLACK, _CUSUM_SAMPLES = 1.1, 50


def most_specific(simultaneous: Sequence[SamplerEvent]) -> Sequence[SamplerEvent]:
    """Of the samples of one call's threads or tasks at one instant, guess those that the others wait for."""
    if len(simultaneous) == 1:
        return simultaneous
    ranks = [wait_rank(event.stack, bool(event.detail & WAITS_FOR_TASKS)) for event in simultaneous]
    best = max(ranks)
    return [event for event, rank in zip(simultaneous, ranks, strict=True) if rank == best]


class WallAttribution:
    """Collects the durations and the wall samples of one upload, by the labels of their calls."""

    def __init__(self) -> None:
        self.durations: Counter[LabelPairs] = Counter()
        self.sampled: defaultdict[LabelPairs, Samples] = defaultdict(dict)
        self._calls: Counter[LabelPairs] = Counter()
        self._periods_ns: Counter[LabelPairs] = Counter()
        self._shortest_ns: Counter[LabelPairs] = Counter()
        self._unexplained_ns: Counter[LabelPairs] = Counter()

    def add_calls(self, labels: LabelPairs, calls: int, duration_ns: int, shortest_ns: int, period_ns: int) -> None:
        """Add some calls. ``period_ns`` is the period to which a budget has thinned their samples."""
        self._calls[labels] += calls
        self.durations[labels] += duration_ns
        self._shortest_ns[labels] = min(self._shortest_ns.get(labels, shortest_ns), shortest_ns)
        self._periods_ns[labels] = max(period_ns, _PERIOD_NS)

    def settle(self, profile: Samples, elapsed_ns: int) -> Samples:
        """Add the wall time of the last ``elapsed_ns`` to ``profile``, and return its ``WALL_RESIDUAL``."""
        residual: Samples = {}
        for labels, duration_ns in (+self.durations).items():
            sampled = self.sampled[labels]
            sampled_ns, unseen_ns = total_weight(sampled), 0
            if self._has_unseen_waits(labels, duration_ns, sampled_ns, elapsed_ns):
                unseen_ns = max(duration_ns - sampled_ns, 0)
            elif sampled_ns and is_dense(duration_ns, self._periods_ns[labels], sampled, self._shortest_ns[labels]):
                sampled_ns = duration_ns
            add_scaled(profile, sampled, sampled_ns)
            if unseen_ns:
                add_sample(profile, ((NOT_SAMPLED,), labels), unseen_ns, 0)
            residual[(), labels] = [duration_ns - sampled_ns - unseen_ns]
        for table in (self.durations, self.sampled, self._calls, self._periods_ns, self._shortest_ns):
            table.clear()
        return residual

    def _has_unseen_waits(self, labels: LabelPairs, duration_ns: int, sampled_ns: int, elapsed_ns: int) -> bool:
        """Return whether a handler has fewer samples than chance explains.

        A call may wait where the sampler sees no stack, as between the chunks of a stream. Scaling the samples would
        charge that wait to the code that was seen. Samples are evenly spaced, so a long call is off by about one of
        them. Concurrent calls are sampled at the same instants, so their errors add up instead of cancelling out.
        Of short calls, one upload shows only a large deficit, so it is also summed over uploads (a CUSUM test).
        """
        # Heavy samples cause most of the error, so many light ones of a thread must not hide the few of its tasks.
        squared_ns = sum([weight * weight // (count or 1) for weight, count in self.sampled[labels].values()])
        weight_ns = max(self._periods_ns[labels], _PERIOD_NS, squared_ns // (sampled_ns or 1))
        deficit_ns = max(0, self._unexplained_ns[labels] + duration_ns - round(_CUSUM_SLACK * sampled_ns))
        self._unexplained_ns[labels] = min(deficit_ns, 2 * _CUSUM_SAMPLES * weight_ns)
        calls = self._calls[labels]
        concurrency = min(max(duration_ns / (elapsed_ns or 1), 1), calls)
        error_ns = _SAMPLING_ERRORS * math.sqrt(min(duration_ns, calls * concurrency * weight_ns) * weight_ns)
        return duration_ns - sampled_ns > error_ns or deficit_ns > _CUSUM_SAMPLES * weight_ns
