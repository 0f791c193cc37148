"""Real uses of hooked libraries, without a network.

Each scenario returns a function that makes one call, query or outgoing call. A call is named after its argument.
"""

import io
from contextlib import closing, suppress
from functools import partial
from types import SimpleNamespace
from wsgiref.util import setup_testing_defaults

RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
#: Slow enough that the profiler counts each one, and that most signals arrive during the query.
QUERY = "with recursive n(i) as (select 1 union all select i + 1 from n where i < 2000) select count(*) from n"
PHASES = ("interrupted", "next")


def finish(coroutine):
    """Return the result of a coroutine or generator that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("suspended")


def serve_wsgi(application, name):
    setup_testing_defaults(environ := {"PATH_INFO": name})
    with closing(application(environ, lambda *_: None)) as body:
        assert b"".join(body) == b"ok"


def flask():
    import flask

    app = flask.Flask("shop")
    app.testing = True
    for phase in PHASES:
        app.get(f"/flask/{phase}", endpoint=phase)(lambda: iter([b"o", b"k"]))
    return lambda name: serve_wsgi(app, name)


def abandoned_stream():
    """Each request follows one whose client has dropped the body without reading or closing it."""
    import flask

    app = flask.Flask("shop")
    app.testing = True
    for phase in (*PHASES, "dropped"):
        app.get(f"/abandoned_stream/{phase}", endpoint=phase)(lambda: iter([b"o", b"k"]))

    def run(name):
        setup_testing_defaults(environ := {"PATH_INFO": "/abandoned_stream/dropped"})
        app(environ, lambda *_: None)
        serve_wsgi(app, name)

    return run


def starlette():
    from starlette.applications import Starlette
    from starlette.responses import Response
    from starlette.routing import Route

    async def view(request):
        return Response(await request.body())

    async def receive():
        return {"type": "http.request"}

    async def send(_message):
        pass

    app = Starlette(routes=[Route(f"/starlette/{phase}", view) for phase in PHASES])
    return lambda name: finish(app({"type": "http", "method": "GET", "path": name, "headers": []}, receive, send))


def celery():
    from celery import Celery, signals

    def work():
        pass

    app = Celery(broker="memory://")
    for phase in PHASES:
        app.task(name=f"/celery/{phase}")(work)

    def run(name):
        signals.before_task_publish.send(sender=name, headers={})
        signals.after_task_publish.send(sender=name, headers={"eta": "later"}, routing_key="mail")
        app.tasks[name].apply(throw=True)

    return run


def sqlite3():
    import sqlite3

    database = sqlite3.connect(":memory:")
    return lambda _name: database.execute(QUERY)


def django():
    from django.db import connection

    cursor = connection.cursor()
    return lambda _name: cursor.execute("select 1")


def sqlalchemy():
    import sqlalchemy

    connection = sqlalchemy.create_engine("sqlite://").connect()

    def fail(_name):
        with suppress(sqlalchemy.exc.OperationalError):
            connection.exec_driver_sql("select missing")

    return fail


def connected(connection_class, *arguments, **keywords):
    connection = connection_class(*arguments, **keywords)
    connection.sock = SimpleNamespace(sendall=len, settimeout=id, close=int, makefile=lambda _: io.BytesIO(RESPONSE))
    return connection


def http():
    from http.client import HTTPConnection

    def get(_name):
        (connection := connected(HTTPConnection, "127.0.0.1")).request("GET", "/")
        assert connection.getresponse().read() == b"ok"

    return get


def urllib3():
    import urllib3

    def get(_name):
        pool = urllib3.HTTPConnectionPool("127.0.0.1", retries=False)
        pool.ConnectionCls = partial(connected, pool.ConnectionCls)
        assert pool.request("GET", "/", preload_content=False).read() == b"ok"

    return get


def httpcore2():
    from httpcore2 import ConnectionPool, MockBackend

    return lambda _name: ConnectionPool(network_backend=MockBackend([RESPONSE])).request("GET", "http://127.0.0.1/")


def redis():
    import redis

    client = redis.Redis(unix_socket_path="/nonexistent")
    client._execute_command = lambda *_arguments, **_options: b"ok"
    return lambda _name: client.get("key")


#: The sample type that each scenario adds one to.
SCENARIOS = {
    **dict.fromkeys((flask, abandoned_stream, starlette, celery), "calls"),
    **dict.fromkeys((sqlite3, django, sqlalchemy), "queries"),
    **dict.fromkeys((http, urllib3, httpcore2, redis), "requests"),
}
