"""Random work that is hard for the C extension: ``stress.py SEED STEPS [THREADS]``.

Prints its numbers of calls and queries. With THREADS, that many threads take the steps at once, and none forks.
"""

import asyncio
import contextlib
import contextvars
import gc
import json
import os
import random
import signal
import sqlite3
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from phlareweb import agent
from phlareweb.agent import template_frames
from phlareweb.agent.calls import now_ns
from phlareweb.agent.process import installed_profiler

profiler, lock = installed_profiler(), threading.RLock()
calls, queries = [], []
VARIABLES = [contextvars.ContextVar(f"v{number}") for number in range(80)]


class Node:
    def render(self, rng):
        query(rng)


def compute(rng):
    sum(range(rng.randrange(20_000)))


def query(rng):
    profiler.count_query(now_ns(), rng.choice([None, "SELECT ?"]), rng.choice([None, sys._getframe()]))
    queries.append(None)


def recurse(rng, depth=None):
    depth = rng.choice([250, 600, 5000]) if depth is None else depth
    return recurse(rng, depth - 1) if depth else (compute(rng), query(rng))


def generate_code(rng):
    name = rng.choice("fß计𠮷") * rng.randint(1, 1500)
    code = compile(f"def {name}():\n{' x = 1;' * rng.randrange(30)} compute(rng); query(rng)\n{name}()", name, "exec")
    if rng.random() < 0.5:
        template_frames.register_code(code, "page.html", "page.html", ((1, 1),))
    exec(code, {"compute": compute, "query": query, "rng": rng})


def render(rng):
    template_frames.register_node(node := Node(), ("page.html", "page.html", rng.randrange(100)))
    node.render(rng)


def resize(rng):
    data = bytearray()
    for _ in range(5):
        data += bytes(rng.randrange(400_000))
        del data[rng.randrange(len(data) + 1) :]
    gc.collect(0)


def fill_context(rng):
    for variable in rng.sample(VARIABLES, 40):
        variable.set(rng)
    with agent.labelled(step=str(rng.randrange(9))), lock, contextlib.suppress(KeyError):
        compute(rng)
        raise KeyError


def make_call(rng):
    call = profiler.begin_call(())
    call.state = call
    for action in rng.choices([call.suspend, call.resume, lambda: call.fail(KeyError()), lambda: query(rng)], k=4):
        action()
    call.run(step, rng)
    call.rename((("route", f"/{rng.randrange(9)}"),))
    if rng.random() < 0.3:
        in_threads(call.end, call.end, lambda: call.run(sum, range(9000)))
    call.end()
    calls.append(None)


def in_threads(*targets):
    for thread in (threads := [threading.Thread(target=target) for target in targets]):
        thread.start()
    for thread in threads:
        thread.join()


def churn_threads(rng):
    in_threads(*[lambda seed=rng.random(): step(random.Random(seed)) for _ in range(3)])  # noqa: B008


def run_loop(rng):
    async def items(seconds):
        yield await asyncio.sleep(seconds)

    async def consume(seconds):
        asyncio.current_task().set_name(f"task-{seconds}")
        await anext(items(seconds), None)

    async def main():
        await asyncio.wait([asyncio.create_task(consume(rng.random() / 20)) for _ in range(60)], timeout=0.03)

    asyncio.run(main())


def step(rng):
    rng.choice([compute, query, recurse, generate_code, render, resize, fill_context, make_call, churn_threads])(rng)


def fork(rng):
    """The child ends in one of five ways, while another thread is being sampled."""
    status, end = rng.choice(
        [
            (3, lambda: os._exit(3)),
            (4, lambda: sys.exit(4)),
            (0, lambda: os.execv("/bin/true", ["true"])),
            (-9, lambda: os.kill(os.getpid(), signal.SIGKILL)),
            (-15, lambda: os.kill(os.getpid(), signal.SIGTERM)),
        ]
    )
    # A thread that is starting or exiting may hold a lock of AddressSanitizer, which a fork does not reset.
    while count_own_threads() != 2:
        time.sleep(0.001)
    if (child := os.fork()) == 0:
        threading.Thread(target=work_forever, daemon=True).start()
        resize(rng)
        end()
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == status


def count_own_threads():
    with contextlib.suppress(OSError):
        return sum(
            not (task / "comm").read_bytes().startswith(b"phlare-") for task in Path("/proc/self/task").iterdir()
        )


def work_forever():
    while True:
        sum(range(5000))
        time.sleep(0.001)


def restart(_rng):
    profiler.pause()
    profiler.ensure_started()


def use_pool(rng):
    with agent.call("pool"), ThreadPoolExecutor(2) as pool:
        pool.submit(step, random.Random(rng.random())).result()
        with contextlib.closing(sqlite3.connect(":memory:")) as connection:
            connection.execute("SELECT 1")
    calls.append(None)
    queries.append(None)


def take_steps(rng, steps):
    for action in rng.choices([step, run_loop, use_pool], [100, 10, 10], k=steps):
        action(rng)


def main(seed, steps, threads=0):
    rng = random.Random(seed)
    sys.setrecursionlimit(10_000)
    sys.setswitchinterval(1e-4)
    warnings.simplefilter("ignore", DeprecationWarning)  # about forking with threads
    template_frames.register_renderer(Node.render.__code__)
    threading.Thread(target=work_forever, daemon=True).start()
    in_threads(*[partial(take_steps, random.Random(rng.random()), steps) for _ in range(threads)])
    for action in rng.choices([step, run_loop, fork, restart], [100, 3, 4, 0.5], k=0 if threads else steps):
        action(rng)
    print(json.dumps([len(calls), len(queries)]))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
