"""Serves calls of uneven duration, and prints their nanoseconds by a clock around the application: ``timed.py NAME``.

It also prints the total of their waits in the pool. Each call waits in a middleware or hook, in its handler, in a
thread pool and, over HTTP, in its streamed body. Of the calls of ``/pay``, two raise, one responds with 503 and one
with 404.
"""

import asyncio
import json
import logging
import random
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

REPORTS, PAYMENTS, STEP_SECONDS = 100, (0, 0, 503, 404, 200), 0.015
MILLISECONDS = [round(15 * 1.02**number) for number in random.Random(1).sample(range(REPORTS), REPORTS)]
pool, durations, in_pool_durations = ThreadPoolExecutor(8), [], []


def in_pool(milliseconds):
    start_ns = time.monotonic_ns()
    time.sleep(int(milliseconds) / 1000)
    in_pool_durations.append(time.monotonic_ns() - start_ns)


def in_hook():
    time.sleep(STEP_SECONDS)


def in_body():
    yield b"a"
    time.sleep(STEP_SECONDS)
    yield b"b"


async def in_async_body():
    yield b"a"
    await asyncio.sleep(STEP_SECONDS)
    yield b"b"


def charge(status):
    if not int(status):
        raise LookupError("a private message")  # the failing line
    return int(status)


def record(path, start_ns):
    if "report" in path:
        durations.append(time.monotonic_ns() - start_ns)


def visit(port):
    def send(method, path):
        connection = HTTPConnection("127.0.0.1", port, timeout=120)
        connection.request(method, path)
        body = connection.getresponse().read()
        connection.close()
        return body

    for status in PAYMENTS:
        send("POST", f"/v1/pay/{status}")
    with ThreadPoolExecutor(4) as clients:
        assert set(clients.map(lambda number: send("GET", f"/v1/report/{number}"), MILLISECONDS)) == {b"ab"}


def serve_wsgi(app):
    def timed(environ, start_response):
        start_ns = time.monotonic_ns()
        yield from (body := app(environ, start_response))
        body.close()
        record(environ["PATH_INFO"], start_ns)

    WSGIRequestHandler.log_message = lambda *_: None
    with make_server("127.0.0.1", 0, timed, type("Server", (ThreadingMixIn, WSGIServer), {})) as server:
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            visit(server.server_port)
        finally:
            server.shutdown()


def serve_asgi(app):
    import uvicorn

    async def timed(scope, receive, send):
        async def timed_send(message):
            await send(message)
            if message["type"] == "http.response.body" and not message.get("more_body"):
                record(scope["path"], start_ns)

        start_ns = time.monotonic_ns()
        await app(scope, receive, timed_send)

    server, listener = uvicorn.Server(uvicorn.Config(timed, lifespan="off")), socket.create_server(("127.0.0.1", 0))
    (thread := threading.Thread(target=server.run, args=[[listener]])).start()
    try:
        visit(listener.getsockname()[1])
    finally:
        server.should_exit = True
        thread.join()


def django_middleware(get_response):
    return lambda request: in_hook() or get_response(request)


def set_up_django(body):
    from django.conf import settings
    from django.http import HttpResponse, StreamingHttpResponse
    from django.urls import include, path

    def report(_request, n):
        pool.submit(in_pool, n).result()
        return StreamingHttpResponse(body())

    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], MIDDLEWARE=["__main__.django_middleware"])
    routes = [path("report/<n>", report), path("pay/<n>", lambda _request, n: HttpResponse(status=charge(n)))]
    globals()["urlpatterns"] = [path("v1/", include(routes))]


def django():
    from django.core.wsgi import get_wsgi_application

    set_up_django(in_body)
    serve_wsgi(get_wsgi_application())


def django_asgi():
    from django.core.asgi import get_asgi_application

    set_up_django(in_async_body)
    serve_asgi(get_asgi_application())


def flask():
    from flask import Flask
    from werkzeug.middleware.dispatcher import DispatcherMiddleware

    app = Flask(__name__)
    app.before_request(in_hook)
    app.post("/pay/<n>")(lambda n: ("", charge(n)))

    @app.get("/report/<n>")
    def report(n):
        pool.submit(in_pool, n).result()
        return in_body()

    serve_wsgi(DispatcherMiddleware(Flask("root"), {"/v1": app}))


def fastapi():
    from fastapi import BackgroundTasks, FastAPI
    from fastapi.responses import Response, StreamingResponse

    root, app = FastAPI(), FastAPI()
    root.mount("/v1", app)
    app.post("/pay/{n}")(lambda n: Response(status_code=charge(n)))

    @root.middleware("http")
    async def middleware(request, call_next):
        await asyncio.sleep(STEP_SECONDS)
        return await call_next(request)

    @app.get("/report/{n}")
    def report(n: int, later: BackgroundTasks):
        in_pool(n)
        later.add_task(asyncio.sleep, 0.1)
        return StreamingResponse(in_async_body())

    serve_asgi(root)


def aiohttp():
    from aiohttp import web

    @web.middleware
    async def timed(request, handler):
        start_ns = time.monotonic_ns()
        await asyncio.sleep(STEP_SECONDS)
        response = await handler(request)
        record(request.path, start_ns)
        return response

    async def report(request):
        await asyncio.get_running_loop().run_in_executor(pool, in_pool, request.match_info["n"])
        await (response := web.StreamResponse()).prepare(request)
        async for chunk in in_async_body():
            await response.write(chunk)
        await response.write_eof()
        return response

    async def pay(request):
        return web.Response(status=charge(request.match_info["n"]))

    async def main():
        root, app = web.Application(middlewares=[timed]), web.Application()
        app.add_routes([web.get("/report/{n}", report), web.post("/pay/{n}", pay)])
        root.add_subapp("/v1", app)
        await (runner := web.AppRunner(root)).setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        await asyncio.to_thread(visit, runner.addresses[0][1])
        await runner.cleanup()

    asyncio.run(main())


def celery():
    from celery import Celery, signals
    from celery.contrib.testing.worker import start_worker

    app, finished = Celery(broker="memory://"), threading.Semaphore(0)
    app.conf.update(broker_transport_options={"polling_interval": 0.01}, worker_prefetch_multiplier=100)
    signals.task_postrun.connect(lambda **_: finished.release(), weak=False)
    pay = app.task(name="pay")(charge)

    @app.task(name="report")
    def report(n):
        start_ns = time.monotonic_ns()
        in_hook()
        pool.submit(in_pool, n).result()
        in_hook()
        record("report", start_ns)

    sent = [*map(pay.delay, PAYMENTS), *map(report.delay, MILLISECONDS)]
    with start_worker(app, concurrency=4, pool="threads", perform_ping_check=False, shutdown_timeout=120):
        assert all(finished.acquire(timeout=120) for _ in sent)


if __name__ == "__main__":
    logging.disable()
    globals()[sys.argv[1]]()
    print(json.dumps([sorted(durations), sum(in_pool_durations)]))
