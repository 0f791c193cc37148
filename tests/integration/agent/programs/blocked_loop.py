"""Blocks an event loop beside another task, and then sleeps: ``blocked_loop.py NAME run|call``.

It prints the seconds of its first part.
"""

import asyncio
import ctypes
import sys
import time
from contextlib import nullcontext

from phlareweb import agent

SECONDS = 2


async def block(seconds=SECONDS, times=1):
    for _ in range(times):
        time.sleep(seconds)
        await asyncio.sleep(0)


async def hold_gil():
    ctypes.PyDLL(None).sleep(SECONDS)


async def wait(seconds):
    await asyncio.sleep(seconds)


async def compute():
    while True:
        sum(range(10_000))
        await asyncio.sleep(0)


async def wait_beside(seconds, *coroutines):
    background = [asyncio.create_task(coroutine) for coroutine in coroutines]
    await wait(seconds)
    for task in background:
        task.cancel()


async def upload():
    await asyncio.sleep(SECONDS)


#: The coroutines that run together, and the function that their duration belongs to.
CASES = {
    "wait_ends_during_block": (lambda: (wait(0.1), block()), "block"),
    "wait_ends_while_gil_is_held": (lambda: (wait(0.1), hold_gil()), "hold_gil"),
    "wait_starts_after_block": (lambda: (block(), wait(0.01)), "block"),
    "wait_outlasts_block": (lambda: (wait(SECONDS + 2), block()), "wait"),
    "wait_ends_during_first_of_many_blocks": (lambda: (wait(0.1), *(block(0.05) for _ in range(40))), "block"),
    "wait_ends_before_block_yields": (lambda: (wait(0.1), block(1, times=2)), "block"),
    "work_yields": (lambda: (wait_beside(SECONDS, compute()),), "wait"),
    "wait_outlasts_many_blocks": (lambda: (wait_beside(8, block(0.3, times=99), block(0.3, times=99)),), "wait"),
}


async def main(name, kind):
    with agent.call("blocked") if kind == "call" else nullcontext():
        began = time.monotonic()
        await asyncio.gather(*CASES[name][0]())
        print(time.monotonic() - began)
        await upload()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
