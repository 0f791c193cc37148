"""Measures the CPU time of this process's threads, and attributes the changes of its resident memory to them.

The kernel counts memory per process, but page faults per thread. Memory becomes resident when a thread first touches
it, so the faults say which thread has caused a growth, whichever allocator or library it used. Requires Linux.
"""

import ctypes
import mmap
import os
import time
from collections.abc import Sequence
from functools import cache
from typing import Final, NamedTuple

from phlareweb.common.time_units import NS_PER_SECOND

_STAT_BYTES: Final = 1024
#: The position of ``minflt`` among the fields that follow the name in a ``stat`` file.
_MINOR_FAULTS: Final = 7
#: The low bits of the id of a thread's CPU clock. The other bits are the complement of the thread's id.
_THREAD_CLOCK: Final = 6


class ThreadUsage(NamedTuple):
    """What a thread has used since it started, or during an interval."""

    cpu_seconds: float
    page_faults: int


def can_measure_threads() -> bool:
    return os.path.exists("/proc/thread-self/stat")


def resident_bytes() -> int:
    """Return the resident memory of this process, without mapped files, which the kernel can evict."""
    _, resident, of_files, *_ = _read_holding_gil("/proc/self/statm").split()
    return (int(resident) - int(of_files)) * mmap.PAGESIZE


def data_segment_bytes() -> int:
    """Return the memory that this process has allocated, resident or not, as ``RLIMIT_DATA`` counts it."""
    *_, data_pages, _ = _read_holding_gil("/proc/self/statm").split()
    return int(data_pages) * mmap.PAGESIZE


def read_usage(thread_id: int, earlier: ThreadUsage | None) -> ThreadUsage:
    """Return the usage of the thread with this native id. Raises OSError if it has exited."""
    cpu_seconds = time.clock_gettime_ns(~thread_id << 3 | _THREAD_CLOCK) / NS_PER_SECOND
    if earlier is not None and cpu_seconds == earlier.cpu_seconds:
        return earlier
    fields = _read_holding_gil(f"/proc/self/task/{thread_id}/stat").rpartition(b")")[2].split()
    return ThreadUsage(cpu_seconds, int(fields[_MINOR_FAULTS]))


def attribute_memory(change_bytes: int, intervals: Sequence[ThreadUsage]) -> list[float]:
    """Divide the change of the resident memory during an interval among the threads that had these usages in it.

    A growth is divided by page faults. A fault of a huge page is counted only once, so the growth that ordinary pages
    cannot explain is divided by CPU time among the threads that had faults. Freeing memory causes no fault, so a
    decrease is divided by CPU time among all.
    """
    if change_bytes <= 0:
        return _divide(change_bytes, [interval.cpu_seconds for interval in intervals])
    faults = [interval.page_faults for interval in intervals]
    explained_bytes = min(change_bytes, sum(faults) * mmap.PAGESIZE)
    seconds = [interval.cpu_seconds if interval.page_faults else 0.0 for interval in intervals]
    shares = zip(_divide(explained_bytes, faults), _divide(change_bytes - explained_bytes, seconds), strict=True)
    return [ordinary + huge for ordinary, huge in shares]


def _divide(amount: int, weights: Sequence[float]) -> list[float]:
    total = sum(weights) or 1
    return [amount * weight / total for weight in weights]


def _read_holding_gil(path: str) -> bytes:
    """Return the start of a file in ``/proc``. Raises OSError.

    Python's own calls release the GIL, and getting it back takes 5 ms per busy thread. A measurement would then be the
    slower, the more it is needed.
    """
    libc = _libc()
    if (descriptor := libc.open(path.encode(), os.O_RDONLY | os.O_CLOEXEC)) < 0:
        raise OSError(f"{path} cannot be opened")
    content = ctypes.create_string_buffer(_STAT_BYTES)
    length = libc.read(descriptor, content, ctypes.c_size_t(_STAT_BYTES))
    libc.close(descriptor)
    if length <= 0:
        raise OSError(f"{path} cannot be read")
    return content.value


@cache
def _libc() -> ctypes.PyDLL:
    return ctypes.PyDLL(None)
