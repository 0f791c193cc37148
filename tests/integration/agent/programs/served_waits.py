"""Serves overlapping requests with a real framework, and prints the reference's seconds by line.

Usage: ``served_waits.py asyncio|uvloop STACK [DATABASE_URL]``, with the name of a function such as ``django_asgi``.
"""

import asyncio
import importlib
import json
import re
import socket
import sys
import time
from collections import Counter
from contextlib import asynccontextmanager

import anyio
import httpx2
import uvicorn

from tests.support.waits import reference

REQUESTS, INTERVAL = 40, 0.2
seconds, forgotten = Counter(), []
listener, upstream = (socket.create_server(("127.0.0.1", 0)) for _ in range(2))
UPSTREAM_URL = f"http://127.0.0.1:{upstream.getsockname()[1]}/"
client = httpx2.AsyncClient(trust_env=False)


async def answer_slowly(reader, writer):
    headers = await reader.readuntil(b"\r\n\r\n")
    if length := re.search(rb"content-length: (\d+)", headers, re.IGNORECASE):
        await reader.readexactly(int(length[1]))  # closing a socket with unread data would reset the connection
    writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/event-stream\r\n\r\n")
    for _ in range(2):
        await asyncio.sleep(0.3)
        writer.write(b"data: {}\n\n")
    writer.close()


async def step_record_usage():
    await asyncio.sleep(2)


def step_save():
    time.sleep(0.3)


async def step_handle():
    forgotten.append(asyncio.create_task(step_record_usage()))
    await client.get(UPSTREAM_URL)
    await anyio.to_thread.run_sync(step_save)
    await asyncio.sleep(0.2)


async def step_tokens():
    async with client.stream("GET", UPSTREAM_URL) as reply:
        async for _ in reply.aiter_text():
            yield "token"
    await asyncio.sleep(0.3)


@asynccontextmanager
async def serving(application):
    async def measured(scope, receive, send):
        with reference.measured(seconds) as end:

            async def send_and_note(message):
                await send(message)
                if message["type"] == "http.response.body" and not message.get("more_body"):
                    end()

            await application(scope, receive, send_and_note)

    server = uvicorn.Server(uvicorn.Config(measured, lifespan="off", log_level="warning"))
    task = asyncio.create_task(server.serve([listener]))
    yield
    server.should_exit = True
    await task


def with_middleware(application):
    from starlette.middleware.base import BaseHTTPMiddleware

    for _ in range(3):
        application.add_middleware(BaseHTTPMiddleware, dispatch=lambda request, call_next: call_next(request))
    return serving(application)


def starlette_middleware():
    from starlette.applications import Starlette
    from starlette.responses import Response
    from starlette.routing import Route

    async def view(_request):
        await step_handle()
        return Response("done")

    return with_middleware(Starlette(routes=[Route("/", view)]))


def fastapi_events():
    from fastapi import FastAPI
    from fastapi.sse import EventSourceResponse

    application = FastAPI()
    application.get("/", response_class=EventSourceResponse)(step_tokens)
    return with_middleware(application)


def sse_starlette():
    from fastapi import FastAPI
    from sse_starlette import EventSourceResponse

    application = FastAPI()
    application.get("/")(lambda: EventSourceResponse(step_tokens(), ping=0.25))
    return serving(application)


def anyio_pipeline():
    from starlette.responses import Response

    async def step_produce(sender):
        async with sender:
            async for token in step_tokens():
                await sender.send(token)

    async def step_application(scope, receive, send):
        sender, receiver = anyio.create_memory_object_stream()
        with anyio.fail_after(60), receiver:
            async with anyio.create_task_group() as group:
                group.start_soon(step_produce, sender)
                group.start_soon(anyio.sleep, 0.4)
                async for _ in receiver:
                    pass
        await anyio.to_thread.run_sync(step_save)
        await Response("done")(scope, receive, send)

    return serving(step_application)


def synchronous_middleware(get_response):
    return lambda request: get_response(request)


def django_asgi():
    from asgiref.sync import sync_to_async
    from django.conf import settings
    from django.core.asgi import get_asgi_application
    from django.http import HttpResponse
    from django.urls import path

    async def view(_request):
        await sync_to_async(step_save)()
        await step_handle()
        return HttpResponse("done")

    middleware = [f"{__name__}.synchronous_middleware"]
    settings.configure(ROOT_URLCONF=(path("", view),), ALLOWED_HOSTS=["*"], MIDDLEWARE=middleware)
    return serving(get_asgi_application())


@asynccontextmanager
async def aiohttp_server():
    from aiohttp import ClientSession, web

    async def step_view(_request):
        with reference.measured(seconds):
            forgotten.append(asyncio.create_task(step_record_usage()))
            async with session.get(UPSTREAM_URL) as reply:
                await reply.read()
            await asyncio.to_thread(step_save)
            return web.Response(text="done")

    application = web.Application()
    application.router.add_get("/", step_view)
    runner = web.AppRunner(application)
    await runner.setup()
    async with ClientSession() as session:
        await web.SockSite(runner, listener).start()
        yield
    await runner.cleanup()


@asynccontextmanager
async def asyncpg_pool():
    import asyncpg
    from starlette.applications import Starlette
    from starlette.responses import Response
    from starlette.routing import Route

    async def step_query_prices():
        await pool.execute("SELECT pg_sleep(0.5)")

    async def step_query_stock():
        await pool.execute("SELECT pg_sleep(0.25)")

    async def step_view(_request):
        await asyncio.gather(step_query_prices(), step_query_stock())
        await step_handle()
        return Response("done")

    application = Starlette(routes=[Route("/", step_view)])
    async with asyncpg.create_pool(sys.argv[3]) as pool, with_middleware(application):
        yield


def litestar_events():
    from litestar import Litestar, get
    from litestar.response import ServerSentEvent

    @get("/")
    async def view() -> ServerSentEvent:
        await step_handle()
        return ServerSentEvent(step_tokens())

    return serving(Litestar([view]))


@asynccontextmanager
async def openai_stream():
    from openai import AsyncOpenAI
    from starlette.applications import Starlette
    from starlette.responses import StreamingResponse
    from starlette.routing import Route

    model_client = AsyncOpenAI(base_url=UPSTREAM_URL, api_key="test", http_client=client)

    async def step_complete():
        async for _ in await model_client.chat.completions.create(model="test", messages=[], stream=True):
            yield "token"
        await anyio.to_thread.run_sync(step_save)

    async def view(_request):
        return StreamingResponse(step_complete())

    async for _ in step_complete():  # the first call imports modules
        pass
    async with with_middleware(Starlette(routes=[Route("/", view)])):
        yield


async def request(delay):
    await asyncio.sleep(delay)
    reader, writer = await asyncio.open_connection(*listener.getsockname())
    writer.write(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
    response = await reader.read()
    writer.close()
    assert response.startswith(b"HTTP/1.1 200"), response


async def main(stack):
    async with await asyncio.start_server(answer_slowly, sock=upstream), stack():
        await client.get(UPSTREAM_URL)  # the first call imports modules
        await asyncio.gather(*(request(number * INTERVAL) for number in range(REQUESTS)))


def run(loop, stack):
    base = asyncio.SelectorEventLoop if loop == "asyncio" else importlib.import_module("uvloop").Loop
    reference.observe_threads()
    with asyncio.Runner(loop_factory=lambda: reference.recording_loop(base)) as runner:
        runner.run(main(stack))
    print(json.dumps(seconds))


if __name__ == "__main__":
    run(sys.argv[1], globals()[sys.argv[2]])
