"""Ways in which Python programs are run, each with a known amount of work in a function called ``burn``.

Each program is given its CPU load, measured by the CPU clock. The caller chooses the profiler.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import urllib.request
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlencode

from phlareweb.host.data_dir import redis_socket
from tests.integration.agent.receiver import PHLARE
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment, free_port
from tests.support.waiting import HANG_SECONDS, wait_for

PROGRAMS = Path(__file__).parent / "programs"
PATHS = os.pathsep.join([str(PROGRAMS), str(PROGRAMS.parent / "project"), str(ROOT)])
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SECONDS = 1.0
PYTHON = sys.executable
#: Samples at every kernel tick, for work that lasts a fraction of a second.
MANY_SAMPLES = {"PHLARE_AGENT_SAMPLE_RATE": "500"}


@dataclass(frozen=True)
class Profiled:
    """Starts commands under a profiler, as one service of a cluster."""

    cluster: Cluster
    service: str
    before: Sequence[str] = ()  #: the prefix of each command
    variables: Mapping[str, str] = field(default_factory=dict)
    said: list[str] = field(default_factory=list)  #: stderr lines of completed commands and of the profiler

    def start(self, *command: str, **more: str) -> subprocess.Popen[str]:
        """Start a command in the ``programs`` folder."""
        variables = {**clean_environment(), "PYTHONPATH": PATHS, "WORK_SECONDS": str(SECONDS), **self.variables, **more}
        return subprocess.Popen(
            [*self.before, *command],
            cwd=PROGRAMS,
            env=variables,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        )

    def run(self, *command: str, **more: str) -> None:
        """Run a command and assert that it succeeds."""
        program = self.start(*command, **more)
        _, output = program.communicate(timeout=HANG_SECONDS)
        assert program.returncode == 0, output
        self.said.extend(output.splitlines())

    def seen(self, labels: str = "") -> float:
        """Return the CPU seconds that the server reports for ``burn`` and its callees."""
        selector = f'{{service_name="{self.service}", {labels}}}'
        query = urlencode({"profile_type": CPU, "query": selector, "from": "now-30m"})
        status, body, _ = self.cluster.request("GET", f"/api/v1/flamegraph?{query}")
        assert status == 200, body
        graph = json.loads(body)
        rows = [row for level in graph["levels"] for row in zip(level[1::4], level[3::4], strict=True)]
        return sum(value for value, name in rows if graph["names"][name].endswith("burn")) / 1e9


def below_phlare_run(cluster: Cluster, service: str, *options: str) -> Profiled:
    """Return a ``Profiled`` that starts commands under `phlare run`."""
    url = f"http://127.0.0.1:{cluster.port}"
    return Profiled(cluster, service, (*PHLARE, "run", "--url", url, "--service", service, *options, "--"))


@dataclass(frozen=True)
class Script:
    """A program that ends by itself, right after its work."""

    arguments: tuple[str, ...]
    labels = ""

    def work(self, profiled: Profiled) -> float:
        """Run the script and return the CPU seconds of its work."""
        profiled.run(PYTHON, *self.arguments)
        return SECONDS


@dataclass(frozen=True)
class Server:
    """A web server that is terminated right after its requests."""

    command: tuple[str, ...]  #: the port or listen address is appended
    path: str  #: the amount of work is appended
    labels: str
    per_second: int = 1  #: units of that amount per CPU second

    def work(self, profiled: Profiled) -> float:
        """Start the server, send requests, and return the CPU seconds of their work."""
        port = free_port()
        place = str(port) if "uvicorn" in self.command else f"127.0.0.1:{port}"
        variables = {"DJANGO_SETTINGS_MODULE": "shop.settings", **MANY_SAMPLES}
        server = profiled.start(PYTHON, "-m", *self.command, place, **variables)

        def works(seconds: float) -> bool:
            with suppress(OSError):
                amount = f"{seconds * self.per_second:g}"
                urllib.request.urlopen(f"http://127.0.0.1:{port}{self.path}{amount}", timeout=HANG_SECONDS).close()
                return True
            return False

        try:
            wait_for(lambda: works(SECONDS / 4), f"{self.command} answers")
            for _ in range(3):
                assert works(SECONDS / 4)
        finally:
            server.terminate()
            server.communicate(timeout=HANG_SECONDS)
        return SECONDS


@dataclass(frozen=True)
class Worker:
    """A Celery prefork pool that is terminated right after its tasks."""

    application: str
    task: str
    database: int  #: a database of the cluster's Redis that only this worker's broker uses

    @property
    def labels(self) -> str:
        """The label matchers that select the task's samples."""
        return f'task="{self.task}", queue="orders"'

    def work(self, profiled: Profiled) -> float:
        """Start the worker, send tasks, and return the CPU seconds of their work."""
        broker = f"redis+socket://{redis_socket(profiled.cluster.data_dir)}?virtual_host={self.database}"
        variables = {"BROKER": broker, "SHOP_BROKER": broker}
        command = ("-m", "celery", "-A", self.application, "worker", "-Pprefork", "-c2", "-Qorders", "-lWARNING")
        worker = profiled.start(PYTHON, *command, **variables, **MANY_SAMPLES)
        send = f"app.send_task('{self.task}', [{SECONDS / 2}]).get(timeout=60)"
        try:
            subprocess.run(
                [PYTHON, "-c", f"from {self.application} import app; {send}; {send}"],
                env={**clean_environment(), "PYTHONPATH": PATHS, **variables},
                check=True,
                timeout=HANG_SECONDS,
            )
        finally:
            worker.terminate()
            worker.communicate(timeout=HANG_SECONDS)
        return SECONDS


def _script(kind: str) -> Script:
    return Script(("work.py", kind, str(SECONDS)))


_FLASK, _FASTAPI = ("web:flask_app()", "-w2", "-b"), ("uvicorn", "--factory", "web:fastapi_app", "--port")
_SHOP, _CART = 'route="/shop/<seconds>"', 'route="/cart/<int:milliseconds>", view="cart"'
WORKLOADS: dict[str, Script | Server | Worker] = {
    "script": _script("script"),
    "threads": _script("threads"),
    "short-threads": _script("short threads"),
    "forked-pool": _script("forked pool"),
    "spawned-pool": _script("spawned pool"),
    "terminated-pool": _script("terminated pool"),
    "fork": _script("fork"),
    "asyncio": _script("asyncio"),
    "gevent": _script("gevent"),
    "pytest": Script(("-m", "pytest", "-q", "-c", os.devnull, "web.py")),
    "notebook": Script(("notebook.py",)),
    "gunicorn": Server(("gunicorn", *_FLASK), "/shop/", _SHOP),
    "gunicorn-preload": Server(("gunicorn", "--preload", *_FLASK), "/shop/", _SHOP),
    "gunicorn-gevent": Server(("gunicorn", "-kgevent", "web:flask_app()", "-b"), "/shop/", _SHOP),
    "fastapi": Server(_FASTAPI, "/shop/", 'route="/shop/{seconds}"'),
    "fastapi-threads": Server(_FASTAPI, "/shop/threaded/", 'route="/shop/threaded/{seconds}"'),
    "celery": Worker("queue_tasks", "work.burn", 8),
    "django-gunicorn": Server(("gunicorn", "shop.wsgi", "-b"), "/cart/", _CART, 1000),
    "django-preload": Server(("gunicorn", "--preload", "shop.wsgi", "-b"), "/cart/", _CART, 1000),
    "django-uvicorn": Server(("uvicorn", "shop.asgi:application", "--port"), "/cart/", _CART, 1000),
    "django-async-view": Server(
        ("gunicorn", "shop.wsgi", "-b"), "/basket/", 'route="/basket/<int:milliseconds>"', 1000
    ),
    "django-celery": Worker("shop.celery", "shop.pay", 9),
}
