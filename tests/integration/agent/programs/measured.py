"""Handlers that measure the CPU time of their own functions, behind Django, FastAPI, Celery and RQ.

Each call appends one line of JSON to the file that COSTS names: the handler, and CPU seconds by function. FastAPI also
appends a line to the file that ROUTE_COSTS names: the handler, and the CPU seconds of the whole route.
"""

import json
import os
import time


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sorted(range(300))


def render():
    compute(0.009)


def validate():
    compute(0.003)


def rank():
    compute(0.006)


def _handle(handler, *functions):
    costs = {}
    for function in functions:
        start = time.thread_time()
        function()
        costs[function.__name__] = time.thread_time() - start
        time.sleep(0.002)  # a query
    _append("COSTS", handler, costs)
    return handler


def _append(variable, *fields):
    with open(os.environ[variable], "a", encoding="utf-8") as file:
        file.write(json.dumps(fields) + "\n")


def cart():
    return _handle("cart", validate, render)


def search():
    return _handle("search", rank)


def django_app():
    from django.conf import settings
    from django.core.wsgi import get_wsgi_application
    from django.http import HttpResponse
    from django.urls import path

    settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="of a test", ALLOWED_HOSTS=["*"])
    globals()["urlpatterns"] = [
        path("cart", lambda _request: HttpResponse(cart())),
        path("search", lambda _request: HttpResponse(search())),
    ]
    return get_wsgi_application()


def fastapi_app():
    from fastapi import FastAPI

    in_pool = []
    app = FastAPI()

    async def measured_app(scope, receive, send):
        """Requests are sequential, so all CPU time of the loop's thread belongs to the running request."""
        start = time.thread_time()
        await app(scope, receive, send)
        if scope["type"] == "http":
            _append("ROUTE_COSTS", scope["path"][1:], time.thread_time() - start + (in_pool.pop() if in_pool else 0))

    @app.get("/cart")
    def cart_in_pool():
        start = time.thread_time()
        result = cart()
        in_pool.append(time.thread_time() - start)
        return result

    @app.get("/search")
    async def search_in_loop():
        return search()

    return measured_app


if "BROKER" in os.environ:
    from celery import Celery

    celery = Celery("measured", broker=os.environ["BROKER"])
    celery.task(name="measured.cart")(cart)
    celery.task(name="measured.search")(search)
