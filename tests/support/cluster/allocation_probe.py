"""Lets a test count the live allocations, threads and descriptors of each process of a cluster.

This file is copied to ``sitecustomize.py`` on the cluster's path, so it imports only the standard library.
"""

from __future__ import annotations

import gc
import json
import os
import re
import shutil
import socket
import sys
import threading
import tracemalloc
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

#: The variable with the prefix of the probes' abstract sockets.
_VARIABLE = "ALLOCATION_PROBE"
#: How to empty a cache, by the name of its class.
_EMPTYING: dict[str, Callable[[Any], object]] = {
    "_lru_cache_wrapper": lambda cache: cache.cache_info().maxsize is None or cache.cache_clear(),
    "_CachedResults": lambda cache: cache.clear(),  # bounded_cache
    "SeriesCache": lambda cache: cache.__init__(),  # MAX_CACHED_BYTES
    "SeriesLimiter": lambda cache: cache._forget(),  # MAX_CACHED series
    "OpenBlocks": lambda cache: cache.__init__(cache._blocks.max_bytes),  # MAX_READ_MEMORY_BYTES
}
_CENSUS, _TASKS = b"c", b"t"
_old_caches: list[Any] = []
THREADS, DESCRIPTORS = "threads", "descriptors"


def install(folder: Path) -> dict[str, str]:
    """Return the environment of a cluster whose processes have probes. ``folder`` must outlive the cluster."""
    shutil.copy(__file__, folder / "sitecustomize.py")
    return {"PYTHONPATH": str(folder), _VARIABLE: _prefix()}


def census(pid: int) -> Counter[str]:
    """Return the threads and descriptors of a process, and its live bytes by ``file:line`` of their allocation.

    Only allocations after the first call count, because tracing the imports would take minutes.
    """
    return Counter(_request(pid, _CENSUS))


def unfinished_tasks(pid: int) -> int:
    """Return the number of tasks that a Celery worker has received, but not finished."""
    return _request(pid, _TASKS)


def _request(pid: int, command: bytes) -> Any:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(300)
        connection.connect(f"\0{_prefix()}-{pid}")
        connection.sendall(command)
        with connection.makefile("rb") as reply:
            return json.load(reply)


def _prefix() -> str:
    return f"phlareweb-test-probe-{os.getpid()}"


def _serve() -> None:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"\0{os.environ[_VARIABLE]}-{os.getpid()}")
        listener.listen()
        while True:
            with listener.accept()[0] as connection:
                count = _count if connection.recv(1) == _CENSUS else _count_tasks
                connection.sendall(json.dumps(count()).encode())


def _count_tasks() -> int:
    return len(sys.modules["celery.worker.state"].requests)


def _count() -> dict[str, int]:
    if not tracemalloc.is_tracing():
        gc.unfreeze()
        _old_caches.extend(_bounded_caches())
        gc.freeze()  # so that later counts need not visit these objects
        tracemalloc.start()
    _empty_bounded_caches()
    gc.collect()  # also empties the interpreter's free lists
    lines = {str(entry.traceback): entry.size for entry in tracemalloc.take_snapshot().statistics("lineno")}
    own = (__file__, tracemalloc.__file__)
    counts = {THREADS: len(os.listdir("/proc/self/task")), DESCRIPTORS: len(os.listdir("/proc/self/fd"))}
    return {line: size for line, size in lines.items() if not line.startswith(own)} | counts


def _bounded_caches() -> list[Any]:
    """Return the caches with a limit among the objects that are not frozen."""
    objects = gc.get_objects()
    kinds = {kind for kind in set(map(type, objects)) if kind.__name__ in _EMPTYING}
    return [found for found in objects if type(found) in kinds]


def _empty_bounded_caches() -> None:
    """Their entries come from the same lines as leaks would, so they cannot be told apart afterwards."""
    for cache in (*_old_caches, *_bounded_caches()):
        _EMPTYING[type(cache).__name__](cache)
    if celery_state := sys.modules.get("celery.worker.state"):
        celery_state.successful_requests.clear()  # the ids of the last 1 000 tasks
    re.purge()
    sys._clear_type_cache()


def _start() -> None:
    threading.Thread(target=_serve, name="probe", daemon=True).start()


if __name__ == "sitecustomize":
    os.register_at_fork(after_in_child=_start)
    if os.environ.get("PHLARE_ROLE"):  # the fork server of ``up`` has no role, and must have no threads
        _start()
