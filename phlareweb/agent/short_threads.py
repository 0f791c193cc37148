"""The processor time of threads that begin and end within one profile.

The sampler counts a thread's time up to its last sample. Where each request has a thread of its own, as under Django's
ASGI handler or a development server, that is a small part. The server shares out the rest, by what is noted here.
"""

from __future__ import annotations

import os
import threading
import time
from collections import deque

#: Threads noted for one profile, which bounds its size. Python can hardly start more in the time of one.
MAX_THREADS = 20_000


class ShortThreads:
    """Notes each thread of the module ``threading`` as it ends."""

    def __init__(self) -> None:
        self._ended: deque[tuple[str, int, int]] = deque(maxlen=MAX_THREADS)
        self._since_ns = time.monotonic_ns()

    def watch(self) -> None:
        """Note the threads that start from now on."""
        live = threading.Thread._bootstrap_inner  # type: ignore[attr-defined]

        def _bootstrap_inner(thread: threading.Thread) -> None:
            name, began_ns = thread.name, time.monotonic_ns()  # the sampler keeps the first name
            live(thread)
            # Where greenlets stand in for threads, the clock is that of all of them.
            if began_ns >= self._since_ns and threading.get_native_id() != os.getpid():
                self._ended.append((name, time.thread_time_ns(), time.monotonic_ns() - began_ns))

        threading.Thread._bootstrap_inner = _bootstrap_inner  # type: ignore[attr-defined]

    def take(self) -> dict[str, tuple[int, int]]:
        """Return processor time and lifetime by name, in microseconds, of those since the last call.

        Samples tell threads by their names, so namesakes are one thread, and those of a living one are left out.
        """
        self._since_ns = time.monotonic_ns()
        times: dict[str, tuple[int, int]] = {}
        for name, cpu_ns, life_ns in [self._ended.popleft() for _ in range(len(self._ended))]:
            cpu, life = times.get(name, (0, 0))
            times[name] = (cpu + cpu_ns // 1000, life + life_ns // 1000)
        for thread in threading.enumerate():
            times.pop(thread.name, None)
        return times
