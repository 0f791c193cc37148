"""Small programs that use one integration each: ``integrated.py NAME [ARGUMENT]``."""

import asyncio
import io
import logging
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from wsgiref.util import FileWrapper, setup_testing_defaults


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sorted(range(300))


def plain_wsgi(environ, start_response):
    start_response("502 Bad Gateway" if environ["REQUEST_METHOD"] == "POST" else "200 OK", [])
    return [b"ok"]


async def plain_asgi(scope, _receive, send):
    await send({"type": "http.response.start", "status": 502 if scope["method"] == "POST" else 200, "headers": []})
    await send({"type": "http.response.body", "body": b"ok"})


def gevent_server(port):
    from gevent.pywsgi import WSGIServer

    WSGIServer(("127.0.0.1", int(port)), plain_wsgi).serve_forever()


def bodies():
    from flask import Flask, Response, send_file

    app, closed = Flask(__name__), []

    def chunks():
        try:
            yield b"a"
            raise EOFError
        finally:
            closed.append(True)

    def send_mail():
        closed.append(True)

    @app.get("/later")
    def later():
        response = Response()
        assert response.call_on_close(send_mail) is send_mail
        return response

    def get(path):
        setup_testing_defaults(environ := {"PATH_INFO": path, "wsgi.file_wrapper": FileWrapper})
        return app(environ, lambda *_: None)

    for name in ("broken", "cancelled", "abandoned"):
        app.add_url_rule(f"/{name}", name, chunks)
    app.add_url_rule("/file", "file", lambda: send_file(io.BytesIO(b"a"), "text/plain"))
    app.add_url_rule("/batch", "batch", lambda: app.test_client().get("/file").text)

    assert type(get("/file")) is FileWrapper
    with suppress(EOFError):
        list(get("/broken"))
    body = get("/cancelled")
    assert next(body) == b"a"
    body.close()
    get("/abandoned")
    get("/later").close()
    assert list(get("/batch")) == [b"a"]
    assert len(closed) == 3


def rest_extensions():
    """Both extensions turn an exception into a response before their framework sees it."""
    import django
    import flask
    from django.conf import settings
    from django.test import Client
    from django.urls import path

    def respond_like_flask_restful(error):
        flask.got_request_exception.send(app, exception=error)
        return "", getattr(error, "code", 500)

    app = flask.Flask("shop")
    app.handle_user_exception = respond_like_flask_restful
    app.get("/flask")(lambda: {}["price"] if flask.request.args else flask.abort(404))
    assert [app.test_client().get(url).status_code for url in ("/flask?1", "/flask")] == [500, 404]

    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], REST_FRAMEWORK={"UNAUTHENTICATED_USER": None})
    django.setup()
    from rest_framework.exceptions import APIException, NotFound
    from rest_framework.views import APIView

    class Unavailable(APIException):
        status_code = 503

    class Stock(APIView):
        authentication_classes = ()

        def get(self, request):
            raise Unavailable if request.GET else NotFound

    globals()["urlpatterns"] = [path("django", Stock.as_view())]
    assert [Client().get(url).status_code for url in ("/django?1", "/django")] == [503, 404]


def caught_errors():
    import django
    import fastapi
    import flask
    from django.conf import settings
    from django.http import JsonResponse
    from django.test import Client
    from django.urls import path
    from fastapi.testclient import TestClient

    def catching(error, respond):
        def view(_request=None, status=0):
            try:
                raise error
            except error:
                return respond(int(status))

        return view

    view = catching(KeyError, lambda status: JsonResponse({}, status=status))
    settings.configure(ROOT_URLCONF=(path("<status>", view),), ALLOWED_HOSTS=["*"])
    django.setup()
    wsgi, asgi = flask.Flask("shop"), fastapi.FastAPI()
    wsgi.get("/<status>")(catching(OSError, lambda status: (flask.jsonify({}), status)))
    asgi.get("/{status}", response_class=fastapi.Response)(catching(EOFError, lambda one: fastapi.Response("", one)))
    assert "200" in asgi.openapi()["paths"]["/{status}"]["get"]["responses"]  # from the signature of the response class
    for client in (Client(), wsgi.test_client(), TestClient(asgi)):
        assert [client.get(f"/{status}").status_code for status in (500, 404)] == [500, 404]


def page_types(folder):
    """Serves pages as Wagtail does: one catch-all route, whose view calls the hooks ``before_serve_page``."""
    Path(folder, "wagtail").mkdir()
    registry = "registered = {}\ndef register(name, fn=None, order=0): registered[name] = fn"
    Path(folder, "wagtail/hooks.py").write_text(registry, encoding="utf-8")
    sys.path.append(folder)
    from django import setup
    from django.conf import settings
    from django.http import HttpResponse
    from django.test import Client
    from django.urls import re_path
    from wagtail import hooks

    def serve(request, path):
        return hooks.registered["before_serve_page"](type(path, (), {})(), request, [], {}) or HttpResponse()

    settings.configure(ROOT_URLCONF=(re_path("^(.*)$", serve),), ALLOWED_HOSTS=["*"])
    setup()
    for page in ("PostPage", "IndexPage", "PostPage"):
        assert Client().get(f"/{page}").status_code == 200


def operations(count):
    from flask import Flask, request
    from graphql import build_schema, graphql_sync

    app, schema = Flask(__name__), build_schema("type Query { cart: Int }")
    app.post("/graphql")(lambda: [graphql_sync(schema, one, {"cart": 7}).data for one in request.json])
    named, invalid = "query Checkout { cart }", "query Invalid { missing }"
    generated = [[f"query Q{number} {{ cart }}"] for number in range(int(count))]
    for batch in ([named], ["{ alias: cart }"], [named, "{ cart }", named], [invalid], *generated, [named]):
        results = app.test_client().post("/graphql", json=batch).json
    assert results == [graphql_sync(schema, named, {"cart": 7}).data] == [{"cart": 7}]


def resolver_errors():
    from flask import Flask
    from graphql import GraphQLError, build_schema, graphql_sync

    def forbidden(_info):
        raise GraphQLError("Sign in first.")

    def broken(_info):
        raise KeyError("price")

    app, schema = Flask(__name__), build_schema("type Query { fine: Int, forbidden: Int!, broken: Int }")
    root = {"fine": 7, "forbidden": forbidden, "broken": broken}
    app.get("/<field>")(lambda field: graphql_sync(schema, f"{{ {field} }}", root).formatted)
    assert [app.test_client().get(f"/{field}").status_code for field in (*root, "unknown")] == [200] * 4


def after_the_response():
    from starlette.background import BackgroundTask
    from starlette.responses import Response
    from starlette.routing import Route, Router

    tasks = []

    async def refresh():
        compute(0.3)

    async def signup(_request):
        tasks.append(asyncio.create_task(refresh()))
        return Response(background=BackgroundTask(compute, 0.2))

    async def main():
        scope = {"type": "http", "method": "GET", "path": "/signup"}
        await Router([Route("/signup", signup)])(scope, None, asyncio.Queue().put)
        await tasks[0]

    asyncio.run(main())


def own_calls():
    from phlareweb import agent

    @agent.call("coroutine")
    async def wait():
        await asyncio.sleep(0.01)

    @agent.call("generator")
    def rows():
        yield from range(3)

    async def main():
        await asyncio.gather(
            wait(), wait(), asyncio.wait_for(agent.call("cancelled")(asyncio.sleep)(60), 0.01), return_exceptions=True
        )

    asyncio.run(main())
    assert next(rows()) == 0
    with suppress(ValueError), agent.call("block"):
        assert agent.call("function")(int)("7") == 7
        int("seven")
    with agent.call("exit"):
        sys.exit(0)


def dramatiq():
    import dramatiq
    from dramatiq.brokers.stub import StubBroker

    broker = StubBroker(middleware=[])
    parse = dramatiq.actor(lambda text: int(text), actor_name="parse", broker=broker)
    for text in ("1", "2", "three"):
        parse.send(text)
    (worker := dramatiq.Worker(broker, worker_timeout=50)).start()
    broker.join("default", fail_fast=False)
    worker.stop()


def grpc(kind):
    import grpc
    import shop_pb2_grpc
    from google.protobuf.wrappers_pb2 import StringValue as Text

    class Shop:
        def Get(self, request, context):
            if request.value == "late":
                time.sleep(context.time_remaining() + 0.01)
                return request
            return context.abort(grpc.StatusCode[request.value], "") if request.value else request

        def List(self, request, _context):
            yield request
            yield Text(value=str(int(request.value)))

        def Chat(self, requests, _context):
            yield from requests

    class AsyncShop:
        async def Get(self, request, context):
            response = Shop().Get(request, context)
            return response if response is request else await response

        async def List(self, request, context):
            for response in Shop().List(request, context):
                yield response

        async def Chat(self, requests, _context):
            async for request in requests:
                yield request

    def listen(server, shop):
        shop_pb2_grpc.add_ShopServicer_to_server(shop, server)
        return server.add_insecure_port("127.0.0.1:0")

    def visit(port):
        with grpc.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]) as channel:
            shop = shop_pb2_grpc.ShopStub(channel)
            codes = [shop.Get.future(Text(value=value)).code().name for value in ("", "NOT_FOUND", "INTERNAL", "?")]
            assert codes == ["OK", "NOT_FOUND", "INTERNAL", "UNKNOWN"]
            assert channel.unary_unary("/Shop/Missing").future(b"").code().name == "UNIMPLEMENTED"
            assert len(list(shop.List(Text(value="1")))) == len(list(shop.Chat(iter([Text(), Text()])))) == 2
            with suppress(grpc.RpcError):
                list(shop.List(Text(value="?")))
            assert shop.Get.future(Text(value="late"), timeout=2).code().name == "DEADLINE_EXCEEDED"

    async def serve_async():
        port = listen(server := grpc.aio.server(), AsyncShop())
        await server.start()
        await asyncio.to_thread(visit, port)
        await server.stop(60)

    if kind == "asyncio":
        asyncio.run(serve_async())
    else:
        with ThreadPoolExecutor(2) as pool:
            port = listen(server := grpc.server(pool), Shop())
            server.start()
            visit(port)
            server.stop(60).wait()


def traced_stream():
    """ddtrace puts a proxy around the body, whose type has a length."""
    import ddtrace
    import flask

    def rows():
        yield b"a"
        raise EOFError

    ddtrace.patch(flask=True)
    ddtrace.tracer.enabled = False
    app = flask.Flask("shop")
    app.get("/export")(rows)
    setup_testing_defaults(environ := {"PATH_INFO": "/export"})
    with suppress(EOFError):
        list(app(environ, lambda *_: None))


def proxied_stream():
    """A transparent proxy has a length, whatever is behind it."""
    from wsgiref.handlers import SimpleHandler

    import wrapt

    def rows(start_response):
        start_response("200 OK", [])
        yield b"a"
        raise EOFError

    setup_testing_defaults(environ := {})
    handler = SimpleHandler(io.BytesIO(), io.BytesIO(), io.StringIO(), environ)
    handler.run(lambda _environ, start_response: wrapt.ObjectProxy(rows(start_response)))


def routing_keys(count):
    from celery import Celery
    from kombu.transport.native_delayed_delivery import calculate_routing_key

    task = Celery(broker="memory://").task(name="remind")(compute)
    for seconds in (1, 30, 3600):
        task.apply([0], routing_key=calculate_routing_key(seconds, "0.mail"))
    for number in range(int(count)):
        task.apply([0], routing_key=f"user.{number}")


def templates(folder):
    import django
    import jinja2
    from django.conf import settings
    from django.db import connection
    from django.template import Context, Engine

    class Post:
        @property
        def author(self):
            compute(0.05)
            return connection.cursor().execute("SELECT 'private', %s", ["private"])

    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
    django.setup()
    for kind in ("django", "jinja"):
        Path(folder, f"list.{kind}").write_text(
            f'{{% for post in posts %}}\n{{% include "card.{kind}" %}}{{% endfor %}}'
        )
        Path(folder, f"card.{kind}").write_text("<li>\n{{ post }}\n{{ post.author }}\n{{ post }}")
    values = {"posts": [Post()] * 4}
    Engine([folder]).get_template("list.django").render(Context(values))
    jinja2.Environment(loader=jinja2.FileSystemLoader(folder)).get_template("list.jinja").render(values)


def unescaped_values():
    """Each statement is correct SQL, but fails. So its quotes alone raise no doubt."""
    import sqlalchemy
    from django.conf import settings
    from django.db import DatabaseError, connection

    text = "SELECT 1 AS {} WHERE 'a' = 'the Smiths' and private = 'b'"
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
    with suppress(DatabaseError):
        connection.cursor().execute(text.format("django"))
    with sqlalchemy.create_engine("sqlite://").connect() as other, suppress(sqlalchemy.exc.OperationalError):
        other.exec_driver_sql(text.format("sqlalchemy"))


def embedded_database(count):
    import sqlite3

    import pymysql

    class Subclass(sqlite3.Cursor):
        pass

    connection = sqlite3.connect(":memory:")
    assert (type(connection), type(connection.cursor())) == (sqlite3.Connection, sqlite3.Cursor)
    connection.executescript("CREATE TABLE t (a)")
    connection.cursor(Subclass).executemany("INSERT INTO t VALUES (?)", [["private"]])
    connection.executemany("INSERT INTO t VALUES (?)", [[1], [2]])
    assert connection.execute("SELECT a FROM t WHERE a = 'private'").fetchall() == [("private",)]
    with suppress(sqlite3.OperationalError):
        connection.execute("SELECT a FROM t WHERE a = private")
    with suppress(TypeError):
        connection.cursor().execute()
    with suppress(pymysql.Error):  # it has not connected
        pymysql.connect(defer_connect=True).cursor().executemany("DELETE FROM u WHERE a = %s", [[1], [2]])
    for _ in range(int(count)):
        connection.execute("SELECT 1")


def drivers(url):
    import asyncpg
    import psycopg
    import psycopg2.extras
    import psycopg2.sql
    import sqlalchemy
    from django.conf import settings
    from django.db import connections
    from psycopg import sql
    from sqlalchemy.ext.asyncio import create_async_engine

    from phlareweb import agent

    with psycopg.connect(url) as connection:
        assert connection.execute("SELECT %s AS direct", [1]).fetchall() == [(1,)]
        connection.cursor().executemany(query=b"SELECT %s AS direct", params_seq=[[1], [2]])
        with connection.cursor("named") as cursor:
            cursor.execute(sql.SQL("SELECT {} AS direct").format("private"))
        with agent.labelled(mode="pipeline"), connection.pipeline():
            connection.execute("SELECT pg_sleep(1)")
        with suppress(psycopg.Error):
            connection.execute("SELECT missing WHERE a = private")

    with closing(psycopg2.connect(url)) as connection:
        connection.cursor().execute("SELECT %s AS psycopg2", ["private"])
        connection.cursor().executemany("SELECT %s AS psycopg2", [[1], [2]])
        query = psycopg2.sql.SQL("SELECT {} AS psycopg2").format(psycopg2.sql.Literal("private"))
        connection.cursor(cursor_factory=psycopg2.extras.DictCursor).execute(query)

    parts = sqlalchemy.make_url(url)
    database = {"NAME": parts.database, "USER": parts.username, "HOST": parts.host, "PORT": parts.port}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}})
    connections["default"].cursor().execute("SELECT 1 AS orm")
    for driver in ("psycopg", "psycopg2"):
        with sqlalchemy.create_engine(parts.set(drivername=f"postgresql+{driver}")).connect() as connection:
            connection.exec_driver_sql("SELECT 1 AS orm")

    async def main():
        async with await psycopg.AsyncConnection.connect(url) as connection:
            await connection.execute("SELECT $$private$$ AS direct")
        async with asyncpg.create_pool(url, min_size=1) as pool:
            assert await pool.fetchval("SELECT 1 AS asyncpg") == 1
            async with pool.acquire() as connection, connection.transaction():
                await connection.execute("SELECT $1 AS asyncpg", "private")
                await (await connection.prepare("SELECT 3 AS asyncpg")).fetch()
        for driver in ("asyncpg", "psycopg"):
            engine = create_async_engine(parts.set(drivername=f"postgresql+{driver}"))
            async with engine.connect() as connection:
                await connection.exec_driver_sql("SELECT 1 AS orm")
            await engine.dispose()

    asyncio.run(main())


if __name__ == "__main__":
    logging.disable()
    globals()[sys.argv[1]](*sys.argv[2:])
