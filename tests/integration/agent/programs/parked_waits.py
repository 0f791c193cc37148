"""A script whose function ``fetch`` waits in one way, and which then uploads: ``parked_waits.py NAME``.

It needs the pace "on request". Each wait lasts until it has been sampled, and nothing is sampled at any other time. So
the lines on the critical path are exact, however slow the machine is.
"""

import asyncio
import collections.abc
import contextlib
import contextvars
import os
import signal
import socket
import struct
import sys
import threading
import time

from phlareweb.agent._native import sample_now

#: Any time after the sample, which is due at once.
LATER = 0.001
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

    async def request(self):
        after_sample(self.received.put_nowait, response := self.loop.create_future())
        await asyncio.wait([response])

    async def close(self):
        after_sample(self.received.put_nowait, None)
        await self.reader
"""


def after_sample(callback, *arguments):
    """Take a sample in a timer, when the calling task has been suspended, and then run ``callback``."""

    def sample_and_call():
        sample_now()
        callback(*arguments)

    asyncio.get_running_loop().call_later(LATER, sample_and_call)


async def park():
    after_sample((response := asyncio.get_running_loop().create_future()).set_result, None)
    await response


async def fetch():
    await park()


async def forgotten():
    await asyncio.sleep(3600)


def tasks(run=asyncio.run):
    async def main():
        background = asyncio.create_task(forgotten())
        await asyncio.gather(*(fetch() for _ in range(3)))
        background.cancel()

    run(main())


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
        await asyncio.gather(new_awaitable(), asyncio.sleep(0))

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
    library = {"after_sample": after_sample}
    exec(compile(CLIENT_LIBRARY, "/venv/site-packages/client.py", "exec"), library)

    async def fetch(client):
        await client.request()
        await asyncio.gather(client.request())

    async def main():
        client = library["Client"]()
        await fetch(client)
        await client.close()

    asyncio.run(main())


def own_connection(resets=False):
    """Since Python 3.15, a transport runs its first callbacks, its reads and its closing in one context."""

    def hang_up():
        peer, _ = listener.accept()
        if resets:
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        peer.close()

    async def fetch():
        reader, writer = await asyncio.open_connection(*listener.getsockname())
        await park()
        after_sample(hang_up)
        with contextlib.suppress(ConnectionResetError):
            await reader.read()
        writer.close()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        asyncio.run(fetch())


def reset_connection():
    own_connection(resets=True)


def reused_context():
    """A library runs a callback and a later timer in a context of its own."""

    async def fetch():
        loop, context = asyncio.get_running_loop(), contextvars.copy_context()
        response = loop.create_future()
        loop.call_soon(int, context=context)
        after_sample(lambda: loop.call_later(LATER, response.set_result, None, context=context))
        await response

    asyncio.run(fetch())


def greenback_portal():
    import greenback

    def fetch_synchronously():
        greenback.await_(park())

    async def fetch():
        await greenback.ensure_portal()
        await park()
        fetch_synchronously()

    asyncio.run(fetch())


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


def greenlets():
    import gevent

    def fetch():
        gevent.get_hub().loop.run_callback(sample_now)
        gevent.sleep(LATER)
        gevent.get_hub().loop.run_callback(sample_now)
        gevent.joinall([gevent.spawn(gevent.sleep, LATER) for _ in range(200)])

    def forgotten():
        gevent.sleep(3600)

    gevent.spawn(forgotten)
    fetch()


def eventlet_threads():
    import eventlet

    def fetch():
        eventlet.hubs.get_hub().schedule_call_global(0, sample_now)
        eventlet.sleep(LATER)
        eventlet.hubs.get_hub().schedule_call_global(0, sample_now)
        eventlet.spawn(eventlet.sleep, LATER).wait()

    fetch()


def trio_tasks(beat_seconds=3600):
    import trio

    class Sampler(trio.abc.Instrument):
        def after_task_step(self, _task):
            trio.lowlevel.remove_instrument(self)
            sample_now()

    async def fetch():
        trio.lowlevel.add_instrument(Sampler())
        await trio.sleep(LATER)
        await trio.to_thread.run_sync(sample_now)

    async def heartbeat():
        while True:
            await trio.sleep(beat_seconds)

    async def main():
        async with trio.open_nursery() as background:
            background.start_soon(heartbeat)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(fetch)
            background.cancel_scope.cancel()

    trio.run(main)


def trio_task_that_is_cancelled_while_ready():
    """A task that only yields is always ready to run."""
    trio_tasks(beat_seconds=0)


def killed_in_the_loop(in_child_task=False):
    def kill_when_idle():
        while sys._current_frames()[threading.main_thread().ident].f_code.co_name != "select":
            time.sleep(LATER)
        sample_now()
        os.kill(os.getpid(), signal.SIGTERM)

    async def fetch():
        threading.Thread(target=kill_when_idle).start()
        await asyncio.sleep(3600)

    async def main():
        background = asyncio.create_task(forgotten())
        await (asyncio.gather(fetch()) if in_child_task else fetch())
        return background

    upload()
    asyncio.run(main())


def killed_in_a_child_task():
    killed_in_the_loop(in_child_task=True)


def upload():
    sample_now()


#: By the way of waiting, the number of lines at which ``fetch`` waits.
WAITING_LINES = {
    **dict.fromkeys(("tasks", "beside_many_tasks", "uvloop_tasks", "python_tasks"), 1),
    **dict.fromkeys(("wrapped_coroutine", "plain_awaitable", "step_of_generator", "reused_context"), 1),
    **dict.fromkeys(("keep_alive_that_is_due_at_the_end", "killed_in_the_loop", "killed_in_a_child_task"), 1),
    **dict.fromkeys(("client_with_reader", "own_connection", "reset_connection", "greenback_portal"), 2),
    **dict.fromkeys(("greenlets", "eventlet_threads", "trio_tasks", "trio_task_that_is_cancelled_while_ready"), 2),
}
#: What the ways of waiting need beyond the packages of the tests.
PACKAGES = ("eventlet==0.41.4", "greenback==1.3.0", "trio==0.35.0")
NEED_PACKAGES = ("eventlet_threads", "greenback_portal", "trio_tasks", "trio_task_that_is_cancelled_while_ready")

if __name__ == "__main__":
    globals()[sys.argv[1]]()
    upload()
