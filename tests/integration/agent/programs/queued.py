"""Tasks and requests that wait before they run: ``queued.py NAME REDIS_URL``.

The program prints, for each name of a call, the bounds of its wait by its own clock.
"""

import json
import logging
import sys
import threading
import time
from contextlib import contextmanager

WAIT, COUNTDOWN = 0.5, 1.0
due, started = {}, {}
all_started = threading.Event()


@contextmanager
def sending(name, countdown=0.0):
    before = time.time()
    yield
    due[name] = before + countdown, time.time() + countdown


def work(name):
    started[name] = time.time()
    if len(started) == 2:
        all_started.set()


def celery(url):
    from celery import Celery
    from celery.contrib.testing.worker import start_worker

    app = Celery(broker=url)
    plain, delayed = (app.task(name=name)(work) for name in ("plain", "delayed"))
    with sending("plain"):
        plain.apply_async(["plain"], headers={"headers": {"trace": "1"}})  # nested, as Sentry sends them
    time.sleep(WAIT)
    with start_worker(app, perform_ping_check=False):
        with sending("delayed", COUNTDOWN):
            delayed.apply_async(["delayed"], countdown=COUNTDOWN)
        all_started.wait(120)


def dramatiq(url):
    import dramatiq
    import redis
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(client=redis.Redis.from_url(url), middleware=[])
    plain, delayed = (dramatiq.actor(work, actor_name=name, broker=broker) for name in ("plain", "delayed"))
    with sending("plain"):
        plain.send("plain")
    with sending("delayed", COUNTDOWN):
        delayed.send_with_options(args=["delayed"], delay=int(COUNTDOWN * 1000))
    time.sleep(WAIT)
    (worker := dramatiq.Worker(broker, worker_timeout=50)).start()
    all_started.wait(120)
    worker.stop()
    due["delayed"] = due["delayed"][0], started["delayed"]  # it waits from when the worker has moved it


def rq(url):
    import redis
    import rq
    import rq_workers

    queue = rq.Queue(connection=redis.Redis.from_url(url))
    with sending("__main__.work"):
        queue.enqueue("__main__.work", "__main__.work")
    time.sleep(WAIT)
    rq_workers.SimpleWorker([queue], connection=queue.connection).work(burst=True)


def requests(_url):
    import fastapi
    import flask
    from fastapi.testclient import TestClient

    wsgi, asgi = flask.Flask("shop"), fastapi.FastAPI()
    wsgi.get("/flask")(lambda: work("/flask") or "")
    asgi.get("/fastapi")(lambda: work("/fastapi"))
    for client, path in ((wsgi.test_client(), "/flask"), (TestClient(asgi), "/fastapi")):
        client.get(path)
        for offset in (3600, -3600):  # a clock that differs, or a forged header
            client.get(path, headers={"X-Request-Start": f"t={time.time() + offset:.3f}"})
        due[path] = (start := time.time() - WAIT, start)
        client.get(path, headers={"X-Request-Start": f"t={start * 1e6:.0f}"})


if __name__ == "__main__":
    logging.disable()
    globals()[sys.argv[1]](sys.argv[2])
    bounds = {name: [started[name] - due[name][1], started[name] - due[name][0]] for name in due}
    print(json.dumps(bounds), file=sys.__stdout__)
