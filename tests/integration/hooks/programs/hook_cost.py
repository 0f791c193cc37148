"""Prints what each kind of operation takes inside a call: ``hook_cost.py [URL]``, which is profiled if it has a URL.

An operation is a coroutine function. It calls ``probe`` at the point where most of its objects are alive.
"""

import asyncio
import gc
import json
import sys
from contextlib import nullcontext

from interruptions import is_profiler_code

from phlareweb import agent

URL = sys.argv[1:]
assert not URL or agent.start("cost", *URL)

import asyncpg  # noqa: E402
import django  # noqa: E402
import fastapi  # noqa: E402
import uvloop  # noqa: E402
from django.conf import settings  # noqa: E402
from django.db import connection  # noqa: E402

TASKS = 100


async def wake_up(probe):
    (future := (loop := asyncio.get_running_loop()).create_future()).add_done_callback(lambda _: probe())
    loop.call_soon(future.set_result, None)
    await future


async def task(probe):
    await asyncio.gather(*[asyncio.create_task(asyncio.sleep(0)) for _ in range(TASKS)], probing(probe))


async def probing(probe):
    probe()


class OfflineConnection(asyncpg.Connection):
    """Has asyncpg's public methods, but no server."""

    def __init__(self, probe):
        self._aborted, self._execute = True, lambda *_arguments, **_keywords: probing(probe)

    def _check_open(self):
        pass


async def driver_query(probe):
    await OfflineConnection(probe).fetch("SELECT 1")


async def orm_query(probe):
    with connection.execute_wrapper(lambda *_arguments: probe()), connection.cursor() as cursor:
        cursor.execute("SELECT 1")


application = fastapi.FastAPI()


@application.get("/")
async def index(request: fastapi.Request):
    request.scope["probe"]()


async def request(probe):
    scope = {"type": "http", "method": "GET", "path": "/", "query_string": b"", "headers": [], "probe": probe}
    await application(scope, None, lambda _message: probing(lambda: None))


async def profiler_frames(operation):
    """Return how many frames of the profiler the operation has run. A coroutine that is resumed counts once."""
    frames = set()

    def note(frame, event, _argument):
        if event == "call" and is_profiler_code(frame.f_code):
            frames.add(frame)

    sys.setprofile(note)
    await operation(lambda: None)
    sys.setprofile(None)
    return len(frames)


async def tracked_objects(operation):
    """The nodes that store context variables are left out, because their number depends on random hashes."""
    kinds = []
    gc.collect()
    gc.freeze()
    await operation(lambda: kinds.extend(map(type, gc.get_objects())))
    return sum(not kind.__name__.startswith("hamt_") for kind in kinds)


async def measure():
    costs = {}
    for operation, times in ((wake_up, 1), (task, TASKS), (driver_query, 1), (orm_query, 1), (request, 1)):
        with agent.call("cost") if URL and operation is not request else nullcontext():
            for count in (profiler_frames, tracked_objects):
                await count(operation)  # fills the caches
                costs.setdefault(operation.__name__, []).append(await count(operation) / times)
    return costs


settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
django.setup()
gc.disable()
print(json.dumps({"asyncio": asyncio.run(measure()), "uvloop": uvloop.run(measure())}))
