"""Synchronous code runs a coroutine inside a call: ``nested_loops.py NAME`` prints the seconds of each function."""

import asyncio
import json
import sys
import time
from collections import Counter
from contextlib import contextmanager

from phlareweb import agent

CALLS, seconds = 20, Counter()


@contextmanager
def timed(name):
    start = time.monotonic()
    yield
    seconds[name] += time.monotonic() - start


async def fetch():
    with timed("fetch"):
        await asyncio.sleep(0.2)


def save():
    with timed("save"):
        time.sleep(0.1)


def job(run=asyncio.run):
    async def steps():
        await fetch()
        await asyncio.to_thread(save)

    for _ in range(CALLS):
        with agent.call("job"):
            run(steps())


def foreign_context():
    """The runner's tasks do not inherit the call."""
    with asyncio.Runner() as runner:
        job(runner.run)


def middleware(get_response):
    return lambda request: get_response(request)


def django(interface):
    from asgiref.sync import sync_to_async
    from django import setup
    from django.conf import settings
    from django.http import HttpResponse
    from django.test import AsyncClient, Client
    from django.urls import path

    async def view(_request):
        await sync_to_async(save)()
        await fetch()
        return HttpResponse()

    settings.configure(ROOT_URLCONF=(path("", view),), ALLOWED_HOSTS=["*"], MIDDLEWARE=["__main__.middleware"])
    setup()
    for _ in range(CALLS):
        response = asyncio.run(AsyncClient().get("/")) if interface == "asgi" else Client().get("/")
        assert response.status_code == 200


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
    print(json.dumps(seconds))
