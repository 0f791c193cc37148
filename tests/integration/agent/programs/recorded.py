"""Programs for what only the C extension records: ``recorded.py NAME``."""

import asyncio
import contextlib
import itertools
import json
import os
import signal
import sys
import threading
import time

from resources import compute

from phlareweb import agent

WAIT_SECONDS, TEXT_BYTES, CALLS = 2.5, 9_000_000, 1000
kept = []


def descend(depth):
    return descend(depth - 1) if depth else compute(0.1)


def deep_stack():
    descend(400)


async def in_generator():
    yield await asyncio.sleep(WAIT_SECONDS)


@contextlib.asynccontextmanager
async def in_context_manager():
    yield await asyncio.sleep(WAIT_SECONDS)


async def in_awaitable():
    await asyncio.sleep(WAIT_SECONDS)


class Query:
    def __await__(self):
        return in_awaitable().__await__()


async def stream():
    async for _ in in_generator():
        pass


async def save():
    async with in_context_manager():
        pass


async def load():
    await Query()


async def rename_itself():
    asyncio.current_task().set_name("import-17")
    compute(0.1)


async def get_renamed():
    compute(0.1)


async def run_tasks():
    await asyncio.create_task(rename_itself())
    (task := asyncio.create_task(get_renamed())).set_name("export")
    await task
    with agent.labelled(task="outer"), agent.call("all"):
        for wait in (stream, save, load):
            await asyncio.gather(wait())


def tasks():
    asyncio.run(run_tasks())


def greenlets():
    import gevent

    def pause():
        gevent.sleep(WAIT_SECONDS)

    both = [gevent.Greenlet(pause), gevent.spawn(pause)]
    both[0].name = "poll-1"
    both[0].start()
    gevent.joinall(both)


def orm_greenlets():
    """Two tasks take turns inside SQLAlchemy's greenlets. Prints the CPU seconds of each."""
    from sqlalchemy import exc, text
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    engine, seconds = create_async_engine("sqlite+aiosqlite://"), {}

    def hydrate(session, statement, each):
        total = 0
        for _ in range(10):
            with contextlib.suppress(exc.OperationalError):
                session.execute(text(statement))
            start = time.thread_time()
            compute(each)
            total += time.thread_time() - start
        return total

    async def after_results():
        async with AsyncSession(engine) as session:
            seconds["after_results"] = await session.run_sync(hydrate, "SELECT 1", 0.12)
        compute(0.1)

    async def after_errors():
        async with AsyncSession(engine) as session:
            seconds["after_errors"] = await session.run_sync(hydrate, "SELECT missing", 0.06)

    async def main():
        await asyncio.gather(after_results(), after_errors())
        await engine.dispose()

    asyncio.run(main())
    print(json.dumps(seconds))


def append():
    text = ""
    for part in itertools.repeat("x" * 100, TEXT_BYTES // 100):
        text += part
    kept.append(text)


def churn():
    for _ in range(100_000):
        bytes(300_000)


def memory():
    append()
    churn()


def locks():
    guard = threading.Lock()
    Query.cache_lock = threading.RLock()
    with guard, Query.cache_lock:
        time.sleep(0.02)


def killed():
    for _ in range(CALLS):
        with agent.call("job"):
            pass
    compute(0.3)
    os.kill(os.getpid(), signal.SIGKILL)


def between_calls():
    compute(0.2)


def consecutive_calls():
    with agent.call("first"):
        pass
    between_calls()
    with agent.call("second"):
        compute(0.2)


def serve_until_input():
    reader = threading.Thread(target=sys.stdin.read)
    reader.start()
    while reader.is_alive():
        compute(0.002)
        reader.join(0.1)


if __name__ == "__main__":
    globals()[sys.argv[1]]()
