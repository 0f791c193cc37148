"""One copy of the drill's shop: its processes, its visitors and its faults."""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from email.message import Message
from functools import partial
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import psycopg

from tests.support.cluster.cluster import free_port
from tests.support.cluster.nginx import NGINX
from tests.support.drill.scenarios import PROGRAMS, SCENARIOS
from tests.support.waiting import HANG_SECONDS, wait_for

#: The service, the path and the requests per minute.
_TRAFFIC = (
    ("gateway", "products", 20),
    ("gateway", "availability", 12),
    ("gateway", "cart", 15),
    ("gateway", "checkout", 10),
    ("gateway", "my/orders", 20),
    ("inventory", "movements", 5),
    ("orders", "ship", 12),
    ("orders", "export", 10),
    ("receipts", "receipts", 40),
)
#: Visitors of one path who wait for a response. Further ones leave, so that a queue of requests is bounded.
_MAX_WAITING = 4
#: The fault that slows each partner, and its seconds per request then.
_PARTNERS = {"carrier": ("exhausted pool", 15.0), "archive": ("busy workers", 18.0), "mail": ("backlog", 2.2)}
_INDEX = "CREATE INDEX by_sku ON stored_movements (sku)"


@contextmanager
def http_server(handle: Callable[[str, Message, bytes], object]) -> Iterator[str]:
    """Yield the URL of a server that passes each request's path, headers and body to ``handle``."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            handle(self.path, self.headers, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_GET = do_POST

        def log_message(self, *_: object) -> None:
            return

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Shop(ExitStack):
    """Leaving the context stops everything that the shop started."""

    def __init__(self, tenant: str, folder: Path, postgresql_url: str, broker_url: str, upload_url: str) -> None:
        super().__init__()
        self._tenant, self._folder, self._upload_url = tenant, folder / tenant, upload_url
        self._postgresql_url = postgresql_url
        self._faults = {scenario.name for scenario in SCENARIOS if scenario.tenant == tenant}
        self._is_broken = False
        self._closed = threading.Event()
        self._ports = {name: free_port() for name in ("gateway", "orders", "inventory", "upstream")}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._fault_threads: list[threading.Thread] = []
        self._environment = {
            **os.environ,
            **{f"{name.upper()}_URL": f"http://127.0.0.1:{port}" for name, port in self._ports.items()},
            "DATABASE_URL": f"{postgresql_url.rpartition('/')[0]}/{tenant}",
            "BROKER_URL": broker_url,
            "CURRENCY": "EUR",
        }

    def start(self) -> None:
        """Start the processes, and wait until they respond."""
        shutil.copytree(PROGRAMS, self._folder)
        with psycopg.connect(self._postgresql_url, autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {self._tenant}")
        self._execute((PROGRAMS / "schema.sql").read_text())
        self._execute(_INDEX)
        for name in _PARTNERS:
            self._environment[f"{name.upper()}_URL"] = self.enter_context(http_server(partial(self._partner, name)))
        self.callback(self._stop_all)
        self._start_nginx()
        self._start_inventory("1.0")
        self._serve("orders", "orders", "--workers=2" if "busy workers" in self._faults else "--threads=16")
        self._serve("gateway", "gateway", "--threads=24")
        if "backlog" in self._faults:
            self._ports["receipts"] = free_port()
            self._serve("receipts", "mailer", "--threads=4")
            self._profile("mailer", "1.0", "celery", "-A", "mailer.celery", "worker", "--concurrency=1")
        for name in self._ports:
            wait_for(partial(self._request, name, ""), f"{name} responds (see {self._folder})")

    def open(self) -> None:
        """Let the visitors in."""
        for service, path, per_minute in _TRAFFIC:
            if service in self._ports:
                threading.Thread(target=self._visit, args=(service, path, per_minute), daemon=True).start()

    def break_down(self) -> None:
        """Begin this tenant's faults."""
        self._is_broken = True
        if "dropped index" in self._faults:
            self._execute("DROP INDEX by_sku")
        if "cascade" in self._faults:
            self._execute("UPDATE pricing SET seconds = 2")
        for name, run in (("row lock", self._hold_row), ("boot crash", self._crash_loop)):
            if name in self._faults:
                self._fault_threads.append(thread := threading.Thread(target=run))
                thread.start()

    def repair(self) -> None:
        """End this tenant's faults."""
        self._end_fault_threads()
        self._execute("UPDATE pricing SET seconds = 0.025")
        if "dropped index" in self._faults:
            self._execute(_INDEX)
        if "boot crash" in self._faults:
            self._environment["CURRENCY"] = "EUR"
            self._start_inventory("1.0")

    def _end_fault_threads(self) -> None:
        self._is_broken = False
        for thread in self._fault_threads:
            thread.join()

    def _hold_row(self) -> None:
        while self._is_broken:
            self._execute("UPDATE warehouses SET reserved = reserved + 1; SELECT pg_sleep(10)")

    def _crash_loop(self) -> None:
        """Deploy a release that lacks a setting, and restart it as a supervisor would."""
        self._processes["inventory"].terminate()
        self._processes["inventory"].wait()
        del self._environment["CURRENCY"]
        while self._is_broken:
            self._start_inventory("1.1")
            self._processes["inventory"].wait()
            self._closed.wait(25)

    def _partner(self, name: str, *_request: object) -> None:
        fault, seconds = _PARTNERS[name]
        time.sleep((seconds if self._is_broken and fault in self._faults else 0.3) * random.uniform(0.8, 1.2))

    def _visit(self, service: str, path: str, per_minute: int) -> None:
        rng, waiting = random.Random(f"{self._tenant} {path}"), list[threading.Thread]()
        while not self._closed.wait(rng.gammavariate(2, 30 / per_minute)):
            waiting = [thread for thread in waiting if thread.is_alive()]
            if len(waiting) < _MAX_WAITING:
                waiting.append(threading.Thread(target=self._request, args=(service, f"{path}/{rng.randrange(40)}")))
                waiting[-1].start()

    def _request(self, service: str, path: str) -> bool:
        """Return whether there was a response, with any status."""
        try:
            with (
                suppress(HTTPError),
                urlopen(f"http://127.0.0.1:{self._ports[service]}/{path}", timeout=HANG_SECONDS) as reply,
            ):
                reply.read()
        except (OSError, HTTPException):
            return False
        return True

    def _execute(self, statements: str) -> None:
        with psycopg.connect(self._environment["DATABASE_URL"]) as connection:
            connection.execute(statements)

    def _start_nginx(self) -> None:
        """``$host`` is the usual setting, and the harder one: it drops the port."""
        folder, ports = self._folder, self._ports
        paths = "".join(f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (folder / "nginx.conf").write_text(
            f"daemon off; master_process off; pid {folder}/nginx.pid; events {{}}\n"
            f"http {{ access_log off; {paths} server {{ listen 127.0.0.1:{ports['inventory']};\n"
            f"location / {{ proxy_pass http://127.0.0.1:{ports['upstream']}; proxy_set_header Host $host; }} }} }}\n"
        )
        self._spawn("nginx", str(NGINX), "-e", "stderr", "-c", str(folder / "nginx.conf"))

    def _start_inventory(self, release: str) -> None:
        self._serve("inventory", "inventory", "--threads=8", release, self._ports["upstream"])

    def _serve(self, service: str, module: str, workers: str, release: str = "1.0", port: int = 0) -> None:
        options = "--no-control-socket", "--timeout=120", f"--bind=127.0.0.1:{port or self._ports[service]}", workers
        self._profile(service, release, "gunicorn", *options, f"{module}:app")

    def _profile(self, service: str, release: str, *module: str) -> None:
        options = "--url", self._upload_url, "--tenant", self._tenant, "--service", service, "--release", release
        phlare = str(Path(sys.executable).with_name("phlare"))
        self._spawn(service, phlare, "run", *options, "--sql", "--", sys.executable, "-m", *module)

    def _spawn(self, name: str, *command: str) -> None:
        with (self._folder / f"{name}.log").open("ab") as log:
            self._processes[name] = subprocess.Popen(
                command, cwd=self._folder, env=self._environment, stdout=log, stderr=log
            )

    def _stop_all(self) -> None:
        self._closed.set()
        self._end_fault_threads()
        for process in self._processes.values():
            process.terminate()
        for process in self._processes.values():
            process.wait()
