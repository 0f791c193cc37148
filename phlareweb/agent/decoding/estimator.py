"""Combines the measured time of a route or task with the stacks that were sampled during it.

A sample's *weight* is the time that it represents, so the expected weight of a stack is its true time (a
Horvitz-Thompson estimator). A *stratum* is the time of one handler, by one clock, in one upload of one process.
Scaling its samples to its measured time removes noise, but adds a bias of up to 1/(4n) of that time for n expected
samples: the time of calls that no sample hit goes to the long calls, which are always hit. Hence these invariants:

1. A stack is reported only by the process that sampled it, at most ``MAX_DELAY_NS`` after its own upload.
2. Only a *dense* stratum is scaled. In any other, no stack gets more than its weight.
3. Every weight is reported in full, so sums over any range are unbiased.
4. The CPU profile of each upload adds up to the measured CPU time.

Sparse wall samples are simply reported with their weights. For CPU time, 3 and 4 conflict: weight that exceeds the
measured time goes to the profile ``CPU_SURPLUS``, and time that exceeds the weight to the stack ``BETWEEN_SAMPLES``.
Both have the same expected value. The server adds the first and drops the second, and scales once for the whole range
of a query, where n is large (``ingest.profiles.cpu_estimate``).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from phlareweb.agent.delivery.profiles import Samples, without_span
from phlareweb.agent.schemas import SURPLUS, SampleKey, add_sample

#: The expected samples of a dense stratum, which bounds the bias at 1.25 % of its time.
DENSE_SAMPLES = 20
#: A stratum is also dense if each call lasts this many periods, because no call is then missed.
_DENSE_CALL_SAMPLES = 4
#: Chance does not leave a dense stratum with less than half of its weight. The sampler has not seen the rest.
MAX_SCALE = 2
#: Two further uploads at the default interval.
MAX_DELAY_NS = 25 * 10**9


def divide(total: int, weights: Sequence[int]) -> list[int]:
    """Return whole shares of ``total`` in proportion to the weights. They add up to it, unless all weights are 0."""
    shares, remaining_weight = [], sum(weights)
    for weight in weights:
        shares.append(share := total * weight // remaining_weight if weight else 0)
        total -= share
        remaining_weight -= weight
    return shares


def total_weight(sampled: Samples) -> int:
    """Return the time that samples represent. Their values are a weight and a count."""
    return sum([weight for weight, _ in sampled.values()])


def is_dense(time_ns: int, period_ns: int, sampled: Samples, shortest_call_ns: int = 0) -> bool:
    """Return whether a stratum may be scaled. ``period_ns`` is the largest weight that the sampler was told to use.

    The number of samples must not decide: a slow call has many light ones, while the heavy ones of the usual calls
    may be missing. The samples only show whether the sampler was slower than planned.
    """
    count = sum([count for _, count in sampled.values()])
    period_ns = max(period_ns, total_weight(sampled) // (count or 1))
    return time_ns >= DENSE_SAMPLES * period_ns or shortest_call_ns >= _DENSE_CALL_SAMPLES * period_ns


def add_scaled(profile: Samples, sampled: Samples, time_ns: int) -> None:
    """Add samples to ``profile``, with weights that add up to ``time_ns``."""
    shares = divide(time_ns, [weight for weight, _ in sampled.values()])
    for (key, (_, count)), share_ns in zip(sampled.items(), shares, strict=True):
        add_sample(profile, key, share_ns, count)


class WeightQueue:
    """The weights of one handler's sparse CPU samples that measured time has not covered yet, oldest first.

    Samples are evenly spaced in a handler's time, so an upload with too much weight is usually followed by one with too
    little. Waiting for it leaves much less of a flame graph without a stack.
    """

    def __init__(self) -> None:
        self._weights: deque[tuple[SampleKey, int, int]] = deque()  #: each with the time of its upload

    def add(self, sampled: Samples, profile: Samples, now_ns: int) -> None:
        """Queue the weights of samples, and add their counts to ``profile``.

        They are rotated by an arbitrary weight, so that each stack is equally likely to be left uncovered.
        """
        cut_ns, before, after = now_ns % (total_weight(sampled) or 1), [], []
        for key, (weight_ns, count) in sampled.items():
            add_sample(profile, key, 0, count)
            before.append((key, first_ns := min(weight_ns, cut_ns), now_ns))
            after.append((key, weight_ns - first_ns, now_ns))
            cut_ns -= first_ns
        self._weights += [part for part in after + before if part[1]]

    def cover(self, time_ns: int, profile: Samples) -> int:
        """Move up to ``time_ns`` of the newest weight to ``profile``. Return the time that is left without a stack."""
        while time_ns and self._weights:
            key, weight_ns, added_ns = self._weights.pop()
            add_sample(profile, key, used_ns := min(weight_ns, time_ns), 0)
            time_ns -= used_ns
            if weight_ns > used_ns:
                self._weights.append((key, weight_ns - used_ns, added_ns))
        return time_ns

    def expire(self, until_ns: int, surplus: Samples) -> None:
        """Move the weights that were added up to ``until_ns`` to a profile of ``CPU_SURPLUS``."""
        while self._weights and self._weights[0][2] <= until_ns:
            (stack, labels), weight_ns, _ = self._weights.popleft()
            for frames in (stack, (SURPLUS,)):
                surplus.setdefault((frames, without_span(labels)), [0])[0] += weight_ns
