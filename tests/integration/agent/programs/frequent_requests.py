"""Serves many short requests, with other work between them. Prints their number and the CPU time that they measured."""

import json
import time

from flask import Flask

REQUESTS = 2000
app, measured = Flask(__name__), []


def compute(seconds):
    start = time.thread_time()
    while (used := time.thread_time() - start) < seconds:
        sorted(range(100))
    return used


@app.get("/frequent")
def frequent():
    measured.append(compute(0.0008))
    return ""


if __name__ == "__main__":
    client = app.test_client()
    for _ in range(REQUESTS):
        client.get("/frequent")
        compute(0.0001)
    print(json.dumps([REQUESTS, sum(measured)]))
