"""The overhead of `phlare run`: requests per second of a small FastAPI and a small Django application, with and without
the profiler. Each has a route that lists a hundred rows of a database, a page that does so ten times, and an empty
route, which shows the cost per request. pyroscope-io is measured too, with its defaults, in alternating starts. The
arguments ``phlare``, ``pyroscope-io`` and ``ddtrace`` select the profilers.

Prints one JSON line per figure. Each server shares one core with its sampler, its uploader and its client. The servers
swap cores after each short turn, so that other work on the machine slows both. Neither server is ever paused: a
sampler's cost grows with elapsed time, and would then fall entirely into the turns of its program.
"""

from __future__ import annotations

import multiprocessing
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psutil

from tests.bench.bench_end_to_end import show
from tests.bench.size import sized
from tests.support.agent.uploaders import uploader_of
from tests.support.cluster.cluster import clean_environment, free_port

ROOT = Path(__file__).resolve().parents[2]
ROUNDS = int(os.environ.get("PHLARE_BENCH_ROUNDS", sized(50, 1)))  # ten seconds, the interval of the uploads
#: Starts per program. Two starts of one program differ by a few per cent because of their memory layout.
STARTS = int(os.environ.get("PHLARE_BENCH_STARTS", sized(7, 1)))
#: Warm-up rounds, which are not counted because they still load code. A round is one turn on each core.
WARMING = sized(10, 0)
TURN_SECONDS = 0.1
PATHS = {"list": "/items", "page": "/page", "empty": "/items/7"}
GOALS = {"list": "<= 3", "page": "<= 3", "empty": ""}
CORES = sorted(os.sched_getaffinity(0))[:2]

DATABASE = """
import sqlite3

database = sqlite3.connect("file:shop?mode=memory&cache=shared", uri=True, check_same_thread=False)
database.execute("CREATE TABLE item (id INTEGER PRIMARY KEY, name TEXT, price REAL)")
database.executemany("INSERT INTO item VALUES (?, ?, ?)", [(n, f"item {n}", n / 4) for n in range(100)])
database.commit()
"""
APPLICATIONS = {
    "fastapi": """
from fastapi import FastAPI
from pydantic import BaseModel

class Item(BaseModel):
    id: int
    tags: list[str]

class Row(BaseModel):
    id: int
    name: str
    price: float

app = FastAPI()

@app.get("/items")
def items() -> dict[str, list[Row]]:
    rows = database.execute("SELECT id, name, price FROM item")
    return {"items": [Row(id=id, name=name, price=price) for id, name, price in rows]}

@app.get("/page")
def page() -> dict[str, list[Row]]:
    return {"items": [row for _ in range(10) for row in items()["items"]]}

@app.get("/items/{item_id}")
async def item(item_id: int) -> Item:
    return Item(id=item_id, tags=["a", "b"])
""",
    "django": """
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import models
from django.http import JsonResponse
from django.urls import path

settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="one", ALLOWED_HOSTS=["*"],
                   DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3",
                                          "NAME": "file:shop?mode=memory&cache=shared"}},
                   MIDDLEWARE=["django.middleware.common.CommonMiddleware"])
urlpatterns = [path("items/<int:item_id>", lambda _request, item_id: JsonResponse({"id": item_id, "tags": ["a", "b"]}))]
app = get_wsgi_application()

class Item(models.Model):
    name = models.TextField()
    price = models.FloatField()

    class Meta:
        app_label, db_table = "shop", "item"

def rows():
    return [{"id": one.id, "name": one.name, "price": one.price} for one in Item.objects.all()]

urlpatterns.append(path("items", lambda _request: JsonResponse({"items": rows()})))
urlpatterns.append(path("page", lambda _request: JsonResponse({"items": [row for _ in range(10) for row in rows()]})))
""",
}
SERVERS = {
    "fastapi": [
        "-m",
        "uvicorn",
        "--log-level",
        "warning",
        "--no-access-log",
        "--timeout-keep-alive",
        "60",
        "program:app",
        "--port",
    ],
    "django": [
        "-m",
        "gunicorn",
        "--threads",
        "1",
        "-k",
        "gthread",
        "--keep-alive",
        "60",
        "--log-level",
        "warning",
        "program:app",
        "-b",
    ],
}


#: The code that starts each other profiler. gunicorn imports it in the worker, after the fork.
OTHER_PROFILERS = {
    "pyroscope-io": """
import pyroscope
pyroscope.configure(application_name="bench", server_address="{url}")
""",
    "ddtrace": """
import os
for feature in ("TRACE", "INSTRUMENTATION_TELEMETRY", "REMOTE_CONFIGURATION", "CRASHTRACKING"):
    os.environ["DD_" + feature + "_ENABLED"] = "false"
os.environ["DD_TRACE_AGENT_URL"] = "{url}"
import ddtrace.profiling.auto
""",
}
PHLARE = "phlare"
PROFILERS = [word for word in sys.argv[1:] if word in (PHLARE, *OTHER_PROFILERS)] or [PHLARE, "pyroscope-io"]


@dataclass
class Server:
    """One running application."""

    pids: list[int]
    connection: socket.socket

    def rates(self, path: str, first_core: int, start: float) -> list[float]:
        """Return requests per second for each round; the first round begins at ``start``. Requests are sequential."""
        self.connection.settimeout(30)  # the timeout is lost when the socket is passed to a client process
        turns = []
        for turn in range(2 * (WARMING + ROUNDS)):
            for thread in [0, *(thread.id for pid in self.pids for thread in psutil.Process(pid).threads())]:
                os.sched_setaffinity(thread, [CORES[(first_core + turn) % 2]])
            began = time.monotonic()
            completed = self.load(path, start + (turn + 1) * TURN_SECONDS)
            turns.append(completed / (time.monotonic() - began))
        return [(one + other) / 2 for one, other in zip(turns[::2], turns[1::2], strict=True)][WARMING:]

    def load(self, path: str, until: float) -> int:
        """Send at least one request; return the number of responses."""
        request = f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
        completed = 0
        while not completed or time.monotonic() < until:
            self.connection.sendall(request)
            reply = self.connection.recv(65536)
            while not reply.endswith(b"]}"):
                reply += (more := self.connection.recv(65536))
                assert more, reply
            assert reply.startswith(b"HTTP/1.1 200"), reply
            completed += 1
        return completed


class _Accept(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self._accept(b"")

    def do_PUT(self) -> None:
        self._accept(b"{}")  # ddtrace's tracer expects JSON

    def _accept(self, response: bytes) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("Content-Length", str(len(response)))
        self.end_headers()
        self.wfile.write(response)

    def log_message(self, *_arguments: object) -> None:
        pass


@contextmanager
def discarding_server() -> Iterator[str]:
    """Run a server that accepts all uploads, and yield its URL."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Accept) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@contextmanager
def served(name: str, folder: Path, profiles_to: str, profiler: str) -> Iterator[Server]:
    """Run an application with a profiler, or without one if ``profiler`` is empty."""
    start_profiler = OTHER_PROFILERS.get(profiler, "").format(url=profiles_to)
    (folder / "program.py").write_text(start_profiler + DATABASE + APPLICATIONS[name], encoding="utf-8")
    port = free_port()
    address = str(port) if name == "fastapi" else f"127.0.0.1:{port}"
    command = [sys.executable, *SERVERS[name], address]
    if profiler == PHLARE:
        command = [sys.executable, "-m", "phlareweb.cli", "run", "--url", profiles_to, "--", *command]
    paths = f"{folder}{os.pathsep}{ROOT}"
    environment = {**clean_environment(), "PYTHONPATH": paths}
    with subprocess.Popen(command, cwd=folder, env=environment) as process, ExitStack() as ending:
        ending.callback(process.terminate)
        connection, parent = ending.enter_context(_connected(port)), psutil.Process(process.pid)
        Server([], connection).load(PATHS["list"], 0)  # wait until its workers are running
        family = [one.pid for one in (parent, *parent.children(recursive=True))]
        uploader = [uploader_of(parent).pid] if profiler == PHLARE else []
        yield Server(family + uploader, connection)


def _connected(port: int) -> socket.socket:
    deadline = time.monotonic() + 60
    while True:
        try:
            return socket.create_connection(("127.0.0.1", port), timeout=30)
        except ConnectionRefusedError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def measure(name: str, profiles_to: str) -> None:
    """Print the figures of one application: medians of its starts."""
    starts = [
        {profiler: list(_one_start(name, profiles_to, profiler)) for profiler in PROFILERS} for _ in range(STARTS)
    ]
    for index, route in enumerate(PATHS):
        for profiler in PROFILERS:
            fewer = [start[profiler][index][0] for start in starts]
            goal, note = (
                GOALS[route] if profiler == PHLARE else "",
                f"standard deviation {statistics.pstdev(fewer):.1f}",
            )
            show(f"{name}, {route}: fewer requests with {profiler}", statistics.median(fewer), "%", goal, note)
        rates = [figures[index][1] for start in starts for figures in start.values()]
        show(f"{name}, {route}: requests without a profiler", statistics.median(rates), "1/s")


def _one_start(name: str, profiles_to: str, profiler: str) -> Iterator[tuple[float, float]]:
    """Yield for each route: the throughput lost to the profiler in per cent, and requests per second without it."""
    with tempfile.TemporaryDirectory() as made, ExitStack() as running:
        clients = running.enter_context(multiprocessing.get_context("forkserver").Pool(2))
        servers = [running.enter_context(served(name, Path(made), profiles_to, one)) for one in ("", profiler)]
        for path in PATHS.values():
            start = time.monotonic()
            plain, profiled = clients.starmap(
                Server.rates, [(server, path, core, start) for core, server in enumerate(servers)], chunksize=1
            )
            # Not the median of the rounds, which would leave out the rounds with a flush or an upload.
            yield 100 * (1 - sum(profiled) / sum(plain)), statistics.median(plain)


FORKS = """
import os, resource
used = lambda: sum(sum(resource.getrusage(who)[:2]) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
before = used()
for _ in range(200):
    if (child := os.fork()) == 0:
        os._exit(0)
    os.waitpid(child, 0)
print((used() - before) / 200)
"""
STARTED = "import sys, time; print(time.time() - float(sys.stdin.read()))"


def measure_process(profiles_to: str) -> None:
    """Print how much later a program's first line runs, and how much more CPU time a fork takes."""
    phlare_run = [str(Path(sys.executable).with_name("phlare")), "run", "--url", profiles_to, "--"]

    def added(code: str) -> float:
        def printed(*prefix: str) -> float:
            command = [*prefix, sys.executable, "-c", code]
            return float(subprocess.check_output(command, input=str(time.time()), env=clean_environment(), text=True))

        return statistics.median(printed(*phlare_run) - printed() for _ in range(STARTS))

    show("start-up: added when profiled", added(STARTED), "s", "<= 0.2")
    show("fork and exit: CPU time added when profiled", 1000 * added(FORKS), "ms", "<= 5")


#: Ways to allocate, each of which takes about a tenth of a second.
MEMORY_PATTERNS = {
    "growing string": "text = ''\n for _ in range(1_500_000): text += 'part'",
    "copied string": "text = 'x' * 300_000\n for _ in range(15_000): copy = text + 'y'",
    "growing list": "items = []\n for number in range(1_500_000): items.append(number)",
    "small objects": "for number in range(600_000): row = {'id': number, 'name': str(number)}",
    "arithmetic": "sum(number * number for number in range(2_000_000))",
    "large buffers": "for _ in range(15_000): data = bytes(300_000)",
}
TIMED = "import time\ndef work():\n {}\nstart = time.process_time()\nwork()\nprint(time.process_time() - start)"


def measure_memory(profiles_to: str) -> None:
    """Print how much more CPU time each pattern takes with ``--memory``."""
    phlare_run = [sys.executable, "-m", "phlareweb.cli", "run", "--memory", "--url", profiles_to, "--"]

    def seconds(*command: str) -> float:
        return float(subprocess.check_output(command, env=clean_environment(), stderr=subprocess.DEVNULL))

    for name, code in MEMORY_PATTERNS.items():
        command = [sys.executable, "-c", TIMED.format(code)]
        ratios = [seconds(*phlare_run, *command) / seconds(*command) for _ in range(STARTS)]
        show(f"--memory, {name}: CPU time relative to no profiler", statistics.median(ratios), "x", "<= 2")


def main() -> None:
    """Measure each application, ``process`` and ``memory``."""
    everything = ("process", "memory", *APPLICATIONS) if PHLARE in PROFILERS else tuple(APPLICATIONS)
    with discarding_server() as url:
        for name in [word for word in sys.argv[1:] if word not in PROFILERS] or everything:
            if name == "process":
                measure_process(url)
            elif name == "memory":
                measure_memory(url)
            else:
                measure(name, url)


if __name__ == "__main__":
    main()
