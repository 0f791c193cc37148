"""Servers and queue workers under partial load, whose handlers in ``programs/measured.py`` measure themselves."""

from __future__ import annotations

import json
import subprocess
import sys
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import cycle
from pathlib import Path

import celery
import rq

from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver, environment
from tests.support.cluster.cluster import free_port
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.waiting import HANG_SECONDS, wait_for

#: The mean CPU time of the two handlers.
_REQUEST_SECONDS = 0.009
_UWSGI = ("uwsgi", "--master", "--die-on-term", "--processes", "2", "--module", "measured:django_app()")
#: Commands in the environment's ``bin`` folder, without their last argument, the listen address.
WEB_SERVERS = {
    "gunicorn": ("gunicorn", "measured:django_app()", "--workers", "2", "--bind"),
    "gunicorn-threads": ("gunicorn", "measured:django_app()", "--threads", "4", "--bind"),
    "uwsgi": (*_UWSGI, "--http-socket"),
    "uwsgi-threads": (*_UWSGI, "--threads", "3", "--http-socket"),
    "uvloop": ("uvicorn", "--factory", "measured:fastapi_app", "--loop", "uvloop", "--port"),
}
SERVICES = (*WEB_SERVERS, "celery", "rq")

Call = Callable[[str], object]


def shown_shares(
    receiver: ProfileReceiver, service: str, folder: Path, seconds: float, load: float, skipped_seconds: float = 0
) -> dict[str, float]:
    """Run ``seconds`` of handlers at a share ``load`` of a core, then stop the service with SIGTERM.

    Before that, the service runs for ``skipped_seconds``, and what it has uploaded by then does not count.

    Return shown divided by measured CPU time: for each function, and for each route or task. Asserts that the call
    counts are exact, so the ratio of a route also applies to its CPU time per call. The figure "per call" includes
    the framework's work. It is compared with the handler's time in Django, and with the whole route's time in FastAPI,
    which also sends the response within the route.
    """
    costs = folder / "costs"
    costs.touch()
    _route_costs(costs).touch()
    count = round(seconds / _REQUEST_SECONDS)
    serve = _web_server if service in WEB_SERVERS else _queue_worker
    with serve(receiver, service, costs) as call:
        handlers, sent = cycle(("cart", "search")), 0

        def send() -> None:
            call(next(handlers))
            time.sleep(_REQUEST_SECONDS * (1 / load - 1))

        end = time.monotonic() + skipped_seconds
        while time.monotonic() < end:
            if costs.read_bytes().count(b"\n") >= sent:
                send()
                sent += 1
            else:  # a slow queue worker must not begin the measurement with a backlog
                time.sleep(_REQUEST_SECONDS)
        first_sample = len(receiver.samples) if skipped_seconds else 0
        for _ in range(count):
            send()
        wait_for(lambda: costs.read_bytes().count(b"\n") >= sent + count, f"{service} has done its work")
    wait_for(lambda: receiver.total("calls") >= costs.read_bytes().count(b"\n"), "all calls arrive")
    skipped_calls = receiver.total("calls")
    del receiver.samples[:first_sample]
    skipped_calls -= receiver.total("calls")

    by_function: Counter[str] = Counter()
    by_handler: Counter[str] = Counter()
    calls: Counter[str] = Counter()
    for handler, functions in map(json.loads, costs.read_text("utf-8").splitlines()[skipped_calls:]):
        by_function.update(functions)
        by_handler[handler] += sum(functions.values())
        calls[handler] += 1

    by_route: Counter[str] = Counter()
    for handler, true in map(json.loads, _route_costs(costs).read_text("utf-8").splitlines()[skipped_calls:]):
        by_route[handler] += true

    shares: dict[str, float] = dict.fromkeys(by_function, 0.0)
    for handler, true in by_handler.items():
        label, value = ("route", f"/{handler}") if service in WEB_SERVERS else ("task", f"measured.{handler}")
        assert skipped_calls or receiver.total("calls", **{label: value}) == calls[handler]
        for function, function_seconds in by_function.items():
            shares[function] += receiver.estimated_cpu_seconds(function, **{label: value}) / function_seconds
        shares[value] = receiver.estimated_cpu_seconds("compute", **{label: value}) / true
        if service in WEB_SERVERS:
            shares[f"{value} per call"] = receiver.cpu_seconds(route=value) / by_route.get(handler, true)
    return shares


def _route_costs(costs: Path) -> Path:
    return costs.with_name("route-costs")


@contextmanager
def _running(receiver: ProfileReceiver, command: Sequence[str], costs: Path, **variables: str) -> Iterator[None]:
    log = costs.with_name("service.log")
    with log.open("wb") as output:
        process = subprocess.Popen(
            [*receiver.phlare_run(), str(Path(sys.executable).with_name(command[0])), *command[1:]],
            cwd=PROGRAMS,
            env=environment(COSTS=str(costs), ROUTE_COSTS=str(_route_costs(costs)), **variables),
            stdout=output,
            stderr=subprocess.STDOUT,
        )
    try:
        yield
        process.terminate()
        process.wait(HANG_SECONDS)
    finally:
        process.kill()
        process.wait()


@contextmanager
def _web_server(receiver: ProfileReceiver, service: str, costs: Path) -> Iterator[Call]:
    port = free_port()

    def call(handler: str) -> None:
        urllib.request.urlopen(f"http://127.0.0.1:{port}/{handler}", timeout=HANG_SECONDS).close()

    def responds() -> bool:
        with suppress(OSError):
            call("search")
            return True
        return False

    with _running(receiver, [*WEB_SERVERS[service], str(port) if service == "uvloop" else f"127.0.0.1:{port}"], costs):
        wait_for(responds, f"{service} responds (see {costs.parent})")
        yield call


@contextmanager
def _queue_worker(receiver: ProfileReceiver, service: str, costs: Path) -> Iterator[Call]:
    with (
        QueueRedis() as broker,
        broker.client() as client,
        celery.Celery(broker=broker.url, set_as_current=False) as app,
    ):
        if service == "rq":
            queue = rq.Queue(connection=client)
            with _running(receiver, ["rq", "worker", "--url", broker.url, "-w", "rq_workers.Worker"], costs):
                yield lambda handler: queue.enqueue(f"measured.{handler}")
        else:
            with _running(receiver, ["celery", "-A", "measured", "worker", "-c2"], costs, BROKER=broker.url):
                yield lambda handler: app.send_task(f"measured.{handler}")
