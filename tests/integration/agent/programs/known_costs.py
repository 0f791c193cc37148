"""Programs that measure the CPU time of their own functions: ``known_costs.py NAME SECONDS [IDLE]``.

Each runs until its functions have used SECONDS of CPU time, so a crowded machine does not leave it with fewer samples.
IDLE scales its pauses. The last line of output is JSON: CPU seconds by function.
"""

import asyncio
import json
import os
import random
import subprocess
import sys
import threading
import time
import zlib
from collections import Counter
from contextlib import contextmanager

if "PYROSCOPE_URL" in os.environ:
    import with_pyroscope  # noqa: F401  starts that profiler

BUDGET, IDLE = float(sys.argv[2]), float(sys.argv[3]) if len(sys.argv) > 3 else 1.0
CLOCK_MONOTONIC_COARSE = 6  # advances at each tick of the kernel
costs = []  # (function, seconds); appending is thread-safe
used = 0.0


def measured(function, *arguments, clock=time.thread_time):
    global used
    start = clock()
    function(*arguments)
    costs.append((function.__name__, seconds := clock() - start))
    used += seconds


def compute(milliseconds):
    end = time.thread_time() + milliseconds * random.uniform(0.7, 1.3) / 1000
    while time.thread_time() < end:
        sorted(range(300))


def render(milliseconds):
    compute(milliseconds)


def validate(milliseconds):
    compute(milliseconds)


def compress(data):
    zlib.compress(data)  # releases the GIL


def wait(milliseconds):
    time.sleep(IDLE * milliseconds / 1000)


def repeat(*steps):
    while used < BUDGET:
        for step in steps:
            measured(*step)


def in_threads(*targets):
    started = [threading.Thread(target=target) for target in targets]
    for thread in started:
        thread.start()
    for thread in started:
        thread.join()


def bursts():
    """A worker at low load."""
    repeat((render, 15), (validate, 5), (wait, 180))


def short_bursts():
    """Work that is shorter than a timer tick, between queries."""
    repeat((render, 2), (wait, 3), (validate, 1), (wait, 3))


def threads():
    """Two threads that compete for the GIL, one that works without it, and one that only wakes up."""
    data = random.randbytes(200_000)
    in_threads(
        lambda: repeat((render, 7), (wait, 25)),
        lambda: repeat((validate, 3), (wait, 25)),
        lambda: repeat((compress, data), (wait, 40)),
        lambda: repeat((wait, 50)),
    )


def short_threads():
    """A thread per request."""
    while used < BUDGET:
        in_threads(lambda: (measured(render, 2), measured(wait, 2), measured(validate, 1)))


def event_loop():
    """Tasks that work briefly, a callback that works, and many tasks that only wait."""

    async def serve():
        while used < BUDGET:
            measured(render, 4)
            asyncio.get_running_loop().call_later(0.01 * IDLE, measured, validate, 2)
            await asyncio.sleep(0.04 * IDLE)

    async def main():
        idle = [asyncio.create_task(asyncio.Event().wait()) for _ in range(30)]
        await asyncio.gather(serve(), serve())
        del idle

    asyncio.run(main())


def native_threads():
    """A thread whose queries run in DuckDB's threads, while the main thread waits for it."""
    import duckdb

    database = duckdb.connect(config={"threads": 4})
    database.execute("CREATE TABLE sale AS SELECT hash(range) % 50000 AS item FROM range(1000000)")

    def aggregate():
        database.execute("SELECT count(*) FROM (SELECT item, count(*) FROM sale GROUP BY item)").fetchall()

    def work():
        while used < BUDGET:
            measured(aggregate, clock=time.process_time)
            measured(validate, 15)
            measured(wait, 100)

    in_threads(work)


def sort_numbers():
    for _ in range(5000):
        sorted(range(300))


@contextmanager
def crowded_core():
    os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])
    with subprocess.Popen(["sh", "-c", f"while kill -0 {os.getpid()}; do :; done"]) as rival:
        yield
        rival.kill()


def between_ticks():
    """Work on a core that a busy process shares. ``render`` reads its CPU clock, so the scheduler ends its turns before
    the next tick; ``sort_numbers`` does not.
    """
    with crowded_core():
        repeat((render, 40), (sort_numbers,))


def in_step_with_ticks():
    """Short bursts on a core that a busy process shares. Turns begin at ticks, so ticks favour one function."""
    with crowded_core():
        short_bursts()


def repeat_on_schedule(offset_ms):
    """Work for 2.4 ms in every 20 ms, which is a whole number of ticks, starting ``offset_ms`` after a tick."""
    last_tick = time.clock_gettime(CLOCK_MONOTONIC_COARSE)
    while time.clock_gettime(CLOCK_MONOTONIC_COARSE) == last_tick:
        pass
    start = time.monotonic() + offset_ms / 1000
    while used < BUDGET:
        time.sleep((start - time.monotonic()) % (0.02 * IDLE))
        measured(render, 1.2)
        measured(validate, 1.2)


def fixed_schedule():
    """A loop that is phase-locked to the kernel's tick, which always hits ``render``."""
    repeat_on_schedule(-0.7)


def fixed_schedule_between_ticks():
    """A loop that is phase-locked to the kernel's tick, which never hits it."""
    repeat_on_schedule(0.1)


def read_random(file):
    file.read(16 << 20)


def system_calls():
    """System calls that last many timer ticks."""
    with open("/dev/urandom", "rb", buffering=0) as file:
        repeat((read_random, file), (validate, 20), (wait, 20))


def fork_per_job():
    """A queue worker that forks for each job."""
    global used
    reading, writing = os.pipe()
    while used < BUDGET:
        if (child := os.fork()) == 0:
            costs.clear()
            measured(validate, 10)
            measured(render, 30)
            os.write(writing, json.dumps(costs).encode())
            os._exit(0)
        os.waitpid(child, 0)
        costs.extend(job := json.loads(os.read(reading, 4096)))
        used += sum(seconds for _, seconds in job)
        measured(wait, 40)


if __name__ == "__main__":
    globals()[sys.argv[1]]()
    totals = Counter()
    for name, seconds in costs:
        totals[name] += seconds
    print(json.dumps(totals))
