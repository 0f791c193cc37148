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

    return (app := Flask(__name__)), app.test_client().get


def fastapi():
    from fastapi import FastAPI

    app, runner = FastAPI(), asyncio.Runner()

    def get(path):
        scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": []}
        runner.run(app(scope, asyncio.Queue().get, lambda _message: asyncio.sleep(0)))

    return app, get


if __name__ == "__main__":
    app, get = globals()[sys.argv[1]]()
    gc.disable()  # a collection in the framework would count for the route, but not in the view's measurement
    for path in SECONDS:
        add_route(app, path)
    for path in [*SECONDS] * REQUESTS:
        get(path)
    print(json.dumps(measured))
