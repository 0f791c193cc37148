"""What `phlare run` costs a program: requests per second of a small FastAPI and a small Django application, profiled
with the defaults, beside the same applications without a profiler. Each has a route that lists a hundred rows of a
database, and one that does nothing, where the labels of a request weigh most.

Run as a script: one JSON line a figure. The two servers get short bursts in turns, so that whatever else the machine
does slows both. They have the same one core, the sampler's thread included, and each is halted while the other works.
"""

from __future__ import annotations

import os
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psutil

from tests.bench.bench_end_to_end import show
from tests.support.cluster.cluster import clean_environment, free_port

ROOT = Path(__file__).resolve().parents[2]
ROUNDS = int(os.environ.get("PHLARE_BENCH_ROUNDS", "40"))
#: Two starts of one program differ by a few per cent, for where their memory lies. So each is started that often.
STARTS = int(os.environ.get("PHLARE_BENCH_STARTS", "7"))
#: Rounds before those that count: the first still load code.
WARMING = 10
BURST_SECONDS = 0.06
PATHS = {"list": "/items", "empty": "/items/7"}
GOAL = "<= 3"
#: The first one asks, the last one answers.
CORES = sorted(os.sched_getaffinity(0))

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

def items(_request):
    return JsonResponse({"items": [{"id": one.id, "name": one.name, "price": one.price} for one in Item.objects.all()]})

urlpatterns.append(path("items", items))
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


@dataclass
class Server:
    """One running application and what its bursts gave."""

    processes: list[psutil.Process]
    connection: socket.socket
    rates: list[float] = field(default_factory=list)  #: requests a second
    costs: list[float] = field(default_factory=list)  #: CPU seconds a request

    def burst(self, path: str) -> None:
        """Have it go on, ask for as long as a burst lasts, one request after the other, and halt it."""
        self.signal(signal.SIGCONT)
        request = f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
        answered, cpu, began = 0, self._cpu_seconds(), time.perf_counter()
        while (took := time.perf_counter() - began) < BURST_SECONDS:
            self.connection.sendall(request)
            answer = self.connection.recv(65536)
            while not answer.endswith(b"]}"):
                answer += (more := self.connection.recv(65536))
                assert more, answer
            assert answer.startswith(b"HTTP/1.1 200"), answer
            answered += 1
        self.rates.append(answered / took)
        self.costs.append((self._cpu_seconds() - cpu) / answered)
        self.signal(signal.SIGSTOP)

    def signal(self, number: int) -> None:
        """Send a signal to all its processes."""
        for process in self.processes:
            process.send_signal(number)

    def _cpu_seconds(self) -> float:
        """Return what the processes took, exact to the nanosecond: clock ticks would be a hundredth of a burst."""
        threads = [thread for one in self.processes for thread in Path(f"/proc/{one.pid}/task").iterdir()]
        return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e9


class _Accept(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_arguments: object) -> None:
        pass


@contextmanager
def served(name: str, folder: Path, profiles_to: str) -> Iterator[Server]:
    """Run an application; profiled if ``profiles_to`` is an address."""
    port = free_port()
    address = str(port) if name == "fastapi" else f"127.0.0.1:{port}"
    command = [sys.executable, *SERVERS[name], address]
    if profiles_to:
        command = [sys.executable, "-m", "ingest.cli", "run", "--url", profiles_to, "--", *command]
    paths = f"{folder}{os.pathsep}{ROOT}"
    environment = {**clean_environment(), "PYTHONPATH": paths}
    with subprocess.Popen(command, cwd=folder, env=environment) as process, ExitStack() as ending:
        ending.callback(process.terminate)
        connection, parent = ending.enter_context(_connected(port)), psutil.Process(process.pid)
        Server([], connection).burst(PATHS["list"])  # so its workers are there
        server = Server([parent, *parent.children(recursive=True)], connection)
        for thread in [thread for one in server.processes for thread in one.threads()]:
            os.sched_setaffinity(thread.id, CORES[-1:])
        ending.callback(server.signal, signal.SIGCONT)
        yield server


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
    starts = [list(_one_start(name, profiles_to)) for _ in range(STARTS)]
    for route, figures in zip(PATHS, zip(*starts, strict=True), strict=True):
        fewer, more, rates = zip(*figures, strict=True)
        show(f"{name}, {route}: fewer requests when profiled", statistics.median(fewer), "%", GOAL)
        show(f"{name}, {route}: standard deviation of that between starts", statistics.pstdev(fewer), "%")
        show(f"{name}, {route}: more CPU when profiled", statistics.median(more), "%")
        show(f"{name}, {route}: requests without a profiler", statistics.median(rates), "1/s")


def _one_start(name: str, profiles_to: str) -> Iterator[tuple[float, float, float]]:
    """Yield for each route: per cent fewer requests, per cent more CPU, and requests a second without a profiler."""
    with tempfile.TemporaryDirectory() as made, ExitStack() as running:
        folder = Path(made)
        (folder / "program.py").write_text(DATABASE + APPLICATIONS[name], encoding="utf-8")
        plain, profiled = (running.enter_context(served(name, folder, to)) for to in ("", profiles_to))
        os.sched_setaffinity(0, CORES[:1])
        running.callback(os.sched_setaffinity, 0, CORES)
        for path in PATHS.values():
            for turn in range(WARMING + ROUNDS):
                for server in (plain, profiled) if turn % 2 else (profiled, plain):
                    server.burst(path)
            yield (
                100 * (1 - _ratio(profiled.rates, plain.rates)),
                100 * (_ratio(profiled.costs, plain.costs) - 1),
                statistics.median(plain.rates[-ROUNDS:]),
            )


def _ratio(ones: list[float], others: list[float]) -> float:
    """Return the median ratio of the last bursts, each to the one beside it."""
    return statistics.median(one / other for one, other in zip(ones[-ROUNDS:], others[-ROUNDS:], strict=True))


def main() -> None:
    """Measure each application."""
    receiver = ThreadingHTTPServer(("127.0.0.1", 0), _Accept)
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    for name in sys.argv[1:] or APPLICATIONS:
        measure(name, f"http://127.0.0.1:{receiver.server_port}")


if __name__ == "__main__":
    main()
