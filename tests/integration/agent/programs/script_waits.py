"""A script that waits for ``SECONDS`` in one way, and then sleeps for as long: ``script_waits.py NAME``."""

import asyncio
import collections.abc
import concurrent.futures
import multiprocessing
import multiprocessing.pool
import socket
import sys
import threading
import time
import zlib

SECONDS = 2


def download(_number=None):
    time.sleep(SECONDS / 2)


def heartbeat():
    time.sleep(60)


async def fetch():
    await asyncio.sleep(SECONDS)


async def forgotten():
    await asyncio.sleep(60)


def tasks(count=8, run=asyncio.run):
    async def main():
        background = asyncio.create_task(forgotten())
        await asyncio.gather(*(fetch() for _ in range(count)))
        background.cancel()

    run(main())


def many_tasks():
    tasks(1000)


def uvloop_tasks():
    import uvloop

    tasks(run=uvloop.run)


class Request(collections.abc.Coroutine):
    """Like the result of aiohttp's ``session.get``."""

    def __init__(self, coroutine):
        self._coroutine = coroutine

    def send(self, value):
        return self._coroutine.send(value)

    def throw(self, *error):
        return self._coroutine.throw(*error)

    def __await__(self):
        return self._coroutine.__await__()


class Awaitable:
    def __await__(self):
        return fetch().__await__()


async def pages():
    await fetch()
    yield


def gathered(new_awaitable):
    async def main():
        await asyncio.gather(new_awaitable(), asyncio.sleep(SECONDS / 10))

    asyncio.run(main())


def wrapped_coroutine():
    gathered(lambda: Request(fetch()))


def plain_awaitable():
    gathered(Awaitable)


def step_of_generator():
    gathered(lambda: anext(pages()))


def python_tasks():
    """nest_asyncio replaces the classes of tasks and futures, and ends a loop without ``stop``."""
    import nest_asyncio2

    nest_asyncio2.apply()
    tasks(run=asyncio.run)


def keep_alive_that_is_due_at_the_end():
    """``asyncio.run`` cancels it after its timer has woken it."""

    async def heartbeat():
        while True:
            await asyncio.sleep(0.01)

    async def main():
        background = asyncio.create_task(heartbeat())
        await fetch()
        time.sleep(0.02)
        return background

    asyncio.run(main())


def thread_pool():
    threading.Thread(target=heartbeat, daemon=True).start()
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        list(pool.map(download, range(4)))


def thread_pool_without_results():
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        pool.map(download, range(4))


def process_pool():
    multiprocessing.Process(target=heartbeat, daemon=True).start()
    with concurrent.futures.ProcessPoolExecutor(2) as pool:
        list(pool.map(download, range(4)))


def multiprocessing_pool():
    pool = multiprocessing.Pool(2)
    pool.map(download, range(4), chunksize=1)
    pool.close()
    pool.join()


def processes():
    for _ in range(2):
        worker = multiprocessing.Process(target=download)
        worker.start()
        worker.join()


def with_port():
    with socket.create_server(("127.0.0.1", 0)):
        download()
        download()


def chained_jobs():
    """Like joblib, it submits each further job from the pool's own thread."""
    blocks, is_done = [bytes(range(256)) * 40_000] * 20, threading.Event()

    def submit(_result=None):
        if blocks:
            pool.apply_async(zlib.compress, [blocks.pop()], callback=submit)
        else:
            is_done.set()

    with multiprocessing.pool.ThreadPool(2) as pool:
        submit()
        is_done.wait()


def upload():
    time.sleep(SECONDS)


#: By the way of waiting, the function that it waits for.
TRUTHS = {
    **dict.fromkeys(("tasks", "many_tasks", "uvloop_tasks", "keep_alive_that_is_due_at_the_end"), "fetch"),
    **dict.fromkeys(("wrapped_coroutine", "plain_awaitable", "step_of_generator", "python_tasks"), "fetch"),
    **dict.fromkeys(("thread_pool", "thread_pool_without_results", "with_port"), "download"),
    **dict.fromkeys(("process_pool", "multiprocessing_pool", "processes"), "download"),
}

if __name__ == "__main__":
    globals()[sys.argv[1]]()
    upload()
