"""Real servers report the number of their workers, crashes at boot, timeouts and orderly stops."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import psutil
import pytest

from tests.integration.agent.receiver import ProfileReceiver, environment
from tests.support.agent.containers import CONTAINER
from tests.support.agent.uploaders import uploader_of
from tests.support.cases import for_release
from tests.support.cluster.cluster import free_port
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

GUNICORN = "-m gunicorn --no-control-socket -b 127.0.0.1:{port} shop:app"
UVICORN = "-m uvicorn --port {port} shop:app"
CELERY = "-m celery -A shop worker --without-mingle --without-gossip"
UWSGI = "uwsgi_python3 --die-on-term --http-socket 127.0.0.1:{port} --module shop:app --processes 2 --threads 2"
SHOP = """
import signal, sys, time
def hang(): time.sleep(200)
def app(environ, start_response):
    began = time.monotonic()
    if environ["PATH_INFO"] == "/hang": hang()
    time.sleep(0.5)
    start_response("200 OK", [])
    return [str(time.monotonic() - began).encode()]
if __name__ == "__main__":
    from wsgiref.simple_server import make_server
    make_server("127.0.0.1", int(sys.argv[1]), app).serve_forever()
"""
JOINT_CRASH = """\
import glob, os, signal, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
open(f"{os.getpid()}.booted", "w").close()
while len(glob.glob("*.booted")) < 2: time.sleep(0.01)
import missing
"""
LIFESPAN = """\
async def app(scope, receive, send):
    try: {}["DATABASE_URL"]
    except KeyError: await send({"type": "lifespan.startup.failed"}); raise
"""
TASKS = """
import celery, celery.signals, time
app = celery.Celery(broker="memory://")
@app.task(time_limit=4)
def hang(): time.sleep(30)
celery.signals.worker_ready.connect(lambda **_: hang.delay(), weak=False)
"""


@contextmanager
def serving(receiver: ProfileReceiver, folder: Path, arguments: str, source: str) -> Iterator[int]:
    """Run a server, and then stop it. Celery is killed, because it hangs if SIGTERM arrives as it replaces a worker."""
    (folder / "shop.py").write_text(source)
    port = free_port()
    command = [*receiver.phlare_run(), *[sys.executable] * arguments.startswith("-m")]
    command += arguments.format(port=port).split()
    variables = environment(PHLARE_AGENT_UPLOAD_SECONDS="1")
    with subprocess.Popen(command, cwd=folder, env=variables, process_group=0) as server:
        try:
            yield port
        finally:
            if arguments.startswith(CELERY):
                os.killpg(server.pid, signal.SIGKILL)
            else:
                server.terminate()


def deaths(receiver: ProfileReceiver) -> list[tuple[str, ...]]:
    return [sample.functions[:2] for sample in receiver.select("deaths") if sample.value]


def workers(receiver: ProfileReceiver, pool: str) -> int:
    samples = receiver.select("capacity", worker_pool=pool)
    return sum({sample.labels["process"]: int(sample.functions[0]) for sample in samples if sample.value}.values())


@pytest.mark.parametrize(
    ("arguments", "source", "ending", "exception"),
    [
        (GUNICORN, "\nimport missing_helpers", "exit status 3", "ModuleNotFoundError"),
        (f"{GUNICORN} --preload", "\nraise RuntimeError", "exit status 1", "RuntimeError"),
        (UVICORN, "\ndef broken(:", "exit status 1", "SyntaxError"),
        (UVICORN, LIFESPAN, "exit status 3", "KeyError"),
        (CELERY, "\n{}['BROKER']", "exit status 2", "KeyError"),
    ],
    ids=["gunicorn", "preload", "uvicorn", "lifespan", "celery"],
)
def test_a_crash_at_boot_is_one_death_with_its_exception_and_line(
    receiver: ProfileReceiver, tmp_path: Path, arguments: str, source: str, ending: str, exception: str
) -> None:
    (tmp_path / "shop.py").write_text(source)
    command = [*receiver.phlare_run(), sys.executable, *arguments.format(port=free_port()).split()]

    subprocess.run(command, cwd=tmp_path, env=environment(), timeout=HANG_SECONDS)
    wait_for(lambda: deaths(receiver), "the death arrives")

    assert deaths(receiver) == [(ending, exception)]
    assert [sample.lines[2] for sample in receiver.select("deaths") if sample.value] == [2]
    assert receiver.total("heartbeats", "stopped") == 0


def test_an_uploader_that_lags_still_reports_the_exceptions_of_dead_workers(
    receiver: ProfileReceiver, tmp_path: Path
) -> None:
    (tmp_path / "shop.py").write_text(JOINT_CRASH)
    (tmp_path / "gunicorn.conf.py").write_text("def when_ready(server): open('ready', 'w').close(); input()")
    command = [*receiver.phlare_run(), sys.executable, *GUNICORN.format(port=free_port()).split(), "--workers=2"]

    def count_dead_workers() -> int:
        return sum(not psutil.pid_exists(int(marker.stem)) for marker in tmp_path.glob("*.booted"))

    with subprocess.Popen(command, cwd=tmp_path, env=environment(), stdin=subprocess.PIPE, bufsize=0) as master:
        wait_for((tmp_path / "ready").exists, "the master is about to fork")
        uploader = uploader_of(psutil.Process(master.pid))
        uploader.suspend()
        try:
            master.stdin.write(b"\n")
            wait_for(lambda: count_dead_workers() == 2, "both workers have crashed")
        finally:
            uploader.resume()
    wait_for(lambda: deaths(receiver), "the deaths arrive")

    assert {exception for _, exception in deaths(receiver)} == {"ModuleNotFoundError"}
    assert receiver.total("deaths") == 2


def test_busy_time_is_the_time_in_requests_and_a_stop_is_no_death(receiver: ProfileReceiver, tmp_path: Path) -> None:
    with serving(receiver, tmp_path, f"{GUNICORN} --workers 2 --threads 3", SHOP) as port:
        wait_for(lambda: workers(receiver, "web") == 6, "the idle workers are counted")
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=HANG_SECONDS) as response:
            seconds = float(response.read())
        wait_for(lambda: receiver.total("heartbeats", "serving"), "the master reports the request")
    wait_for(lambda: receiver.total("heartbeats", "stopped") == 1, "the stop arrives")

    assert seconds * 1e9 <= receiver.total("busy") == receiver.total("duration", __name__="calls")
    assert deaths(receiver) == []


def test_a_worker_that_gunicorn_times_out_is_a_death_in_its_call(receiver: ProfileReceiver, tmp_path: Path) -> None:
    with serving(receiver, tmp_path, f"{GUNICORN} --timeout 10", SHOP) as port:
        wait_for(lambda: workers(receiver, "web") == 1, "the worker runs")
        with socket.create_connection(("127.0.0.1", port)) as client:
            client.sendall(b"GET /hang HTTP/1.0\r\n\r\n")
            wait_for(lambda: deaths(receiver), "the death arrives")

    assert (deaths(receiver), receiver.total("failures")) == ([("timed out", "hang")], 1)


def test_a_task_beyond_its_hard_time_limit_is_a_death(receiver: ProfileReceiver, tmp_path: Path) -> None:
    with serving(receiver, tmp_path, f"{CELERY} --concurrency 2", TASKS):
        wait_for(lambda: deaths(receiver), "the death arrives")

        assert (deaths(receiver), workers(receiver, "queue celery")) == ([("timed out", "hang")], 2)
        assert receiver.total("busy", "hang") > 2e9


@pytest.mark.release
def test_the_capacity_of_a_pool_that_scales_is_its_maximum(receiver: ProfileReceiver, tmp_path: Path) -> None:
    with serving(receiver, tmp_path, f"{CELERY} --autoscale 8,1", TASKS):
        wait_for(lambda: receiver.total("busy", "hang") and workers(receiver, "queue celery"), "the task runs")

        assert workers(receiver, "queue celery") == 8


@pytest.mark.skipif(not shutil.which("uwsgi_python3"), reason="needs Debian's uwsgi-plugin-python3")
@pytest.mark.parametrize("options", ["--master", *for_release("--master --lazy-apps")])
def test_the_uwsgi_program_reports_its_workers(receiver: ProfileReceiver, tmp_path: Path, options: str) -> None:
    with serving(receiver, tmp_path, f"{UWSGI} {options}", SHOP) as port:
        wait_for(lambda: workers(receiver, "web") == 4, "the idle workers are counted")
        urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=HANG_SECONDS).close()
        wait_for(lambda: receiver.total("wall", "app"), "the request is sampled")

    assert deaths(receiver) == []


ASGI = """
import asyncio
async def app(scope, receive, send):
    if scope["type"] == "http":
        await asyncio.sleep(200 * (scope["path"] == "/hang"))
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body"})
"""
#: Like tini: it forwards SIGTERM, and exits with its child.
INIT = """
import os, signal, sys
child = os.spawnvp(os.P_NOWAIT, sys.argv[1], sys.argv[1:])
signal.signal(signal.SIGTERM, lambda number, _: os.kill(child, number))
os.waitpid(child, 0)
os._exit(0)
"""


@contextmanager
def contained(
    receiver: ProfileReceiver, folder: Path, arguments: str, source: str, **variables: str
) -> Iterator[tuple[subprocess.Popen, int]]:
    """Yield a container and its port. It is killed at the end."""
    (folder / "shop.py").write_text(source)
    port = free_port()
    command = [*CONTAINER, sys.executable, "-c", INIT, *receiver.phlare_run(), sys.executable]
    variables = environment(PHLARE_AGENT_UPLOAD_SECONDS="1", **variables)
    with subprocess.Popen([*command, *arguments.format(port=port).split()], cwd=folder, env=variables) as container:
        try:
            yield container, port
        finally:
            container.kill()


def stop(container: subprocess.Popen) -> None:
    os.kill(int(Path(f"/proc/{container.pid}/task/{container.pid}/children").read_text()), signal.SIGTERM)


def send_request(port: int, path: str) -> socket.socket:
    client = socket.socket()
    wait_for(lambda: client.connect_ex(("127.0.0.1", port)) == 0, "the server listens")
    client.sendall(f"GET {path} HTTP/1.1\r\nHost: shop\r\n\r\n".encode())
    return client


def last_heartbeat(receiver: ProfileReceiver) -> str:
    return max((sample.time_ns, sample.functions[0]) for sample in receiver.select("heartbeats") if sample.value)[1]


def test_uvicorn_below_an_init_reports_its_stop_and_its_last_request(receiver: ProfileReceiver, tmp_path: Path) -> None:
    with contained(receiver, tmp_path, UVICORN, ASGI) as (container, port), send_request(port, "/") as client:
        assert client.recv(12) == b"HTTP/1.1 200"
        stop(container)
        container.wait(HANG_SECONDS)

    assert (last_heartbeat(receiver), receiver.total("calls", __name__="calls")) == ("stopped", 1)


@pytest.mark.parametrize(
    ("arguments", "source"),
    [
        (UVICORN, ASGI),
        *for_release(
            (f"{UVICORN} --workers 2", ASGI), (GUNICORN, SHOP), (f"{CELERY} -c 1", TASKS.replace("=4", "=99"))
        ),
    ],
    ids=["uvicorn", "uvicorn's workers", "gunicorn", "celery"],
)
def test_a_stop_is_reported_while_calls_still_drain(
    receiver: ProfileReceiver, tmp_path: Path, arguments: str, source: str
) -> None:
    with (
        contained(receiver, tmp_path, arguments, source, C_FORCE_ROOT="1") as (container, port),
        send_request(port, "/hang") if "{port}" in arguments else nullcontext(),
    ):
        wait_for(lambda: receiver.total("samples", __name__="running_calls"), "the call runs")
        stop(container)
        wait_for(lambda: receiver.total("heartbeats", "stopped"), "the stop arrives")
        assert container.poll() is None

    assert last_heartbeat(receiver) == "stopped"


@pytest.mark.parametrize(
    ("arguments", "variables", "is_transient"),
    [
        (GUNICORN, {}, False),
        (GUNICORN, {"K_SERVICE": "shop"}, True),
        ("-m shop {port}", {}, True),
    ],
    ids=["ordinary", "Cloud Run", "no handler of SIGTERM"],
)
def test_a_server_says_if_its_silence_would_prove_nothing(
    receiver: ProfileReceiver, tmp_path: Path, arguments: str, variables: dict[str, str], is_transient: bool
) -> None:
    with contained(receiver, tmp_path, arguments, SHOP, **variables) as (_, port), send_request(port, "/"):
        wait_for(lambda: receiver.total("calls", __name__="calls"), "the request arrives")
        sent = receiver.total("heartbeats")
        wait_for(lambda: receiver.total("heartbeats") > sent, "another heartbeat arrives")

    assert (last_heartbeat(receiver) == "transient") == is_transient
