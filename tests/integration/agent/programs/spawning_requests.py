"""Serves overlapping requests that spawn greenlets, and prints the seconds of each function by its own clock."""

import json
import time
from collections import Counter
from contextlib import contextmanager

import gevent
import gevent.socket
from gevent.pywsgi import WSGIServer

REQUESTS = 8
seconds = Counter()


@contextmanager
def timed(name, clock=time.monotonic):
    began = clock()
    yield
    seconds[name] += clock() - began


def compute():
    with timed("compute", time.thread_time):
        end = time.thread_time() + 0.04
        while time.thread_time() < end:
            sum(range(5000))
    gevent.sleep(1)


def forgotten():
    gevent.sleep(60)


def join():
    with timed("join"):
        gevent.joinall([gevent.spawn(compute), gevent.spawn(gevent.sleep, 0.1)])


def pause():
    with timed("pause"):
        gevent.sleep(1)


def application(_environ, start_response):
    gevent.spawn(forgotten)
    join()
    pause()
    start_response("200 OK", [])
    return [b"done"]


def request(address):
    with gevent.socket.create_connection(address) as connection, connection.makefile("rb") as response:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert response.read().endswith(b"done")


if __name__ == "__main__":
    server = WSGIServer(("127.0.0.1", 0), application, log=None)
    server.start()
    clients = [gevent.spawn_later(0.3 * number, request, server.address) for number in range(REQUESTS)]
    gevent.joinall(clients, raise_error=True)
    print(json.dumps(seconds))
