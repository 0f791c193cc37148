"""Divides measured CPU time among the stacks that the sampler thread has seen.

The sampler thread gets the GIL either because its holder was preempted after the switch interval, or because the holder
blocked. Only the first case shows where the CPU time went. Taking the second for a sample would blame each wait for the
work before it, so such time stays ``[not sampled]``. Samples are never scaled up, because those of long bursts would
then get the time of short ones, which no sample can show.

The fallback leaves short work in threads without a stack. A shorter switch interval would expose the program's races.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from enum import IntEnum

from phlareweb.agent.delivery.profiles import Frame, LabelPairs, Samples, Stack
from phlareweb.agent.fallback.calls import WorkLabels
from phlareweb.agent.schemas import NOT_SAMPLED, add_sample

_MAX_LINES = 20_000


#: The kernel's id of a thread, and the labels for which its CPU time was measured.
Account = tuple[int, WorkLabels]


class Evidence(IntEnum):
    """What a thread seemed to be doing at a line. One observation can mislead, so they are added up per line."""

    WORKING = -1
    UNCLEAR = 0
    BLOCKED = 1


class CpuLedger:
    """The CPU time and the samples since the last :meth:`drain`."""

    def __init__(self) -> None:
        self._times: list[tuple[Account, int]] = []
        self._samples: list[tuple[Account, WorkLabels, Stack, int, bool]] = []
        self._blocking: Counter[Frame] = Counter()  #: the sum of the evidence per line

    def add_time(self, account: Account, cpu_ns: int) -> None:
        """Add time that the kernel has counted."""
        self._times.append((account, cpu_ns))

    def add_sample(self, account: Account, labels: WorkLabels, stack: Stack, weight_ns: int, is_sure: bool) -> None:
        """Add a sample. Unless the thread was surely at work, it counts only if its line does not usually block."""
        self._samples.append((account, labels, stack, weight_ns, is_sure))

    def add_visit(self, line: Frame, evidence: Evidence) -> None:
        """Record whether a thread that was seen at ``line`` had blocked there."""
        self._blocking[line] += evidence

    def drain(self) -> Samples:
        """Return the CPU time and the number of samples per stack. The times add up to those of :meth:`add_time`."""
        times: Counter[tuple[int, LabelPairs]] = Counter()
        weights: defaultdict[tuple[int, LabelPairs], Samples] = defaultdict(dict)
        for (thread, measured), cpu_ns in self._times:
            times[thread, measured.pairs] += cpu_ns
        for (thread, measured), labels, stack, weight_ns, is_sure in self._samples:
            if is_sure or self._blocking[stack[0]] < 0:
                add_sample(weights[thread, measured.pairs], (stack, labels.pairs), weight_ns, 1)
        self._times, self._samples = [], []
        if len(self._blocking) > _MAX_LINES:
            self._blocking.clear()
        result: Samples = {}
        for (thread, pairs), cpu_ns in times.items():
            total_weight = sum(weight for weight, _ in weights[thread, pairs].values())
            explained_ns = min(cpu_ns, total_weight)
            if cpu_ns > explained_ns:
                add_sample(result, ((NOT_SAMPLED,), pairs), cpu_ns - explained_ns, 0)
            for key, (weight, count) in weights[thread, pairs].items():
                add_sample(result, key, share_ns := explained_ns * weight // total_weight, count)
                explained_ns, total_weight = explained_ns - share_ns, total_weight - weight
        return result
