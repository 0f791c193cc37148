"""Programs that each use a given amount of CPU time in a different way: ``work.py KIND SECONDS``."""

import asyncio
import multiprocessing
import os
import signal
import sys
import threading
import time
from concurrent.futures import Executor, ProcessPoolExecutor, ThreadPoolExecutor

PARTS = 4
#: Global, because malloc may retain freed memory, which the last snapshot would then show without a stack.
LEAKED: list[bytes] = []


def burn(seconds: float) -> None:
    """Take that much of a processor."""
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(1000))


def spread(pool: Executor, seconds: float) -> None:
    with pool:
        list(pool.map(burn, [seconds / PARTS] * PARTS))


def processes(method: str, seconds: float) -> None:
    spread(ProcessPoolExecutor(2, mp_context=multiprocessing.get_context(method)), seconds)


def short_threads(seconds: float) -> None:
    """A thread for each piece of work, as servers have one for each request: most end before any sample."""
    for _ in range(200):
        thread = threading.Thread(target=burn, args=[seconds / 200])
        thread.start()
        thread.join()


def fork(seconds: float) -> None:
    """A child that leaves nothing to be run at its end."""
    if (child := os.fork()) == 0:
        burn(seconds)
        os._exit(0)
    os.waitpid(child, 0)


def report_and_pause(pipe: int) -> None:
    os.write(pipe, b".")
    signal.pause()


def is_asleep(pid: int) -> bool:
    with open(f"/proc/{pid}/stat", encoding="utf-8") as file:
        return file.read().rpartition(") ")[2].startswith("S")


def terminated(seconds: float) -> None:
    """A pool whose children are terminated while they wait. One that runs Python code dies without a last flush."""
    reading, writing = os.pipe()
    with multiprocessing.get_context("fork").Pool(2) as pool:
        pool.map(burn, [seconds / PARTS] * PARTS)
        for _ in range(2):
            pool.apply_async(report_and_pause, [writing])
            os.read(reading, 1)
        while not all(is_asleep(child.pid) for child in multiprocessing.active_children()):
            time.sleep(0.01)


def tasks(seconds: float) -> None:
    """Two asyncio tasks in turns, of which one has three times as much to do."""

    async def work(share: float) -> None:
        for _ in range(20):
            burn(seconds * share / 20)
            await asyncio.sleep(0)

    async def main() -> None:
        names = {"little": 0.25, "much": 0.75}
        await asyncio.gather(*(asyncio.create_task(work(share), name=name) for name, share in names.items()))

    asyncio.run(main())


def greenlets(seconds: float) -> None:
    """Greenlets of gevent, patched as late as a program does it."""
    from gevent import monkey

    monkey.patch_all()
    import gevent

    gevent.joinall([gevent.spawn(burn, seconds / PARTS) for _ in range(PARTS)])


def region(seconds: float) -> None:
    """A part with a label of its own."""
    from phlareweb import agent

    with agent.labelled(step="import"):
        burn(seconds / 2)
    agent.labelled(step="export")(burn)(seconds / 2)


def allocating(seconds: float) -> None:
    """Most memory is taken by one function, which keeps none of it."""

    def allocate() -> int:
        return len([bytes(1000) for _ in range(10_000)])

    end = time.monotonic() + seconds
    while time.monotonic() < end:
        allocate()


def leaking(seconds: float) -> None:
    """One function keeps what it takes until the program ends."""

    def leak() -> None:
        LEAKED.extend(bytes(1000) for _ in range(1000))

    end = time.monotonic() + seconds
    while time.monotonic() < end:
        leak()
        time.sleep(0.005)


def locking(seconds: float) -> None:
    """Threads that wait for each other."""
    lock = threading.Lock()
    end = time.monotonic() + seconds

    def wait_in_line() -> None:
        while time.monotonic() < end:
            with lock:
                time.sleep(0.002)

    threads = [threading.Thread(target=wait_in_line) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


KINDS = {
    "script": burn,
    "threads": lambda seconds: spread(ThreadPoolExecutor(PARTS), seconds),
    "short threads": short_threads,
    "forked pool": lambda seconds: processes("fork", seconds),
    "spawned pool": lambda seconds: processes("spawn", seconds),
    "fork": fork,
    "terminated pool": terminated,
    "asyncio": tasks,
    "gevent": greenlets,
    "region": region,
    "allocating": allocating,
    "leaking": leaking,
    "locking": locking,
}

if __name__ == "__main__":
    KINDS[sys.argv[1]](float(sys.argv[2]))
