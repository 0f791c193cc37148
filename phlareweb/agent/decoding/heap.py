"""Estimates current and peak memory usage from sampled allocations."""

from __future__ import annotations

from phlareweb.agent.delivery.profiles import Samples
from phlareweb.agent.schemas import SampleKey, add_sample

#: The peak is copied again only when it has grown by this factor, which bounds the cost of a growing heap.
_PEAK_STEP = 1.01


class SampledHeap:
    """Tracks the sampled memory blocks that have not been freed, grouped by the stack that allocated them."""

    def __init__(self) -> None:
        self._blocks: dict[int, Samples] = {}  #: several stacks may have grown one block
        self._in_use: Samples = {}
        self._total = 0
        self._peak: Samples = {}
        self._peak_total = 0

    def allocate(self, block: int, key: SampleKey, size: int, objects: int) -> None:
        """Record a sampled block, or its growth. ``size`` and ``objects`` are the totals that the sample represents."""
        add_sample(self._blocks.setdefault(block, {}), key, size, objects)
        add_sample(self._in_use, key, size, objects)
        self._total += size

    def shrink(self, block: int, new_size: int, old_size: int) -> None:
        """Scale the samples of a block down. The size 0 removes it. An unknown block is ignored."""
        if self._total > self._peak_total * _PEAK_STEP:
            self._note_peak()
        for key, (size, objects) in self._blocks.pop(block, {}).items():
            add_sample(self._in_use, key, -size, -objects)
            if not self._in_use[key][0]:
                del self._in_use[key]
            self._total -= size
            if remaining := new_size and size * new_size // old_size:
                self.allocate(block, key, remaining, objects)

    def in_use(self) -> Samples:
        """Return the bytes and objects in use, by stack."""
        return {key: values.copy() for key, values in self._in_use.items()}

    def peak(self) -> Samples:
        """Return the bytes and objects that were in use at the peak, to within 1 %."""
        if self._total > self._peak_total:
            self._note_peak()
        return self._peak

    def _note_peak(self) -> None:
        self._peak, self._peak_total = self.in_use(), self._total
