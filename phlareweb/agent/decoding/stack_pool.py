"""Divides the time that the workers of one service measured for a handler among the stacks that they sampled.

A mostly idle worker has one sample of a handler per upload, or none. Giving that sample all of the worker's time would
favour the code of long calls, and leave short calls without a stack. So such workers' samples are scaled together.
Each worker first gets its own stacks, and then what the others have left over. Two sums are therefore right:

- that of each worker, which is exactly the time that it measured;
- that of each stack, which is what a single worker with all the samples would report.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Sequence
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import LabelPairs, Samples, without_span
from phlareweb.agent.schemas import NOT_SAMPLED, SampleKey, add_sample

#: A worker whose time is worth this many samples neither borrows stacks nor lends any.
_INDEPENDENT_SAMPLES = 10


class MeasuredTime(NamedTuple):
    """The time that one worker spent on one handler."""

    time_ns: int
    sampled: Samples  #: weight and count
    profile: Samples  #: receives the result
    labels: LabelPairs  #: for time without a stack


def divide(total: int, weights: Sequence[int]) -> list[int]:
    """Return whole shares of ``total`` in proportion to the weights. They add up to it, unless all weights are 0."""
    shares, remaining_weight = [], sum(weights)
    for weight in weights:
        shares.append(share := total * weight // remaining_weight if weight else 0)
        total -= share
        remaining_weight -= weight
    return shares


class StackPool:
    """Times are added by *stratum*: a clock and a handler. Only the times of one stratum share stacks."""

    def __init__(self) -> None:
        self._pending: defaultdict[Hashable, list[MeasuredTime]] = defaultdict(list)
        #: The latest samples, which represent an upload in which no worker has any.
        self.previous: dict[Hashable, list[Samples]] = {}

    def add(self, stratum: Hashable, measured: MeasuredTime) -> None:
        """Add a time for the next :meth:`settle`. The pool takes ownership of its samples."""
        self._pending[stratum].append(measured)

    def settle(self) -> None:
        """Add each pending time to its profile."""
        pending, self._pending = self._pending, defaultdict(list)
        for stratum, times in pending.items():
            if sampled := [measured.sampled for measured in times if measured.sampled]:
                self.previous[stratum] = sampled
            period_ns = max([weight // (count or 1) for own in sampled for weight, count in own.values()], default=0)
            sparse = []
            for measured in times:
                if measured.sampled and measured.time_ns >= _INDEPENDENT_SAMPLES * period_ns:
                    _share([measured], [])
                else:
                    sparse.append(measured)
            if sparse:
                _share(sparse, self.previous.get(stratum, []))


def _share(times: list[MeasuredTime], earlier: list[Samples]) -> None:
    """Divide the sum of the times among their samples or, if they have none, among the ``earlier`` ones."""
    total_ns = sum([measured.time_ns for measured in times])
    spare: list[tuple[SampleKey, int]] = []
    weights = [weight for measured in times for weight, _ in measured.sampled.values()]
    if not weights:
        earlier_shares = divide(total_ns, [weight for samples in earlier for weight, _ in samples.values()])
        spare += zip([key for samples in earlier for key in samples], earlier_shares, strict=True)
    shares = iter(divide(total_ns, weights))
    missing = [_add_own(measured, [next(shares) for _ in measured.sampled], spare) for measured in times]
    for measured, missing_ns in zip(times, missing, strict=True):
        _add_borrowed(measured, missing_ns, spare)


def _add_own(measured: MeasuredTime, shares: list[int], spare: list[tuple[SampleKey, int]]) -> int:
    """Give a worker the shares of its samples, and add any excess to ``spare``. Return the time that it still lacks."""
    missing_ns = measured.time_ns - sum(shares)
    used = shares if missing_ns >= 0 else divide(measured.time_ns, shares)
    for (key, (_, count)), share_ns, used_ns in zip(measured.sampled.items(), shares, used, strict=True):
        add_sample(measured.profile, key, used_ns, count)
        if share_ns > used_ns:
            spare.append((key, share_ns - used_ns))
    return max(missing_ns, 0)


def _add_borrowed(measured: MeasuredTime, missing_ns: int, spare: list[tuple[SampleKey, int]]) -> None:
    """A borrowed stack counts as no sample, and is not part of the span in which it was taken."""
    while missing_ns and spare:
        (stack, labels), spare_ns = spare.pop()
        if used_ns := min(spare_ns, missing_ns):
            add_sample(measured.profile, (stack, without_span(labels)), used_ns, 0)
        if spare_ns > used_ns:
            spare.append(((stack, labels), spare_ns - used_ns))
        missing_ns -= used_ns
    if missing_ns:
        add_sample(measured.profile, ((NOT_SAMPLED,), measured.labels), missing_ns, 0)
