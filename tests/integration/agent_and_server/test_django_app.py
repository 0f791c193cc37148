"""Profiling of a Django project that adds ``phlareweb.agent`` and sets PHLARE_AGENT_URL.

Its views and tasks appear in the flame graphs under every forking server.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode

import pytest

from phlareweb.host.data_dir import redis_socket
from tests.support.cases import all_for_release_but
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment, free_port
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

PROJECT = Path(__file__).parents[1] / "agent" / "project"
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
#: The CPU time of a request. Long enough that the sampler catches some of it, however busy the machine is.
BURN_MS = 400


@pytest.fixture(scope="module")
def cluster(shared_cluster: Cluster) -> Cluster:
    return shared_cluster


def environment(cluster: Cluster, service: str, **more: str) -> dict[str, str]:
    """Return a profiled project's environment. The agent needs only the URL; the rest makes the test fast and exact."""
    return {
        **clean_environment(),
        "PYTHONPATH": f"{PROJECT}{os.pathsep}{ROOT}",
        "DJANGO_SETTINGS_MODULE": "shop.settings",
        "PHLARE_AGENT_URL": f"http://127.0.0.1:{cluster.port}",
        "PHLARE_AGENT_APPLICATION": service,
        "PHLARE_AGENT_RELEASE": "1.2.3",
        "PHLARE_AGENT_ENVIRONMENT": "test",
        "PHLARE_AGENT_UPLOAD_SECONDS": "1",
        **more,
    }


@contextmanager
def running(command: list[str], environment: dict[str, str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Run a server for the duration of the ``with`` block, then stop it with SIGTERM as a service manager does."""
    with log.open("wb") as output:
        process = subprocess.Popen(command, cwd=PROJECT, env=environment, stdout=output, stderr=subprocess.STDOUT)
    try:
        yield process
        process.terminate()
        process.wait(HANG_SECONDS)
    finally:
        process.kill()
        process.wait(HANG_SECONDS)


def fetch(url: str) -> str:
    with urllib.request.urlopen(url, timeout=HANG_SECONDS) as response:
        return str(response.read().decode())


def is_up(url: str) -> bool:
    try:
        fetch(url)
    except urllib.error.URLError, OSError:
        return False
    return True


def totals(cluster: Cluster, selector: str, profile_type: str = CPU) -> dict[str, int]:
    """Return the total of each function in the flame graph of the last 30 minutes."""
    query = urlencode({"profile_type": profile_type, "query": selector, "from": "now-30m"})
    status, body, _ = cluster.request("GET", f"/api/v1/flamegraph?{query}")
    assert status == 200, body
    graph = json.loads(body)
    found: dict[str, int] = {}
    for level in graph["levels"]:
        for total, name in zip(level[1::4], level[3::4], strict=True):
            found[graph["names"][name]] = found.get(graph["names"][name], 0) + total
    return found


def label_values(cluster: Cluster, name: str, selector: str) -> set[str]:
    status, body, _ = cluster.request("GET", f"/api/v1/labels/{name}/values?{urlencode({'query': selector})}")
    assert status == 200, body
    return set(json.loads(body)["names"])


def gunicorn(port: int, *options: str) -> list[str]:
    return [sys.executable, "-m", "gunicorn", "shop.wsgi", "-w", "2", "-b", f"127.0.0.1:{port}", *options]


def uwsgi(port: int, *options: str) -> list[str]:
    program = Path(sys.executable).parent / "uwsgi"
    return [str(program), "--http-socket", f"127.0.0.1:{port}", "--module", "shop.wsgi", "--master", "--processes", "2",
            "--die-on-term", "--enable-threads", *options]  # fmt: skip


SERVERS = {
    "gunicorn": lambda port: gunicorn(port),
    "gunicorn that loads before it forks": lambda port: gunicorn(port, "--preload"),
    "gunicorn with threads": lambda port: gunicorn(port, "--threads", "4"),
    "uwsgi that forks after loading": lambda port: uwsgi(port),
}


@pytest.mark.parametrize("server", all_for_release_but(SERVERS, "gunicorn"))
def test_requests_are_labelled_with_view_and_route(cluster: Cluster, tmp_path: Path, server: str) -> None:
    service, port = f"shop-{list(SERVERS).index(server)}", free_port()
    address = f"http://127.0.0.1:{port}"
    with running(SERVERS[server](port), environment(cluster, service), tmp_path / "server.log"):
        wait_for(lambda: is_up(f"{address}/cart/1"), f"{server} answers (see {tmp_path})")
        selector = f'{{service_name="{service}", route="/cart/<int:milliseconds>", view="cart"}}'

        def is_seen() -> bool:
            fetch(f"{address}/cart/{BURN_MS}")
            return totals(cluster, selector).get("burn", 0) > 0

        wait_for(is_seen, "the view is in the flame graph")
    assert label_values(cluster, "release", f'{{service_name="{service}"}}') == {"1.2.3"}
    assert label_values(cluster, "environment", f'{{service_name="{service}"}}') == {"test"}
    assert "delivery" not in totals(cluster, selector)


@pytest.mark.release
def test_source_lines_link_to_the_repository_at_the_running_revision(cluster: Cluster, tmp_path: Path) -> None:
    port = free_port()
    address = f"http://127.0.0.1:{port}"
    source = {"PHLARE_AGENT_REPOSITORY": "https://github.com/acme/shop", "PHLARE_AGENT_REVISION": "3f2a9c1"}
    parameters = urlencode({"profile_type": CPU, "query": '{service_name="shop-source"}', "function": "burn"})
    with running(gunicorn(port), environment(cluster, "shop-source", **source), tmp_path / "server.log"):
        wait_for(lambda: is_up(f"{address}/cart/1"), f"the server answers (see {tmp_path})")

        def addresses() -> set[str]:
            fetch(f"{address}/cart/{BURN_MS}")
            _, body, _ = cluster.request("GET", f"/api/v1/function?{parameters}")
            return {line["url"] for line in json.loads(body)["lines"]}

        wait_for(addresses, "the function has lines")
        found = addresses()
    lines = (PROJECT / "shop" / "urls.py").read_text("utf-8").splitlines()
    first = lines.index(next(line for line in lines if line.startswith("def burn"))) + 1
    pages = {f"https://github.com/acme/shop/blob/3f2a9c1/shop/urls.py#L{line}" for line in range(first, first + 9)}
    assert found
    assert found <= pages


@pytest.mark.release
def test_pending_samples_are_uploaded_when_the_process_stops(cluster: Cluster, tmp_path: Path) -> None:
    service, port = "shop-last", free_port()
    variables = environment(cluster, service, PHLARE_AGENT_UPLOAD_SECONDS="300")
    with running(gunicorn(port), variables, tmp_path / "server.log"):
        wait_for(lambda: is_up(f"http://127.0.0.1:{port}/cart/1"), "gunicorn answers")
        for _ in range(5):
            fetch(f"http://127.0.0.1:{port}/cart/{BURN_MS}")
    wait_for(lambda: totals(cluster, f'{{service_name="{service}"}}').get("burn", 0) > 0, "what it did is there")


@pytest.mark.release
def test_wall_clock_profiles_include_waiting_time(cluster: Cluster, tmp_path: Path) -> None:
    service, port = "shop-wall", free_port()
    variables = environment(cluster, service, PHLARE_AGENT_CLOCK="wall")
    selector = f'{{service_name="{service}", __clock__="wall", route="/delivery/<int:milliseconds>"}}'
    with running(gunicorn(port), variables, tmp_path / "server.log"):
        wait_for(lambda: is_up(f"http://127.0.0.1:{port}/cart/1"), "gunicorn answers")

        def is_seen() -> bool:
            fetch(f"http://127.0.0.1:{port}/delivery/{BURN_MS}")
            return totals(cluster, selector).get("wait", 0) > 0

        wait_for(is_seen, "waiting is in the flame graph")


@pytest.mark.release
def test_tasks_of_a_prefork_pool_are_labelled_with_name_and_queue(cluster: Cluster, tmp_path: Path) -> None:
    service = "shop-tasks"
    broker = f"redis+socket://{redis_socket(cluster.data_dir)}?virtual_host=9"
    variables = environment(cluster, service, SHOP_BROKER=broker)
    command = [
        sys.executable,
        "-m",
        "celery",
        "-A",
        "shop.celery",
        "worker",
        "-P",
        "prefork",
        "-c",
        "2",
        "-Q",
        "orders",
    ]
    selector = f'{{service_name="{service}", task="shop.pay", queue="orders"}}'
    send = f"from shop.celery import pay; pay.delay({BURN_MS / 1000})"
    with running(command, variables, tmp_path / "worker.log"):

        def is_seen() -> bool:
            subprocess.run([sys.executable, "-c", send], cwd=PROJECT, env=variables, check=True, timeout=HANG_SECONDS)
            time.sleep(BURN_MS / 1000)
            return totals(cluster, selector).get("pay", 0) > 0

        wait_for(is_seen, f"the task is in the flame graph (see {tmp_path})")


def test_the_agent_is_disabled_when_phlare_agent_url_is_empty(tmp_path: Path, cluster: Cluster) -> None:
    variables = {**environment(cluster, "shop-off"), "PHLARE_AGENT_URL": ""}
    output = subprocess.run(
        [sys.executable, "-c", "import sys, shop.wsgi; from django.conf import settings; "
         "print(settings.MIDDLEWARE, 'phlareweb.agent._native' in sys.modules)"],
        cwd=PROJECT, env=variables, capture_output=True, text=True, timeout=HANG_SECONDS, check=True,
    )  # fmt: skip
    assert output.stdout.strip() == "['django.middleware.common.CommonMiddleware'] False"
