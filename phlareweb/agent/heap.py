"""Estimates current and peak memory usage from sampled allocations and the kernel's count of resident memory."""

from __future__ import annotations

from typing import NamedTuple

from phlareweb.agent.delivery.profiles import Samples
from phlareweb.agent.schemas import OTHER_RESIDENT, SampleKey, add_sample

#: The peak is copied again only when it has grown by this factor, which bounds the cost of a growing heap.
_PEAK_STEP = 1.01


class ResidentMemory(NamedTuple):
    """Anonymous resident memory in bytes. Memory-mapped files are excluded, because processes share them."""

    current: int
    peak: int


def read_resident_memory() -> ResidentMemory:
    """Return the resident memory of this process, or zeros if ``/proc`` is unavailable."""
    try:
        with open("/proc/self/status", "rb") as file:
            sizes = {words[0]: int(words[1]) << 10 for words in map(bytes.split, file) if words[-1:] == [b"kB"]}
    except OSError:
        return ResidentMemory(0, 0)
    resident = sizes.get(b"VmRSS:", 0)
    anonymous = sizes.get(b"RssAnon:", resident)
    return ResidentMemory(anonymous, sizes.get(b"VmHWM:", resident) - (resident - anonymous))


class SampledHeap:
    """Tracks the sampled memory blocks that have not been freed, grouped by the stack that allocated them."""

    def __init__(self) -> None:
        self._blocks: dict[int, tuple[SampleKey, int, int]] = {}
        self._in_use: Samples = {}
        self._total = 0
        self._peak: Samples = {}
        self._peak_total = 0

    def allocate(self, address: int, key: SampleKey, size: int, objects: int) -> None:
        """Record a sampled memory block.

        ``objects`` and ``size`` are the number of objects and the total bytes that this sample represents.
        """
        self._blocks[address] = (key, size, objects)
        add_sample(self._in_use, key, size, objects)
        self._total += size

    def free(self, address: int) -> None:
        """Remove a block; an unknown address is ignored."""
        if (block := self._blocks.pop(address, None)) is None:
            return
        if self._total > self._peak_total * _PEAK_STEP:
            self._note_peak()
        key, size, objects = block
        add_sample(self._in_use, key, -size, -objects)
        if not self._in_use[key][0]:
            del self._in_use[key]
        self._total -= size

    def in_use(self, resident: int) -> Samples:
        """Return the bytes and objects in use, by stack.

        Resident memory that the samples do not account for is attributed to a separate frame.
        """
        return _with_rest(self._in_use, resident - self._total)

    def peak(self, resident: int) -> Samples:
        """Return the bytes and objects that were in use at the peak, to within 1 %."""
        if self._total > self._peak_total:
            self._note_peak()
        return _with_rest(self._peak, resident - self._peak_total)

    def _note_peak(self) -> None:
        self._peak, self._peak_total = _with_rest(self._in_use, 0), self._total


def _with_rest(samples: Samples, rest: int) -> Samples:
    copy = {key: values.copy() for key, values in samples.items()}
    if rest > 0:
        copy[(OTHER_RESIDENT,), ()] = [rest, 0]
    return copy
