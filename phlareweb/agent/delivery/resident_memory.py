"""Builds the memory gauges of profiled processes from the kernel's counts. Runs in the uploader.

Sizes are proportional (PSS): a page that n processes share counts 1/n in each, so the sum over a service is true.

The allocator's free memory is not measured. glibc's ``mallinfo2`` walks all free blocks while it holds the allocator's
locks, and also counts pages that are no longer resident.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from phlareweb.agent.delivery.procfs import read_file
from phlareweb.agent.delivery.profiles import ProfileSchema, Samples
from phlareweb.agent.schemas import IN_USE, OTHER_RESIDENT, PEAK

RESIDENT = ProfileSchema("memory", (("inuse_resident_space", "bytes"),), ("space", "bytes"), is_gauge=True)

_PARTS = {b"Pss_Anon": "[anonymous memory]", b"Pss_File": "[mapped files]", b"Pss_Shmem": "[shared memory]"}
_ROLLUP_BYTES = 4096

Gauges = dict[ProfileSchema, Samples]


class ResidentMemory(NamedTuple):
    """The resident memory of one process, in bytes."""

    parts: Mapping[str, int]  #: by the name of the frame that shows it
    anonymous: int
    anonymous_peak: int
    resident: int = 0  #: with shared pages counted in full, like ``peak``
    peak: int = 0


def read_resident_memory(pid: int, rollup: int | None) -> ResidentMemory | None:
    """Measure a process. Returns None if it has exited.

    ``rollup`` is a descriptor of its ``smaps_rollup``. Unlike the path, the descriptor stays readable after the process
    has changed its user. Raises ProcessLookupError if its address space is gone, by an exit or by exec.
    """
    text = b""
    if rollup is not None:
        try:
            text = os.pread(rollup, _ROLLUP_BYTES, 0)
        except ProcessLookupError:
            raise
        except OSError:
            pass
    return parse_resident_memory(text or read_file(pid, "smaps_rollup"), read_file(pid, "status"))


def parse_resident_memory(rollup: bytes, status: bytes) -> ResidentMemory | None:
    """Parse the ``smaps_rollup`` and ``status`` files of a process. Returns None if it has no memory."""
    lines = map(bytes.split, (*rollup.splitlines(), *status.splitlines()))
    sizes = {words[0][:-1]: int(words[1]) << 10 for words in lines if words[2:] == [b"kB"] and words[1].isdigit()}
    if not (resident := sizes.get(b"VmRSS")):
        return None
    if b"Pss_Anon" in sizes:
        parts = {name: sizes[field] for field, name in _PARTS.items()}
    elif b"Pss" in sizes:  # before Linux 5.3
        parts = {"[resident memory]": sizes[b"Pss"]}
    else:  # before Linux 4.14, and in gVisor
        parts = {"[resident memory, shared pages counted in full]": resident}
    anonymous = sizes.get(b"Pss_Anon", min(sizes.get(b"RssAnon", resident), sum(parts.values())))
    peak = sizes.get(b"VmHWM", resident)
    return ResidentMemory(parts, anonymous, anonymous + peak - resident, resident, peak)


def memory_gauges(family: Sequence[tuple[ResidentMemory, Gauges]]) -> list[Gauges]:
    """Return the gauges of a process and its forks, given the resident memory and the sampled heap of each.

    A heap gets one more frame for the anonymous memory that its samples do not explain. That remainder is computed for
    the whole family, because a block that the parent allocated is resident in part in each fork.
    """
    result: list[Gauges] = [
        {RESIDENT: {(((name, "", 0),), ()): [size] for name, size in memory.parts.items() if size}}
        for memory, _ in family
    ]
    for schema in (IN_USE, PEAK):
        unexplained = {
            index: (memory.anonymous_peak if schema is PEAK else memory.anonymous)
            - sum(values[0] for values in heap[schema].values())
            for index, (memory, heap) in enumerate(family)
            if schema in heap
        }
        remainder, positive = sum(unexplained.values()), sum(max(0, size) for size in unexplained.values())
        for index, size in unexplained.items():
            samples = result[index][schema] = dict(family[index][1][schema])
            if size > 0 and remainder > 0:
                samples[(OTHER_RESIDENT,), ()] = [size * remainder // positive, 0][: len(schema.sample_types)]
    return result
