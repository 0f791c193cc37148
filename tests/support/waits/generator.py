"""Generates programs that nest tasks, groups, time-outs, queues, locks, semaphores, executors and streams.

Each function is generated for a duration. Of concurrent parts, one clearly decides that duration, so that a busy
machine does not change which one it is.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from textwrap import dedent, indent

#: A shorter part is a single wait.
_MIN_SECONDS = 0.25

#: What the generated functions use. These wait for nothing themselves, or are of no concern to the call.
PRELUDE = """
import asyncio, socket, threading, time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

forgotten = []

async def step_poller():
    for _ in range(10):
        await asyncio.sleep(0.13)

def step_idler(seconds):
    time.sleep(seconds)

async def step_middleware(handler):
    is_done = asyncio.Event()
    async def step_pass_on():
        try:
            await handler()
        finally:
            is_done.set()
    async with asyncio.TaskGroup() as group:
        group.create_task(step_pass_on())
        await is_done.wait()

async def step_keep_alive(handler):
    messages = asyncio.Queue()
    async def step_ping():
        while True:
            await asyncio.sleep(0.17)
            messages.put_nowait("ping")
    async def step_respond():
        await handler()
        messages.put_nowait("end")
    tasks = [asyncio.create_task(step_ping()), asyncio.create_task(step_respond())]
    try:
        while await messages.get() != "end":
            pass
    finally:
        for task in tasks:
            task.cancel()

async def step_forget_task(handler):
    forgotten.append(asyncio.create_task(step_poller()))
    await handler()

async def step_forget_job(handler):
    pool = ThreadPoolExecutor(1)
    pool.submit(step_idler, 1)
    pool.shutdown(wait=False)
    await handler()
"""
_ADDITIONS = ("step_middleware", "step_keep_alive", "step_forget_task", "step_forget_job")


class Program:
    """The source of one program. A function has the same name and line numbers with and without additions."""

    def __init__(self, seed: int, seconds: float, has_additions: bool) -> None:
        """Additions are pass-through middleware, keep-alives, and forgotten tasks and jobs."""
        self.kinds: set[str] = set()
        self._rng, self._additions = Random(seed), Random(seed + 1) if has_additions else None
        self._functions: list[str] = []
        entry = self._coroutine(seconds, depth=0)
        self.source = "\n".join([PRELUDE, *self._functions, f"entry = lambda: {entry}\n"])

    def _define(self, keyword: str, kind: Callable[..., str], body: str) -> str:
        self.kinds.add(kind.__name__.lstrip("_"))
        name = f"step_{len(self._functions)}"
        self._functions.append(f"{keyword} {name}():\n{indent(dedent(body).strip(), '    ')}\n")
        return name

    def _coroutine(self, seconds: float, depth: int) -> str:
        """Return an expression for a coroutine that lasts ``seconds``."""
        kinds: tuple[Callable[..., str], ...] = (self._sleep, self._event, self._socket, self._job)
        if seconds >= _MIN_SECONDS and (depth < 2 or self._rng.random() < 0.7 - 0.1 * depth):
            kinds = (
                *(self._sequence, self._gather, self._group, self._race, self._expiry, self._deadline),
                *(self._early_task, self._queue, self._lock, self._semaphore, self._stream, self._threads),
            )
        kind = self._rng.choice(kinds)
        name = self._define("async def", kind, kind(seconds, lambda share: self._coroutine(share * seconds, depth + 1)))
        if self._additions is not None and (depth == 0 or self._additions.random() < 0.3):
            return f"{self._additions.choice(_ADDITIONS)}({name})"
        return f"{name}()"

    def _blocking(self, seconds: float) -> str:
        return self._define("def", self._blocking, f"time.sleep({seconds:.3f})")

    def _split(self) -> tuple[float, float]:
        share = self._rng.uniform(0.3, 0.7)
        return share, 1 - share

    # Each of the following returns the body of a function. `part` returns a coroutine for a share of the duration.

    def _sleep(self, seconds: float, _part: Callable[[float], str]) -> str:
        return f"await asyncio.sleep({seconds:.3f})"

    def _event(self, seconds: float, _part: Callable[[float], str]) -> str:
        return f"""
            event = asyncio.Event()
            asyncio.get_running_loop().call_later({seconds:.3f}, event.set)
            await event.wait()
            """

    def _socket(self, seconds: float, _part: Callable[[float], str]) -> str:
        return f"""
            near, far = socket.socketpair()
            reader, writer = await asyncio.open_connection(sock=near)
            asyncio.get_running_loop().call_later({seconds:.3f}, far.close)
            try:
                await asyncio.sleep({seconds / 2:.3f})
                await asyncio.create_task(reader.read())
            finally:
                writer.close()
            """

    def _job(self, seconds: float, _part: Callable[[float], str]) -> str:
        return f"""
            pool = ThreadPoolExecutor(1)
            await asyncio.get_running_loop().run_in_executor(pool, {self._blocking(seconds)})
            """

    def _sequence(self, _seconds: float, part: Callable[[float], str]) -> str:
        return "\n".join(f"await {part(share)}" for share in self._split())

    def _gather(self, _seconds: float, part: Callable[[float], str]) -> str:
        return f"await asyncio.gather({', '.join(map(part, self._rng.sample([1, 0.6, 0.3], 3)))})"

    def _group(self, _seconds: float, part: Callable[[float], str]) -> str:
        child, body = self._rng.sample([1, 0.5], 2)
        return f"""
            async with asyncio.TaskGroup() as group:
                group.create_task({part(child)})
                await {part(body)}
            """

    def _race(self, _seconds: float, part: Callable[[float], str]) -> str:
        return f"""
            tasks = [asyncio.create_task({part(1.6)}), asyncio.create_task({part(1)})]
            try:
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()
            """

    def _expiry(self, seconds: float, part: Callable[[float], str]) -> str:
        first, second = self._split()
        return f"""
            await {part(first)}
            with suppress(TimeoutError):
                async with asyncio.timeout({second * seconds:.3f}):
                    await asyncio.Event().wait()
            """

    def _deadline(self, _seconds: float, part: Callable[[float], str]) -> str:
        return f"await asyncio.wait_for(asyncio.shield({part(1)}), 60)"

    def _early_task(self, _seconds: float, part: Callable[[float], str]) -> str:
        first, second = self._split()
        early, meanwhile = self._rng.sample([first, 0.4 * first], 2)
        return f"""
            task = asyncio.create_task({part(early)})
            await {part(meanwhile)}
            await task
            await {part(second)}
            """

    def _queue(self, _seconds: float, part: Callable[[float], str]) -> str:
        produce, consume = self._rng.sample([0.4, 0.2], 2)
        return f"""
            queue = asyncio.Queue(1)
            async def step_produce():
                for item in range(2):
                    await {part(produce)}
                    await queue.put(item)
            async with asyncio.TaskGroup() as group:
                group.create_task(step_produce())
                for _ in range(2):
                    await queue.get()
                    await {part(consume)}
            """

    def _lock(self, _seconds: float, part: Callable[[float], str]) -> str:
        return self._limited("asyncio.Lock()", [part(share) for share in self._split()])

    def _semaphore(self, _seconds: float, part: Callable[[float], str]) -> str:
        return self._limited("asyncio.Semaphore(2)", [part(share) for share in (0.35, 0.65, 0.65)])

    def _limited(self, limit: str, parts: list[str]) -> str:
        return f"""
            limit = {limit}
            async def step_hold(work):
                async with limit:
                    await work()
            await asyncio.gather({", ".join(f"step_hold(lambda: {part})" for part in parts)})
            """

    def _stream(self, _seconds: float, part: Callable[[float], str]) -> str:
        return f"""
            async def step_chunks():
                for _ in range(2):
                    await {part(0.3)}
                    yield
            async for _ in step_chunks():
                await {part(0.2)}
            """

    def _threads(self, seconds: float, _part: Callable[[float], str]) -> str:
        short, long, queued = (self._blocking(share * seconds) for share in (0.3, 0.6, 0.7))
        return f"""
            def step_fan_out():
                pool = ThreadPoolExecutor(2)
                for future in [pool.submit(job) for job in ({short}, {long}, {queued})]:
                    future.result()
            pool = ThreadPoolExecutor(1)
            await asyncio.get_running_loop().run_in_executor(pool, step_fan_out)
            """
