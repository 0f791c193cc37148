"""Real programs under ``phlare run`` that have six problems at once.

On two hosts, ``shop`` calls two downstream services, and one of them slows down for the second host. A refund hangs on
the first host, and a third worker crashes. The job ``nightly`` fails in its second run, and a release of ``catalog``
only upgrades a package.
"""

from __future__ import annotations

import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.error import HTTPError
from urllib.parse import urlencode

from tests.support.cluster.cluster import free_port
from tests.support.cluster.launcher import clean_environment
from tests.support.waiting import HANG_SECONDS, wait_for

SHOP = """\
import ctypes
import os
import sys
import threading
from urllib.request import urlopen

from flask import Flask

app, ledger = Flask(__name__), threading.Lock()

def ask(service):
    return urlopen(f"http://127.0.0.1:{os.environ[service]}/{os.environ['HOST']}").read()

@app.get("/order")
def order():
    ask("STOCK")
    return ask("PAYMENTS")

@app.get("/refund/<int:amount>")
def refund(amount):
    ledger.acquire()
    if amount:  # the bug: a refund of 0 keeps the lock
        ledger.release()
    return ""

@app.get("/thumbnail")
def thumbnail():
    return ctypes.string_at(0)

app.run(port=int(sys.argv[1]))
"""
NIGHTLY = """\
import sqlite3
import sys
import time

database = sqlite3.connect(":memory:")
for _ in range(int(sys.argv[1])):
    database.execute("SELECT 1")
    time.sleep(0.01)
print({"100": "done"}[sys.argv[1]])
"""
CATALOG = """\
import sys

import slugs
from flask import Flask

app = Flask(__name__)

@app.get("/titles")
def titles():
    return slugs.slug("A Title")

app.run(port=int(sys.argv[1]))
"""
SLUGS = """\
import time

def load_table():
    deadline = time.thread_time() + {seconds}
    while time.thread_time() < deadline:
        pass

def slug(text):
    load_table()
    return text.lower()
"""
USUAL_SECONDS, SLOW_SECONDS = 0.02, 0.4
#: A slow host is named after five steps of 15 seconds.
_USUAL_PHASE_SECONDS, _SLOW_PHASE_SECONDS = 25, 80
_MIN_REQUESTS = 60


@dataclass(frozen=True)
class Incident:
    """What the test knows about the programs. The range is that of the slowdown."""

    start_ms: int
    end_ms: int
    payments: str  #: host and port


def position(code: str) -> str:
    """Return the file and line of some code of the shop."""
    return f"main.py:{SHOP[: SHOP.index(code)].count(chr(10)) + 1}"


@contextmanager
def cause_incident(url: str, folder: Path) -> Iterator[Incident]:
    """Run all programs. The refund hangs until the context ends."""
    delays = dict.fromkeys(("/web-1", "/web-2"), USUAL_SECONDS)
    with ExitStack() as stack, ThreadPoolExecutor(4) as pool:
        stock, payments = (stack.enter_context(_downstream(delay)) for delay in (lambda _: USUAL_SECONDS, delays.get))

        def start_shop(host: str) -> int:
            variables = {"HOST": host, "STOCK": str(stock), "PAYMENTS": str(payments)}
            options = "--service=shop", "--release=1.0", f"--label=host={host}"
            return stack.enter_context(_server(url, folder / "shop", options, variables))

        _write(folder / "shop" / "main.py", SHOP)
        *ports, crashing = pool.map(start_shop, ("web-1", "web-2", "web-3"))
        for amount in range(20, -1, -1):
            _get(ports[0], f"/refund/{amount}")
        stack.enter_context(socket.create_connection(("127.0.0.1", ports[0]))).sendall(b"GET /refund/5 HTTP/1.0\n\n")
        others = pool.submit(_run_nightly, url, folder), pool.submit(_upgrade_catalog, url, folder)
        list(pool.map(lambda port: _load(port, "/order", _USUAL_PHASE_SECONDS), ports))
        # Only now has its memory surely been measured.
        with suppress(OSError):
            _get(crashing, "/thumbnail")
        delays["/web-2"], start_ms = SLOW_SECONDS, time.time_ns() // 10**6
        list(pool.map(lambda port: _load(port, "/order", _SLOW_PHASE_SECONDS), ports))
        end_ms = time.time_ns() // 10**6
        # Until a later upload has arrived, the figures of the range can change between two queries.
        for host, port in zip(("web-1", "web-2"), ports, strict=True):
            wait_for(partial(_has_later_calls, url, host, port, end_ms), f"{host} uploads later calls")
        for other in others:
            other.result()
        yield Incident(start_ms, end_ms, f"127.0.0.1:{payments}")


def _has_later_calls(url: str, host: str, port: int, end_ms: int) -> bool:
    """Send one more order, and return whether the server has any of the host's orders from after ``end_ms``."""
    _get(port, "/order")
    query = urlencode({"service": "shop", "query": f'{{host="{host}"}}', "from": end_ms + 1, "until": end_ms + 600_000})
    try:
        with urllib.request.urlopen(f"{url}/api/v1/endpoints?{query}", timeout=HANG_SECONDS) as response:
            return b"GET /order" in response.read()
    except HTTPError as error:  # no profiles yet
        error.close()
        return False


def _run_nightly(url: str, folder: Path) -> None:
    _write(folder / "nightly.py", NIGHTLY)
    for rows, exit_code in (("100", 0), ("300", 1)):
        with _profiled(url, folder, ("--service=nightly", "--", sys.executable, "nightly.py", rows), {}) as process:
            assert process.wait() == exit_code


def _upgrade_catalog(url: str, folder: Path) -> None:
    for release, version, seconds in (("1.0", "2.0", 0.002), ("1.1", "2.1", 0.03)):
        packages = folder / release / "site-packages"
        (packages / f"slugs-{version}.dist-info").mkdir(parents=True)
        _write(packages / "slugs.py", SLUGS.format(seconds=seconds))
        _write(folder / release / "main.py", CATALOG)
        options = "--service=catalog", f"--release={release}"
        with _server(url, folder / release, options, {"PYTHONPATH": str(packages)}) as port:
            _load(port, "/titles", 15)


@contextmanager
def _downstream(delay: Callable[[str], float]) -> Iterator[int]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            time.sleep(delay(self.path))
            self.send_response_only(204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@contextmanager
def _profiled(url: str, folder: Path, arguments: tuple[str, ...], variables: dict[str, str]) -> Iterator:
    command = [Path(sys.executable).with_name("phlare"), "run", f"--url={url}", *arguments]
    environment = {**clean_environment(), "PHLARE_AGENT_UPLOAD_SECONDS": "2", **variables}
    with (
        (folder / "log").open("a") as log,
        subprocess.Popen(command, cwd=folder, env=environment, stdout=log, stderr=log) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()


@contextmanager
def _server(url: str, folder: Path, options: tuple[str, ...], variables: dict[str, str]) -> Iterator[int]:
    port = free_port()
    with _profiled(url, folder, (*options, "--", sys.executable, "main.py", str(port)), variables):
        wait_for(lambda: f"Running on http://127.0.0.1:{port}" in (folder / "log").read_text(), "a server starts")
        yield port


def _write(path: Path, source: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(source)


def _get(port: int, path: str) -> None:
    urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=HANG_SECONDS).close()


def _load(port: int, path: str, seconds: float) -> None:
    deadline, requests = time.monotonic() + seconds, 0
    while requests < _MIN_REQUESTS or time.monotonic() < deadline:
        _get(port, path)
        requests += 1
        time.sleep(0.05)
