"""Makes a known number of requests, tasks and SQL queries in one process: ``counted.py NAME``.

Each kind of program serves ``/cart`` with one query and then one query per item, and ``/fail`` with one failing query.
"""

import asyncio
import logging
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

CARTS, FAILURES, ITEMS, CART_SECONDS = 40, 3, 5, 0.002
PATHS = ["/cart"] * CARTS + ["/fail"] * FAILURES + ["/unknown"]


def in_threads(function, arguments):
    sys.setswitchinterval(1e-5)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(function, arguments))


def serve_asgi(app):
    async def get(path):
        messages = asyncio.Queue()
        messages.put_nowait({"type": "http.request"})
        scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": []}
        await app(scope, messages.get, lambda _message: asyncio.sleep(0))

    async def get_all():
        await asyncio.gather(*map(get, PATHS), return_exceptions=True)

    asyncio.run(get_all())


def set_up_django(**views):
    import django
    from django.conf import settings
    from django.urls import path

    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["DATABASE"]}
    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], DATABASES={"default": database})
    django.setup()
    globals()["urlpatterns"] = [path(name, view, name=name) for name, view in views.items()]

    from django.db import connection, models

    class Item(models.Model):
        class Meta:
            app_label = "shop"

    with connection.cursor() as cursor:
        cursor.execute("CREATE TABLE shop_item (id INTEGER PRIMARY KEY)")
    return Item.objects


def django_sync():
    from django.db import connection
    from django.http import HttpResponse
    from django.test import Client

    def cart(_request):
        with connection.execute_wrapper(lambda execute, *arguments: execute(*arguments)):  # connects in the block
            items.count()
        for item in range(ITEMS):
            items.filter(id=item).first()  # per item: django_sync
        time.sleep(CART_SECONDS)
        return HttpResponse()

    items = set_up_django(cart=cart, fail=lambda _request: list(items.raw("SELECT nothing")))
    in_threads(lambda path: Client(raise_request_exception=False).get(path), PATHS)


def django_async():
    from django.core.handlers.asgi import ASGIHandler
    from django.http import HttpResponse

    async def cart(_request):
        await items.acount()
        for item in range(ITEMS):
            await items.filter(id=item).afirst()  # per item: django_async
        await asyncio.sleep(CART_SECONDS)
        return HttpResponse()

    items = set_up_django(cart=cart, fail=lambda _request: list(items.raw("SELECT nothing")))
    serve_asgi(ASGIHandler())


def flask():
    from flask import Flask
    from sqlalchemy import create_engine, text

    app, engine = Flask(__name__), create_engine(f"sqlite:///{os.environ['DATABASE']}")

    @app.get("/cart")
    def cart():
        with engine.connect() as connection:
            connection.execute(text("SELECT 1"))
            for item in range(ITEMS):
                connection.execute(text("SELECT :item"), {"item": item})  # per item: flask
        time.sleep(CART_SECONDS)
        return ""

    @app.get("/fail")
    def fail():
        with engine.connect() as connection:
            connection.execute(text("SELECT nothing"))

    in_threads(lambda path: app.test_client().get(path), PATHS)


def fastapi():
    from fastapi import APIRouter, FastAPI
    from sqlalchemy import NullPool, text
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    app, mounted, router = FastAPI(), FastAPI(), APIRouter()
    engine = create_async_engine("sqlite+aiosqlite://", poolclass=NullPool)

    @router.get("/cart")
    async def cart():
        async with AsyncSession(engine) as session:
            await session.execute(text("SELECT 1"))
            for item in range(ITEMS):
                await session.execute(text("SELECT :item"), {"item": item})  # per item: fastapi
        await asyncio.sleep(CART_SECONDS)

    @mounted.get("/fail")
    async def fail():
        async with engine.connect() as connection:
            await connection.execute(text("SELECT nothing"))

    app.include_router(router)
    app.mount("/", mounted)
    serve_asgi(app)


def nested_and_forked():
    """Three requests run a task, which is retried once. A fork inherits their counts and a running request."""
    from celery import Celery
    from flask import Flask

    app, celery = Flask(__name__), Celery()

    @celery.task(name="pay", bind=True)
    def pay(task):
        if not task.request.retries:
            raise task.retry()

    @app.get("/order")
    def order():
        pay.apply()
        return ""

    @app.get("/fork")
    def fork():
        if child := os.fork():
            os.waitpid(child, 0)
        return str(child)

    client = app.test_client()
    for _ in range(3):
        client.get("/order")
    if client.get("/fork").text == "0":
        client.get("/order")
        os._exit(0)


if __name__ == "__main__":
    logging.disable()
    globals()[sys.argv[1]]()
