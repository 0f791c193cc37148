"""Concurrent calls, each of which hands all its work to the standard library in another way.

Usage: ``linked_stacks.py waits|computes|everything asyncio|uvloop``.
"""

import asyncio
import importlib
import sys
import time
import zlib
from concurrent.futures import ThreadPoolExecutor

from phlareweb import agent

SECONDS = 2


async def gathered():
    await asyncio.gather(asyncio.sleep(SECONDS), asyncio.sleep(SECONDS))


async def grouped():
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.sleep(SECONDS))


async def limited():
    await asyncio.wait_for(asyncio.sleep(SECONDS), 60)


async def threaded():
    await asyncio.to_thread(time.sleep, SECONDS)


async def nested():
    await asyncio.gather(asyncio.wait_for(asyncio.shield(asyncio.to_thread(time.sleep, SECONDS)), 60))


async def anyio_group():
    anyio = importlib.import_module("anyio")
    async with anyio.create_task_group() as group:
        group.start_soon(anyio.sleep, SECONDS)


async def anyio_thread():
    await importlib.import_module("anyio.to_thread").run_sync(time.sleep, SECONDS)


def compute():
    end = time.thread_time() + 0.3
    while time.thread_time() < end:
        zlib.compress(bytes(100_000))


async def compute_in_task():
    compute()


async def child_computes():
    await asyncio.gather(compute_in_task())


async def eager_child_computes():
    asyncio.get_running_loop().set_task_factory(getattr(asyncio, "eager_task_factory", None))
    await asyncio.gather(compute_in_task())
    asyncio.get_running_loop().set_task_factory(None)


async def pool_computes():
    with ThreadPoolExecutor(1) as pool:
        pool.submit(compute).result()


async def succeed(remaining):
    await (asyncio.create_task(succeed(remaining - 1)) if remaining else compute_in_task())


async def successors():
    await succeed(100)


async def outlive():
    await asyncio.sleep(0)
    compute()


async def forgets():
    return asyncio.create_task(outlive())


WAITING = (gathered, grouped, limited, threaded, nested)
WITH_ANYIO = (anyio_group, anyio_thread)
COMPUTING = (child_computes, eager_child_computes, pool_computes, successors)


async def serve(handler):
    with agent.call(handler.__name__):
        return await handler()


async def waits():
    await asyncio.gather(*map(serve, WAITING))


async def computes():
    for handler in COMPUTING:
        await serve(handler)
    await (await serve(forgets))


async def everything():
    await computes()
    # Inside a handler, the imports would block the loop before the other handlers' child tasks have a stack.
    await importlib.import_module("anyio.to_thread").run_sync(int)  # which loads its backend
    await asyncio.gather(*map(serve, WAITING + WITH_ANYIO))


if __name__ == "__main__":
    importlib.import_module(sys.argv[2]).run(globals()[sys.argv[1]]())
