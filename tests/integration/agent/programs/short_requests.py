"""Serves a few short requests on Flask or FastAPI, and prints the CPU seconds that each route measured itself."""

import asyncio
import gc
import json
import sys
import time

REQUESTS = 8
SECONDS = {"/small": 0.002, "/medium": 0.003, "/large": 0.005}
measured = dict.fromkeys(SECONDS, 0.0)


def add_route(app, path):
    def view():
        start = time.thread_time()
        while (used := time.thread_time() - start) < SECONDS[path]:
            sorted(range(100))
        measured[path] += used
        return ""

    view.__name__ = path
    app.get(path)(view)


def flask():
    from flask import Flask

    app = Flask(__name__)
    inner = app.wsgi_app

    def measured_app(environ, start_response):
        """Replace the view's measurement with that of the whole request, which runs on the same thread."""
        before, start = measured[environ["PATH_INFO"]], time.thread_time()
        body = inner(environ, start_response)
        measured[environ["PATH_INFO"]] = before + time.thread_time() - start
        return body

    app.wsgi_app = measured_app
    return app, lambda paths: [app.test_client().get(path) for path in paths]


def fastapi():
    from fastapi import FastAPI

    app = FastAPI()

    async def get_all(paths):
        for path in paths:
            scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": []}
            await app(scope, asyncio.Queue().get, lambda _message: asyncio.sleep(0))

    return app, lambda paths: asyncio.run(get_all(paths))


if __name__ == "__main__":
    app, get_all = globals()[sys.argv[1]]()
    gc.disable()  # a collection in the framework would count for the route, but not in the view's measurement
    for path in SECONDS:
        add_route(app, path)
    get_all([*SECONDS] * REQUESTS)
    print(json.dumps(measured))
