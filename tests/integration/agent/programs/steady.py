"""A service that outlasts the warm-up at one upload per second: ``steady.py sync|asyncio``. Prints its calls."""

import asyncio
import sys
import threading
import time

from phlareweb import agent

SECONDS, OUTLIER_SECONDS = 28, 3


async def wait(seconds):
    if sys.argv[1] == "asyncio":
        await asyncio.sleep(seconds)
    else:
        time.sleep(seconds)


async def retry():
    await wait(OUTLIER_SECONDS)


def listen():
    threading.Event().wait()


async def main():
    threading.Thread(target=listen, daemon=True).start()
    agent.flush()  # the warm-up begins when the uploader has started
    calls, end = 1, time.monotonic() + SECONDS
    while time.monotonic() < end:
        calls += 1
        with agent.call("busy"):
            await wait(0.03)
    with agent.call("busy"):
        await retry()
    print(calls)


if __name__ == "__main__":
    if sys.argv[1] == "asyncio":
        asyncio.run(main())
    else:
        next(main().__await__(), None)  # it never suspends
