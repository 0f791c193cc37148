"""`phlare run`: all work of any Python program is in the flame graphs, in the functions that did it and by labels.

The programs are told how much of a processor to take, by its own clock.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import urllib.request
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlencode

import pytest

from phlareweb.data_dir import redis_socket
from tests.support.clients.toolchains import require
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment, free_port, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

PROGRAMS = Path(__file__).parent / "programs"
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SECONDS = 1.0
PYTHON = sys.executable
#: For parts of one second: in a program that was idle, the sampler may take no more than ten samples in it by default.
MANY_SAMPLES = {"PHLARE_AGENT_SAMPLE_RATE": "500"}


@pytest.fixture(scope="module")
def cluster(shared_cluster: Cluster) -> Cluster:
    return shared_cluster


def profiled(cluster: Cluster, service: str, *command: str, options: tuple[str, ...] = (), **more: str):
    """Start a command below `phlare run`."""
    url = f"http://127.0.0.1:{cluster.port}"
    paths = os.pathsep.join([str(PROGRAMS), str(PROGRAMS.parent / "project"), str(ROOT)])
    return subprocess.Popen(
        [PYTHON, "-m", "ingest.cli", "run", "--url", url, "--service", service, *options, "--", *command],
        cwd=PROGRAMS,
        env={**clean_environment(), "PYTHONPATH": paths, "WORK_SECONDS": str(SECONDS), **more},
        stderr=subprocess.PIPE,
        text=True,
    )


def functions(cluster: Cluster, selector: str, profile_type: str = CPU) -> dict[str, int]:
    """Return functions by their own values, the largest first, as `phlare top` does."""
    command = [PYTHON, "-m", "ingest.cli", "top", selector, "--type", profile_type, "--json"]
    url = f"http://127.0.0.1:{cluster.port}"
    told = subprocess.run([*command, "--url", url], cwd=ROOT, capture_output=True, text=True, timeout=60, check=True)
    return {one["name"]: one["self"] for one in json.loads(told.stdout)["functions"]}


def total(cluster: Cluster, selector: str, function: str = "burn") -> float:
    """Return the processor seconds of a function and what it calls."""
    query = urlencode({"profile_type": CPU, "query": selector, "from": "now-30m"})
    status, body, _ = cluster.request("GET", f"/api/v1/flamegraph?{query}")
    assert status == 200, body
    graph = json.loads(body)
    rows = [row for level in graph["levels"] for row in zip(level[1::4], level[3::4], strict=True)]
    return sum(value for value, name in rows if graph["names"][name].endswith(function)) / 1e9


@pytest.mark.parametrize(
    "kind",
    [
        "script",
        "threads",
        "short threads",
        "forked pool",
        "spawned pool",
        "fork",
        "terminated pool",
        "asyncio",
        "gevent",
    ],
)
def test_a_program_is_seen_with_its_children_and_last_seconds(cluster: Cluster, kind: str) -> None:
    service = f"run-{kind.replace(' ', '-')}"
    program = profiled(cluster, service, PYTHON, "work.py", kind, str(SECONDS))
    _, told = program.communicate(timeout=120)

    assert program.returncode == 0, told
    assert total(cluster, f'{{service_name="{service}"}}') == pytest.approx(SECONDS, rel=0.1)
    [line] = told.splitlines()  # the program says nothing, and the profiler one line
    assert service in line


def test_asyncio_tasks_have_their_shares(cluster: Cluster) -> None:
    profiled(cluster, "run-tasks", PYTHON, "work.py", "asyncio", str(SECONDS), **MANY_SAMPLES).communicate(timeout=120)

    assert total(cluster, '{service_name="run-tasks", task="much"}') == pytest.approx(0.75 * SECONDS, rel=0.15)


@pytest.mark.parametrize("command", [("-m", "pytest", "-q", "-c", os.devnull, "web.py"), ("notebook.py",)])
def test_tests_and_notebooks_are_programs_too(cluster: Cluster, command: tuple[str, ...]) -> None:
    service = f"run-{len(command)}"
    program = profiled(cluster, service, PYTHON, *command)
    _, told = program.communicate(timeout=120)

    assert program.returncode == 0, told
    assert total(cluster, f'{{service_name="{service}"}}') == pytest.approx(SECONDS, rel=0.1)


def test_a_program_may_start_its_profiler_itself(cluster: Cluster) -> None:
    url = f"http://127.0.0.1:{cluster.port}"
    code = (
        f"from phlareweb import agent; from work import burn; assert agent.start('run-code', {url!r}); burn({SECONDS})"
    )
    paths = f"{PROGRAMS}{os.pathsep}{ROOT}"
    subprocess.run([PYTHON, "-c", code], env={**clean_environment(), "PYTHONPATH": paths}, check=True, timeout=120)

    assert total(cluster, '{service_name="run-code"}') == pytest.approx(SECONDS, rel=0.1)


def test_nobody_but_the_server_is_called(cluster: Cluster, tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    watched = (
        require("strace"),
        "-f",
        "-e",
        "trace=connect",
        "-o",
        str(calls),
        PYTHON,
        "work.py",
        "forked pool",
        "0.2",
    )
    _, told = profiled(cluster, "run-calls", *watched).communicate(timeout=120)

    assert set(re.findall(r"htons\(([0-9]+)\)", calls.read_text("utf-8"))) == {str(cluster.port)}, told


def test_a_region_has_the_labels_that_the_program_gives_it(cluster: Cluster) -> None:
    program = profiled(cluster, "run-region", PYTHON, "work.py", "region", str(SECONDS), **MANY_SAMPLES)
    _, told = program.communicate(timeout=120)

    assert program.returncode == 0, told
    halves = [total(cluster, f'{{service_name="run-region", step="{step}"}}') for step in ("import", "export")]
    assert halves == pytest.approx([SECONDS / 2] * 2, rel=0.15)


#: Commands without the port behind them, the path that works, and the label of its samples.
SERVERS = {
    "gunicorn": (("gunicorn", "web:flask_app()", "-w2", "-b"), "/shop/", 'route="/shop/<seconds>"'),
    "gunicorn-preload": (
        ("gunicorn", "--preload", "web:flask_app()", "-w2", "-b"),
        "/shop/",
        'route="/shop/<seconds>"',
    ),
    "gunicorn-gevent": (("gunicorn", "-kgevent", "web:flask_app()", "-b"), "/shop/", 'route="/shop/<seconds>"'),
    "uvicorn": (("uvicorn", "--factory", "web:fastapi_app", "--port"), "/shop/", 'route="/shop/{seconds}"'),
    "uvicorn-threads": (
        ("uvicorn", "--factory", "web:fastapi_app", "--port"),
        "/shop/threaded/",
        'route="/shop/threaded/{seconds}"',
    ),
    "django": (("gunicorn", "shop.wsgi", "-b"), "/cart/", 'route="/cart/<int:milliseconds>", view="cart"'),
    "django-uvicorn": (
        ("uvicorn", "shop.asgi:application", "--port"),
        "/cart/",
        'route="/cart/<int:milliseconds>", view="cart"',
    ),
    "django-async-view": (("gunicorn", "shop.wsgi", "-b"), "/basket/", 'route="/basket/<int:milliseconds>"'),
    "django-preload": (("gunicorn", "--preload", "shop.wsgi", "-b"), "/cart/", 'route="/cart/<int:milliseconds>"'),
}


@pytest.mark.parametrize("name", SERVERS)
def test_requests_of_a_server_are_seen_by_their_route(cluster: Cluster, name: str) -> None:
    command, path, labels = SERVERS[name]
    port, service = free_port(), f"run-{name}"
    place = str(port) if "uvicorn" in name else f"127.0.0.1:{port}"
    variables = {"DJANGO_SETTINGS_MODULE": "shop.settings", **MANY_SAMPLES}
    server = profiled(cluster, service, PYTHON, "-m", *command, place, **variables)
    in_all = 0.0

    def works(amount: float) -> bool:
        nonlocal in_all
        asked = str(round(amount * 1000)) if "django" in name else str(amount)
        with suppress(OSError):
            urllib.request.urlopen(f"http://127.0.0.1:{port}{path}{asked}", timeout=60).close()
            in_all += amount
            return True
        return False

    try:
        wait_for(lambda: works(0.1), 60, f"{name} answers")
        for _ in range(3):
            assert works(SECONDS / 3)
    finally:
        server.terminate()
        server.communicate(timeout=60)
    seen = total(cluster, f'{{service_name="{service}", {labels}}}')
    assert seen == pytest.approx(in_all, rel=0.1)


@pytest.mark.parametrize("application", ["queue_tasks", "shop.celery"])
def test_tasks_of_a_prefork_pool_are_seen_by_their_names(cluster: Cluster, application: str) -> None:
    service = f"run-{application}"
    task = {"queue_tasks": "work.burn", "shop.celery": "shop.pay"}[application]
    broker = f"redis+socket://{redis_socket(cluster.data_dir)}?virtual_host={8 + len(application) % 2}"
    variables = {"BROKER": broker, "SHOP_BROKER": broker}
    command = (PYTHON, "-m", "celery", "-A", application, "worker", "-Pprefork", "-c2", "-Qorders", "-lWARNING")
    worker = profiled(cluster, service, *command, **variables, **MANY_SAMPLES)
    paths = os.pathsep.join([str(PROGRAMS), str(PROGRAMS.parent / "project"), str(ROOT)])
    send = f"from {application} import app; [app.send_task('{task}', [0.5]).get(timeout=60) for _ in range(2)]"
    try:
        subprocess.run(
            [PYTHON, "-c", send],
            env={**clean_environment(), "PYTHONPATH": paths, "RESULTS": broker, **variables},
            check=True,
            timeout=90,
        )
    finally:
        worker.terminate()
        worker.communicate(timeout=60)
    seen = total(cluster, f'{{service_name="{service}", task="{task}", queue="orders"}}')
    assert seen == pytest.approx(1.0, rel=0.1)


@pytest.mark.parametrize(
    ("kind", "profile_type", "function"),
    [
        ("allocating", "memory:alloc_space:bytes:space:bytes", "allocate"),
        ("leaking", "memory:inuse_space:bytes:space:bytes", "leak"),
        ("locking", "mutex:delay:nanoseconds:contentions:count", "wait_in_line"),
    ],
)
def test_what_allocates_leaks_or_waits_is_the_first_of_its_type(
    cluster: Cluster, kind: str, profile_type: str, function: str
) -> None:
    options = () if kind == "locking" else ("--memory",)
    # What leaks is in use until the program ends, not after.
    variables = {"PHLARE_AGENT_UPLOAD_SECONDS": "1"}
    program = profiled(cluster, f"run-{kind}", PYTHON, "work.py", kind, "3", options=options, **variables)
    program.communicate(timeout=120)

    first = next(iter(functions(cluster, f'{{service_name="run-{kind}"}}', profile_type)))
    assert function in first
