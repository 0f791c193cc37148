"""Runs a program of ``tests.integration.agent.leaks``: ``python generated_leak.py FILE [TOOL]``.

Prints JSON: its CPU time, its anonymous resident memory at the end, and the bytes that each line holds according to the
tool. That is ``getsizeof``, which walks what the program has retained, ``tracemalloc`` or ``memray``.
"""

import gc
import json
import sys
import tempfile
import threading
import time
import types
from collections import Counter
from collections.abc import Callable
from pathlib import Path

#: CPython allocates this for an integer of one digit, but ``getsizeof`` leaves out the padding.
INTEGER_BYTES = 32
#: Enough to reach the program's line from inside ``json``.
TRACED_FRAMES = 4
#: What objects refer to without owning it.
SHARED = (type, types.FunctionType)

PATH, TOOL = sys.argv[1], "".join(sys.argv[2:])
program: dict = {}


def run_workers() -> None:
    first, *others = program["WORKERS"]
    threads = [threading.Thread(target=worker) for worker in others]
    for thread in threads:
        thread.start()
    first()
    for thread in threads:
        thread.join()


def deep_size(root: object) -> int:
    seen, level, total = {id(root)}, [root], 0
    while level:
        integers = list(map(type, level)).count(int)
        total += sum(map(sys.getsizeof, level)) + integers * (INTEGER_BYTES - sys.getsizeof(1))
        referents = gc.get_referents(*level) + [key for value in level if type(value) is dict for key in value]
        children = dict(zip(map(id, referents), referents, strict=True))
        level = [child for address, child in children.items() if address not in seen and type(child) not in SHARED]
        seen.update(children)
    return total


def with_getsizeof() -> Counter[int]:
    run_workers()
    return Counter({line: deep_size(holder) for line, holder in program["HOLDERS"].items()})


def with_tracemalloc() -> Counter[int]:
    import tracemalloc

    tracemalloc.start(TRACED_FRAMES)
    run_workers()
    snapshot, sizes = tracemalloc.take_snapshot(), Counter[int]()
    tracemalloc.stop()
    for group in snapshot.statistics("traceback"):
        sizes[next((frame.lineno for frame in reversed(group.traceback) if frame.filename == PATH), 0)] += group.size
    return sizes


def with_memray() -> Counter[int]:
    import memray

    sizes = Counter[int]()
    with tempfile.TemporaryDirectory() as folder:
        aggregated = memray.FileFormat.AGGREGATED_ALLOCATIONS
        with memray.Tracker(f"{folder}/capture", trace_python_allocators=True, file_format=aggregated):
            run_workers()
        for record in memray.FileReader(f"{folder}/capture").get_leaked_allocation_records():
            sizes[next((line for _, file, line in record.stack_trace() if file == PATH), 0)] += record.size
    return sizes


def resident_bytes() -> int:
    fields = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text("utf-8").splitlines())
    return int(fields["RssAnon"].split()[0]) * 1024


TOOLS: dict[str, Callable[[], Counter[int] | None]] = {
    "": run_workers,
    "getsizeof": with_getsizeof,
    "tracemalloc": with_tracemalloc,
    "memray": with_memray,
}

exec(compile(Path(PATH).read_text("utf-8"), PATH, "exec"), program)
began = time.process_time()
lines = TOOLS[TOOL]() or {}
print(json.dumps({"seconds": time.process_time() - began, "resident": resident_bytes(), "lines": lines}))
