"""Applications whose requests end in every way. The first segment of a path selects the framework."""

import asyncio
import socket
import time

EVENT, EVENTS = b"data: ping\n\n", "text/event-stream"
FIRST_EVENT_SECONDS = 0.2


def events():
    yield b""
    time.sleep(FIRST_EVENT_SECONDS)
    while True:
        yield EVENT
        time.sleep(0.02)


async def async_events():
    await asyncio.sleep(FIRST_EVENT_SECONDS)
    while True:
        yield EVENT
        await asyncio.sleep(0.02)


async def await_cancelled_task(_request=None):
    task = asyncio.create_task(asyncio.sleep(60))
    task.cancel()
    await task


def write_to_closed_socket():
    own, other = socket.socketpair()
    other.close()
    with own:
        own.send(b"raises BrokenPipeError")


def set_up_django(stream):
    import django
    from django.conf import settings
    from django.http import HttpResponse, StreamingHttpResponse
    from django.urls import path

    routes = (
        path("django/upload", lambda request: HttpResponse(request.body)),
        path("django/events", lambda _: StreamingHttpResponse(stream(), content_type=EVENTS)),
    )
    settings.configure(ROOT_URLCONF=routes, ALLOWED_HOSTS=["*"], SECRET_KEY="test")
    django.setup()


def flask_app():
    from flask import Flask, Response, request
    from flask_sock import Sock

    app = Flask("shop")
    app.add_url_rule("/flask/upload", "upload", lambda: request.data, methods=["POST"])
    app.add_url_rule("/flask/broken", "broken", write_to_closed_socket)
    app.add_url_rule("/flask/events", "events", lambda: Response(events(), mimetype=EVENTS))
    app.add_url_rule("/flask/pets/<int:status>", "pet", lambda status: ("", status))

    @Sock(app).route("/flask/echo")
    def echo(connection):
        while True:
            connection.send(str(int(connection.receive())))

    return app


def plain_wsgi(environ, start_response):
    mistake = environ["PATH_INFO"].rpartition("/")[2]
    if "silent" not in mistake:
        start_response("200 OK", [])
    body = ["text"] if "text" in mistake else []
    return iter(body) if "lazy" in mistake else body


def wsgi():
    from django.core.handlers.wsgi import WSGIHandler

    set_up_django(events)
    apps = {"flask": flask_app(), "django": WSGIHandler(), "plain": plain_wsgi}
    return lambda environ, start_response: apps[environ["PATH_INFO"].split("/")[1]](environ, start_response)


async def plain_asgi(scope, _receive, send):
    if scope["path"].endswith("incomplete"):
        await send({"type": "http.response.start", "status": 200, "headers": []})


def asgi():
    from asgiref.wsgi import WsgiToAsgi
    from django.core.handlers.asgi import ASGIHandler
    from fastapi import FastAPI, Request, WebSocket
    from fastapi.responses import StreamingResponse

    set_up_django(async_events)
    app = FastAPI()
    app.get("/fastapi/events")(lambda: StreamingResponse(async_events(), media_type=EVENTS))
    app.get("/fastapi/cancelled")(await_cancelled_task)
    app.add_route("/flask/pets/{status}", WsgiToAsgi(flask_app()))  # routes twice, as Connexion does

    @app.post("/fastapi/upload")
    async def upload(request: Request):
        return await request.body()

    @app.websocket("/fastapi/echo")
    async def echo(connection: WebSocket):
        await connection.accept()
        while True:
            await connection.send_text(str(int(await connection.receive_text())))

    apps = {"fastapi": app, "flask": app, "django": ASGIHandler(), "plain": plain_asgi}

    async def dispatch(scope, receive, send):
        await apps[scope["path"].split("/")[1]](scope, receive, send)

    return dispatch


def aiohttp_app(_arguments):
    from aiohttp import web

    async def upload(request):
        return web.Response(body=await request.read())

    async def stream(request):
        response = web.StreamResponse(headers={"Content-Type": EVENTS})
        await response.prepare(request)
        async for event in async_events():
            await response.write(event)

    async def echo(request):
        connection = web.WebSocketResponse()
        await connection.prepare(request)
        async for message in connection:
            await connection.send_str(str(int(message.data)))
        return connection

    app = web.Application()
    app.router.add_post("/aiohttp/upload", upload)
    for name, handler in {"events": stream, "echo": echo, "cancelled": await_cancelled_task}.items():
        app.router.add_get(f"/aiohttp/{name}", handler)
    return app
