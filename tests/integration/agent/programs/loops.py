"""Event loops that are blocked or healthy: ``loops.py NAME asyncio|uvloop``."""

import asyncio
import contextvars
import gc
import os
import subprocess
import sys
import threading
import time

from behaviour import compute


def read_legacy_database():
    start = time.monotonic()
    time.sleep(0.2)
    return time.monotonic() - start


async def blocked():
    """One request of 50 blocks for 200 ms. Prints how long these blocked in all."""
    from starlette.applications import Starlette
    from starlette.responses import Response
    from starlette.routing import Route

    seconds = []

    async def item(request):
        if request.path_params["number"] % 50 == 25:
            seconds.append(read_legacy_database())
        compute(0.001)
        await asyncio.sleep(0.001)
        return Response()

    app = Starlette(routes=[Route("/items/{number:int}", item)])
    for number in range(150):
        scope = {"type": "http", "method": "GET", "path": f"/items/{number}", "headers": []}
        await app(scope, None, lambda _message: asyncio.sleep(0))
    print(sum(seconds))


async def causes():
    """Blocks by computing, in a plain callback, in the garbage collector, and behind another thread's GIL."""
    compute(0.25)
    asyncio.get_running_loop().call_soon(read_legacy_database)
    await asyncio.sleep(0.01)
    gc.disable()
    garbage = [[] for _ in range(100_000)]
    await asyncio.sleep(0)
    end = time.thread_time() + 0.25
    while time.thread_time() < end:
        gc.collect()
    await asyncio.sleep(0)
    garbage.clear()
    sys.setswitchinterval(10)
    threading.Thread(target=compute, args=[0.3]).start()


async def healthy():
    """Idles, is saturated with short callbacks, waits for a thread, and is stopped inside a callback."""
    await asyncio.sleep(0.3)
    for _ in range(400):
        asyncio.get_running_loop().call_soon(compute, 0.001)
    await asyncio.to_thread(time.sleep, 0.3)
    pause = ["sh", "-c", 'sleep 0.1; kill -STOP "$0"; sleep 0.4; kill -CONT "$0"', str(os.getpid())]
    pauser = await asyncio.to_thread(subprocess.Popen, pause)
    while pauser.poll() is None:
        time.sleep(0.03)
        await asyncio.sleep(0)


def run(main, loop):
    (asyncio if loop == "asyncio" else __import__(loop)).run(main())
    time.sleep(0.2)  # no loop is running


if __name__ == "__main__":
    # As in a thread of `asyncio.to_thread`, a context is entered while the loop is idle.
    contextvars.copy_context().run(run, globals()[sys.argv[1]], sys.argv[2])
