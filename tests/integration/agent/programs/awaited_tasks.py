"""Concurrent calls, each of which waits in another way for a task that does all its waiting."""

import asyncio
import contextlib

from phlareweb import agent

SECONDS = 3


async def fetch():
    await asyncio.sleep(SECONDS)


async def fetch_future():
    await asyncio.wait([asyncio.Future()], timeout=SECONDS)


async def fetch_event():
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(SECONDS):
            await asyncio.Event().wait()


async def in_group(coroutine):
    async with asyncio.TaskGroup() as group:
        group.create_task(coroutine)


async def gathered(coroutine):
    await asyncio.gather(coroutine)


#: By the name of the call: how it waits, and for what.
CALLS = {
    "task": (asyncio.create_task, fetch),
    "gather": (asyncio.gather, fetch),
    "group": (in_group, fetch_event),
    "shield": (asyncio.shield, fetch_future),
    "wait": (lambda one: asyncio.wait([asyncio.create_task(one)]), fetch),
    "python task": (lambda one: asyncio.gather(asyncio.tasks._PyTask(gathered(one))), fetch),
    "completed": (lambda one: next(asyncio.as_completed([one])), fetch),
}


async def serve(name):
    wait, work = CALLS[name]
    with agent.call(name):
        await wait(work())


async def main():
    await asyncio.gather(*map(serve, CALLS))


if __name__ == "__main__":
    asyncio.run(main())
