"""An application for each kind of server, whose handlers hang, crash or allocate without end."""

import ctypes
import os
import threading
import time


def ok():
    return "ok"


def deadlock():
    lock = threading.Lock()
    lock.acquire()
    lock.acquire()  # fault: deadlock


def native_hang():
    """Holds the GIL, and no signal interrupts it."""
    mutex, lock = ctypes.create_string_buffer(64), ctypes.PyDLL(None).pthread_mutex_lock
    lock(mutex)
    lock(mutex)  # fault: native_hang


def timeout():
    time.sleep(3600)  # fault: timeout


def segfault():
    ctypes.memset(0, 0, 1)  # fault: segfault


def leak():
    rows = []
    while rows.append(b"x" * (4 << 20)) or not time.sleep(0.02):  # fault: leak
        pass


def handle(name):
    if name != "ok":
        with open(os.path.join(os.environ["PIDS"], name), "w", encoding="ascii") as file:
            file.write(str(os.getpid()))
    return globals()[name]()


NAMES = ("ok", "deadlock", "native_hang", "timeout", "segfault", "leak")


def wsgi():
    from flask import Flask

    app = Flask(__name__)
    for name in NAMES:
        app.add_url_rule(f"/{name}", name, lambda name=name: handle(name))
    return app


def asgi():
    from starlette.applications import Starlette
    from starlette.responses import PlainTextResponse
    from starlette.routing import Route

    async def view(request):
        return PlainTextResponse(handle(request.url.path[1:]))

    return Starlette(routes=[Route(f"/{name}", view) for name in NAMES])


if "BROKER" in os.environ:
    from celery import Celery

    celery = Celery("faulty", broker=os.environ["BROKER"], backend=os.environ["BROKER"])
    for handler in NAMES:

        @celery.task(name=f"/{handler}")
        def task(name=handler):
            return handle(name)
