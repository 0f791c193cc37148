"""Real servers hang, crash and are killed. The client's own ledger says what the profiler must report."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import celery
import pytest

from phlareweb.agent.delivery.cgroups import locate_cgroup
from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver, ReceivedSample, environment
from tests.support.cases import all_for_release_but, for_release
from tests.support.cluster.cluster import free_port
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

_GUNICORN = "gunicorn --preload --timeout 0 --bind ADDRESS"
#: Three of them replace their worker after every few calls.
SERVERS = {
    "sync": f"{_GUNICORN} --max-requests 3 faulty:wsgi()",
    "threads": f"{_GUNICORN} --threads 2 faulty:wsgi()",
    "uvicorn": f"{_GUNICORN} --worker-class uvicorn.workers.UvicornWorker faulty:asgi()",
    "uwsgi": "uwsgi --master --die-on-term --max-requests 3 --min-worker-lifetime 0 --module faulty:wsgi() "
    "--http-socket ADDRESS",
    "celery": "celery -A faulty worker -c1 --max-tasks-per-child 3 --without-mingle --without-gossip",
}
FAULT_LINES = {
    match[1]: number
    for number, line in enumerate((PROGRAMS / "faulty.py").read_text("utf-8").splitlines(), 1)
    if (match := re.search(r"# fault: (\w+)", line))
}
#: Older kernels show an exit status only until the parent has collected it.
KNOWS_STATUS = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 15)
SIGKILL = {"signal SIGKILL"} | (set() if KNOWS_STATUS else {"unknown"})


class Client:
    """Calls a server's handlers, and records the outcome of each call."""

    def __init__(self, send: Callable[[str], object], pool: ThreadPoolExecutor, pids: Path) -> None:
        self._send, self._pool, self._pids = send, pool, pids
        self._calls: list[tuple[str, Future[object]]] = []

    def start(self, handler: str) -> Future[object]:
        self._calls.append((f"/{handler}", future := self._pool.submit(self._send, f"/{handler}")))
        return future

    def succeed(self, times: int) -> None:
        for _ in range(times):
            self.start("ok").result()

    def kill_worker_of(self, handler: str) -> None:
        os.kill(int((self._pids / handler).read_text()), signal.SIGKILL)

    def ledger(self) -> Counter[tuple[str, str]]:
        return Counter(
            (name, "running" if not future.done() else "failed" if future.exception() else "finished")
            for name, future in self._calls
        )


def reported(receiver: ProfileReceiver) -> Counter[tuple[str, str]]:
    """Return the profiler's counterpart of :meth:`Client.ledger`."""
    latest_ns = max((sample.time_ns for sample in receiver.select("inuse_resident_space")), default=0)
    counts: Counter[tuple[str, str]] = Counter()
    for sample in receiver.select("calls"):
        counts[handler_of(sample), "finished"] += sample.value
    for sample in receiver.select("failures"):
        counts[handler_of(sample), "finished"] -= sample.value
        counts[handler_of(sample), "failed"] += sample.value
    for sample in receiver.select("samples", __name__="running_calls"):
        counts[handler_of(sample), "running"] += sample.value * (sample.time_ns == latest_ns)
    return +counts


def handler_of(sample: ReceivedSample) -> str:
    return sample.labels.get("route") or sample.labels.get("task", "")


def fault_of(sample: ReceivedSample) -> str:
    """Return the fault whose line is in the stack, if the sample also has that handler's label."""
    frames = set(zip(sample.functions, sample.lines, strict=True))
    name = handler_of(sample)[1:]
    return name if (name, FAULT_LINES.get(name)) in frames else f"{name}: {sample.functions[:3]} {sample.lines[:3]}"


def causes(receiver: ProfileReceiver, sample_type: str) -> list[tuple[str, str]]:
    """Return the fault and the leaf of each death or failure."""
    samples = [sample for sample in receiver.select(sample_type) for _ in range(sample.value)]
    return sorted((fault_of(sample), sample.functions[0].removeprefix("process ended: ")) for sample in samples)


def wait_for_ledger(receiver: ProfileReceiver, client: Client) -> None:
    with suppress(Exception):
        wait_for(lambda: reported(receiver) == client.ledger(), "the ledgers agree")
        return
    assert reported(receiver) == client.ledger()


@contextmanager
def serving(receiver: ProfileReceiver, command: str, folder: Path, before: Sequence[str] = ()) -> Iterator[Client]:
    """Run a server, which ends with an orderly stop. Its uploader has then delivered everything."""
    port = free_port()
    address, variables = f"127.0.0.1:{port}", {"PIDS": str(folder), "PHLARE_AGENT_UPLOAD_SECONDS": "1"}
    program, *arguments = command.replace("ADDRESS", address).split()

    def send(path: str) -> object:
        if program == "celery":
            # A result backend must not be shared between threads.
            with celery.Celery(broker=broker.url, backend=broker.url, set_as_current=False) as app:
                return app.send_task(path).get(200)
        with urllib.request.urlopen(f"http://{address}{path}", timeout=HANG_SECONDS) as response:
            return response.read()

    def listens() -> bool:
        return program == "celery" or f":{port:04X} 00000000:0000 0A" in Path("/proc/net/tcp").read_text()

    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        if program == "celery":
            variables["BROKER"] = (broker := stack.enter_context(QueueRedis())).url
        server = subprocess.Popen(
            [*before, *receiver.phlare_run("--init"), str(Path(sys.executable).with_name(program)), *arguments],
            cwd=PROGRAMS,
            env=environment(**variables),
            stdout=stack.enter_context((folder / "server.log").open("wb")),
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        try:
            wait_for(listens, f"{program} listens (see {folder})")
            yield Client(send, pool, folder)
            server.terminate()
            server.wait(HANG_SECONDS)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()


@pytest.mark.parametrize("server", all_for_release_but(SERVERS, "uvicorn", "celery"))
def test_each_started_call_is_finished_failed_or_running(
    receiver: ProfileReceiver, tmp_path: Path, server: str
) -> None:
    with serving(receiver, SERVERS[server], tmp_path) as client:
        client.succeed(4)
        for hang in ("deadlock", "native_hang"):
            call = client.start(hang)
            wait_for(
                lambda hang=hang: hang in map(fault_of, receiver.select("samples", __name__="running_calls")),
                f"the {hang} is shown at its line",
            )
            wait_for_ledger(receiver, client)
            client.kill_worker_of(hang)
            assert call.exception()
        assert client.start("segfault").exception()
        client.succeed(1)
    wait_for_ledger(receiver, client)

    expected = {"deadlock": SIGKILL, "native_hang": SIGKILL, "segfault": {"signal SIGSEGV"}}
    for found in (causes(receiver, "deaths"), causes(receiver, "failures")):
        assert [fault for fault, cause in found if cause in expected.get(fault, ())] == list(expected), found
        assert len(found) == len(expected), "a recycled or stopped worker is no death"
    assert receiver.select("runs") == []
    workers = {sample.functions[0] for sample in receiver.select("capacity") if sample.value}
    # The wheel pyuwsgi starts the profiler at a request, so its idle workers could not be counted.
    assert workers == {"threads": {"2"}, "uvicorn": set(), "uwsgi": set()}.get(server, {"1"})


@pytest.mark.parametrize(
    ("command", "endings"),
    [
        (SERVERS["sync"].replace("--timeout 0", "--timeout 4"), {"SystemExit"}),
        *for_release(
            (SERVERS["uvicorn"].replace("--timeout 0", "--timeout 4"), {"timed out"}),
            (SERVERS["uwsgi"] + " --harakiri 2", SIGKILL),
            (SERVERS["celery"] + " --time-limit 2", {"timed out", "SystemExit"}),
        ),
    ],
    ids=["sync", "uvicorn", "uwsgi", "celery"],
)
def test_a_call_that_the_server_times_out_fails_at_its_line(
    receiver: ProfileReceiver, tmp_path: Path, command: str, endings: set[str]
) -> None:
    with serving(receiver, command, tmp_path) as client:
        assert client.start("timeout").exception()
        wait_for_ledger(receiver, client)

    [(fault, ending)] = causes(receiver, "failures")
    assert (fault, ending in endings) == ("timeout", True), ending
    assert receiver.total("duration", __name__="call_failures") > 10**9


@pytest.fixture
def limited_cgroup() -> Iterator[Path]:
    """A memory cgroup with a limit of 256 MiB and no swap. It needs root."""
    location = locate_cgroup(*(Path("/proc/self", name).read_text() for name in ("cgroup", "mountinfo")))
    assert location is not None
    # In version 2, a cgroup that has processes cannot have children with a limit.
    parent = location.folder.parent if location.is_v2 and location.folder != location.mount else location.folder
    (folder := parent / f"phlare-test-{os.getpid()}").mkdir()
    try:
        (folder / ("memory.max" if location.is_v2 else "memory.limit_in_bytes")).write_text(str(256 << 20))
        with suppress(OSError):
            (folder / ("memory.swap.max" if location.is_v2 else "memory.swappiness")).write_text("0")
        yield folder
    finally:
        wait_for(lambda: not (folder / "cgroup.procs").read_text(), "the cgroup is empty")
        folder.rmdir()


@pytest.mark.alone
def test_a_worker_that_exceeds_its_memory_limit_is_told_from_one_that_is_killed(
    receiver: ProfileReceiver, tmp_path: Path, limited_cgroup: Path
) -> None:
    enter = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(limited_cgroup / "cgroup.procs")]
    with serving(receiver, SERVERS["sync"], tmp_path, enter) as client:
        client.succeed(1)
        wait_for_ledger(receiver, client)
        assert client.start("leak").exception()
        call = client.start("deadlock")
        wait_for(lambda: "deadlock" in map(fault_of, receiver.select("samples", __name__="running_calls")), "hang")
        client.kill_worker_of("deadlock")
        assert call.exception()
        client.succeed(1)  # a worker that is still booting misses the signal to stop, and its master kills it
    wait_for_ledger(receiver, client)

    (_, killed), leak, *others = deaths = causes(receiver, "deaths")
    assert not others, deaths
    assert (killed in SIGKILL, leak) == (True, ("leak", "out of memory"))
    assert {sample.value for sample in receiver.select("inuse_limit")} == {256 << 10}
    assert all(0 < sample.value <= 256 << 10 for sample in receiver.select("inuse_working_set"))
