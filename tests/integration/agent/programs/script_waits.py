"""A script that waits for ``SECONDS`` in one way, and then sleeps for as long: ``script_waits.py NAME``."""

import asyncio
import collections.abc
import concurrent.futures
import contextlib
import contextvars
import multiprocessing
import multiprocessing.pool
import socket
import struct
import sys
import threading
import time
import zlib

SECONDS = 2
#: The loop's timers stand for a server, whose responses no task causes.
CLIENT_LIBRARY = """
import asyncio

class Client:
    def __init__(self):
        self.loop, self.received = asyncio.get_running_loop(), asyncio.Queue()
        self.reader = asyncio.create_task(self.read())

    async def read(self):
        while response := await self.received.get():
            response.set_result(None)
        await asyncio.gather(asyncio.sleep(0))

    async def request(self, seconds):
        self.loop.call_later(seconds, self.received.put_nowait, response := self.loop.create_future())
        await asyncio.wait([response])

    async def close(self):
        self.loop.call_later(0.01, self.received.put_nowait, None)
        await self.reader
"""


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
    tasks(3000)


def beside_many_tasks():
    async def main():
        background = [asyncio.create_task(forgotten()) for _ in range(3000)]
        await fetch()
        return background

    asyncio.run(main())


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


def client_with_reader():
    """A task of the library passes each response on, and closing the client awaits that task."""
    library = {}
    exec(compile(CLIENT_LIBRARY, "/venv/site-packages/client.py", "exec"), library)

    async def fetch(client):
        await client.request(SECONDS / 2)
        await asyncio.gather(client.request(SECONDS / 2))

    async def main():
        client = library["Client"]()
        await fetch(client)
        await client.close()

    asyncio.run(main())


def own_connection(resets=False):
    """Since Python 3.15, a transport runs its first callbacks, its reads and its closing in one context."""

    def reply():
        peer, _ = listener.accept()
        time.sleep(SECONDS)
        if resets:
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        peer.close()

    async def fetch():
        reader, writer = await asyncio.open_connection(*listener.getsockname())
        await asyncio.sleep(SECONDS / 2)
        with contextlib.suppress(ConnectionResetError):
            await reader.read()
        writer.close()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=reply).start()
        asyncio.run(fetch())


def reset_connection():
    own_connection(resets=True)


def reused_context():
    """A library runs a callback and a later timer in a context of its own."""

    async def fetch():
        loop, context = asyncio.get_running_loop(), contextvars.copy_context()
        loop.call_soon(int, context=context)
        loop.call_later(SECONDS, (response := loop.create_future()).set_result, None, context=context)
        await response

    asyncio.run(fetch())


def greenback_portal():
    import greenback

    def fetch_synchronously():
        greenback.await_(asyncio.sleep(SECONDS / 2))

    async def fetch():
        await greenback.ensure_portal()
        await asyncio.sleep(SECONDS / 2)
        fetch_synchronously()

    asyncio.run(fetch())


def greenlets():
    import gevent

    def fetch():
        gevent.sleep(SECONDS / 2)
        gevent.joinall([gevent.spawn(gevent.sleep, SECONDS / 2) for _ in range(200)])

    def forgotten():
        gevent.sleep(60)

    gevent.spawn(forgotten)
    fetch()


def eventlet_threads():
    import eventlet

    def fetch():
        eventlet.sleep(SECONDS / 2)
        eventlet.spawn(eventlet.sleep, SECONDS / 2).wait()

    fetch()


def trio_tasks():
    import trio

    async def fetch():
        await trio.sleep(SECONDS / 2)
        await trio.to_thread.run_sync(time.sleep, SECONDS / 2)

    async def heartbeat():
        while True:
            await trio.sleep(0.01)

    async def main():
        async with trio.open_nursery() as background:
            background.start_soon(heartbeat)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(fetch)
                nursery.start_soon(trio.sleep, SECONDS / 10)
            background.cancel_scope.cancel()

    trio.run(main)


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
    **dict.fromkeys(
        ("beside_many_tasks", "client_with_reader", "greenlets", "eventlet_threads", "trio_tasks"), "fetch"
    ),
    **dict.fromkeys(("own_connection", "reset_connection", "reused_context", "greenback_portal"), "fetch"),
    **dict.fromkeys(("thread_pool", "thread_pool_without_results", "with_port"), "download"),
    **dict.fromkeys(("process_pool", "multiprocessing_pool", "processes"), "download"),
}
#: What the ways of waiting need beyond the packages of the tests.
PACKAGES = ("eventlet==0.41.4", "greenback==1.3.0", "trio==0.35.0")
NEED_PACKAGES = ("eventlet_threads", "greenback_portal", "trio_tasks")

if __name__ == "__main__":
    globals()[sys.argv[1]]()
    upload()
