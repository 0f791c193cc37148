"""A shop on Django or FastAPI, in the variant that RELEASE names.

In ``slower``, all parts of /cart do 20 % more work. In ``queries``, /cart runs one query per item. All other releases
have the same code. A request takes about 10 ms, so that the framework's unchanged work is a small part of it.
"""

import json
import os
import re

RELEASE = os.environ["PHLARE_AGENT_RELEASE"]
ITEMS = [{"id": number, "name": f"item {number * 7919 % 1000}"} for number in range(200)]


def price(rounds):
    return [sum(item["id"] * 1.19 for item in ITEMS) for _ in range(10 * rounds)]


def render(rounds):
    return [json.dumps(ITEMS) for _ in range(rounds)]


def match(rounds):
    return [[item for item in ITEMS if re.search(r"7\d", item["name"])] for _ in range(rounds)]


def cart(query):
    rounds = 36 if RELEASE == "slower" else 30
    query()
    if RELEASE == "queries":
        for _ in range(12):
            query()  # N+1
    price(rounds)
    render(rounds)


def search(query):
    query()
    match(30)
    render(15)


def listing(query):
    query()
    render(45)
    price(9)


HANDLERS = (cart, search, listing)


def django_app():
    from django.conf import settings
    from django.core.wsgi import get_wsgi_application
    from django.db import connection
    from django.http import HttpResponse
    from django.urls import path

    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
    settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"], DATABASES={"default": database})

    def query():
        connection.cursor().execute("SELECT 1")

    def view(handler):
        return path(handler.__name__, lambda _request: HttpResponse(str(handler(query))))

    globals()["urlpatterns"] = [view(handler) for handler in HANDLERS]
    return get_wsgi_application()


def fastapi_app():
    import sqlalchemy
    from fastapi import FastAPI

    app, engine = FastAPI(), sqlalchemy.create_engine("sqlite://")

    def query():
        with engine.connect() as connection:
            connection.exec_driver_sql("SELECT 1")

    def add_route(handler):
        app.get(f"/{handler.__name__}")(lambda: handler(query))

    for handler in HANDLERS:
        add_route(handler)
    return app
