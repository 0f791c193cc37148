"""Serves many short requests, with other work between them. Prints their number and the CPU time that they measured."""

import json
import time

from flask import Flask

REQUESTS = 2000
app, measured = Flask(__name__), []


def compute(seconds):
    start = time.thread_time()
    while time.thread_time() - start < seconds:
        sorted(range(100))


@app.get("/frequent")
def frequent():
    compute(0.0008)
    return ""


def measured_app(environ, start_response):
    start = time.thread_time()
    body = Flask.wsgi_app(app, environ, start_response)
    measured.append(time.thread_time() - start)
    return body


if __name__ == "__main__":
    app.wsgi_app = measured_app
    client = app.test_client()
    for _ in range(REQUESTS):
        client.get("/frequent")
        compute(0.0001)
    print(json.dumps([REQUESTS, sum(measured)]))
