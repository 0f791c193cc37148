"""``phlare dump`` and the report after a signal, on real programs that are stuck."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from phlareweb.agent.delivery.dumps import decode_dump, dump_address, profiled_pids
from phlareweb.attach.processes import family_of
from phlareweb.cli.dump_view.collection import collect_dumps
from tests.integration.agent.receiver import PHLARE
from tests.integration.agent.workloads import PROGRAMS
from tests.support.agent.interpreters import interpreter
from tests.support.cases import all_for_release_but
from tests.support.cluster.cluster import ROOT, clean_environment, free_port
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

RUN, STUCK = [*PHLARE, "run", "--"], str(PROGRAMS / "stuck.py")
NOBODY = 65534
DEADLOCK = (
    r"Deadlock of 2 threads:",
    r"\(report\) has waited .* of thread .*second of report\n    and holds .*first of report",
    r"has waited .* of thread Thread-. \(report\).*second of transfer\n    and holds .*first of transfer",
)
#: What the first five lines must say of each program.
CAUSES = {
    "two_locks": DEADLOCK,
    "lock_across_await": ("Deadlock", r"lock of task refresh\(\).*blocks the loop", "took .*held across the await"),
    "exhausted_pool": ("Every thread of the pool ThreadPoolExecutor waits", r"pool.submit\(print\).result"),
    "blocked_loop": ("event loop of thread MainThread has been blocked", r"sleeping, at download .*time.sleep"),
    "spinning_regex": (r"\AAt one line for", r"running, with the GIL, in re\..* at validate"),
    "full_pipe": (r"child process \d+ \(head\), which is blocked on a full pipe that this process has not read",),
    "forgotten_task_done": ("waiting until a queue's items are done", r"jobs.join\(\)"),
    "slow_log_handler": ("Held by thread shipper", r"holder is reading from a socket.*connection.recv"),
    "join_before_get": ("QueueFeederThread", "writing to a full pipe, which is not being read", r"child.join\(\)"),
    "asyncio_locks": ("Deadlock of 2 tasks", "async with second:\n    and holds .*first of pay"),
    "full_semaphore": (r"47 tasks.*: waiting for an asyncio semaphore", r"Held by 3 tasks.*async with connections"),
    "condition_with_lock": ("waiting for an asyncio lock", "The holder is unknown"),
    "lock_lost_in_fork": ("Held by a thread that did not survive the fork.*before the fork",),
    "handed_over_lock": ("Held by thread keeper, taken .*the last to take it",),
    "file_lock": (r"waiting for a file lock that is held by process \d+",),
}


class Programs:
    """Starts programs in sessions of their own, and kills them at the end."""

    def __init__(self, home, stack):
        folders = {name: str(home) for name in ("HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME")}
        self.variables, self._stack = {**clean_environment(), **folders, "PYTHONPATH": str(ROOT)}, stack

    def start(self, *command, **variables):
        pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE}
        program = subprocess.Popen(
            command, env=self.variables | variables, cwd=PROGRAMS, start_new_session=True, text=True, **pipes
        )
        self._stack.enter_context(program)
        self._stack.callback(self._kill, program)
        return program

    def stuck(self, name, python=sys.executable, **variables):
        program = self.start(*RUN, python, STUCK, name, **variables)
        wait_for(lambda: program.pid in profiled_pids(), "the profiler's start")
        return program

    def dump(self, *arguments):
        result = subprocess.run(
            [*PHLARE, "dump", *map(str, arguments)], env=self.variables, capture_output=True, text=True, check=False
        )
        return result.stdout + result.stderr

    def await_dump(self, pid, patterns, lines=5):
        """Return the first dump whose first lines have all patterns. A program takes a moment to get stuck."""
        deadline = time.monotonic() + 60
        while missing := absent(patterns, text := self.dump(pid), lines):
            assert time.monotonic() < deadline, (missing, text)
        return text

    @staticmethod
    def _kill(program):
        with suppress(ProcessLookupError):
            os.killpg(program.pid, signal.SIGKILL)


def absent(patterns, text, lines):
    return [pattern for pattern in patterns if not re.search(pattern, "\n".join(text.splitlines()[:lines]))]


@pytest.fixture
def programs(tmp_path):
    with ExitStack() as stack:
        yield Programs(tmp_path, stack)


@pytest.mark.parametrize("name", CAUSES)
def test_the_first_five_lines_name_the_cause_and_no_value_is_shown(programs, name):
    pid = programs.stuck(name).pid

    text = programs.await_dump(pid, CAUSES[name])

    assert "SECRET" not in text + repr(collect_dumps(pid))
    assert ("Deadlock" in text) == ("Deadlock" in CAUSES[name][0])


@pytest.mark.parametrize("version", all_for_release_but(["3.11", "3.12", "3.13", "3.14"], "3.11", "3.13"))
def test_holders_are_found_on_every_python(programs, version):
    pids = {name: programs.stuck(name, interpreter(version)).pid for name in ("lock_across_await", "asyncio_locks")}

    for name, pid in pids.items():
        assert programs.await_dump(pid, CAUSES[name])


def test_one_stuck_worker_of_gunicorn_is_named_with_its_request_and_the_idle_ones_take_one_line(programs):
    pytest.importorskip("gunicorn")
    port = free_port()
    server = programs.start(*RUN, sys.executable, "-m", "gunicorn", "-w16", f"-b127.0.0.1:{port}", "stuck:application")
    wait_for(lambda: len(profiled_pids() & {*family_of(server.pid)}) == 17, "all workers")

    with socket.create_connection(("127.0.0.1", port)) as client:
        client.sendall(b"GET /export HTTP/1.0\r\n\r\n")
        patterns = [r"Still at work: thread MainThread of process \d+ in GET", r"sleeping, .* at application"]
        # A worker that is still starting is not idle.
        text = programs.await_dump(server.pid, [*patterns, r"\n  Idle: .*15 threads in gunicorn.workers.sync"], 10)
        worker = re.search(r"of process (\d+)", text)[1]

        assert absent(patterns, text, 5) == []
        assert f"process {worker}: 1 thread" in programs.dump(worker)


def test_a_running_call_is_uploaded_with_its_pid_and_the_holder_of_its_lock(programs, receiver):
    pid = programs.start(
        *receiver.phlare_run(), sys.executable, STUCK, "contended_jobs", PHLARE_AGENT_UPLOAD_SECONDS="1"
    ).pid

    def notes(task):
        samples = receiver.select("samples", __name__="running_calls", task=task)
        return " ".join(name for sample in samples[-1:] for name in sample.functions if name.startswith("["))

    wait_for(lambda: "holder" in notes("checkout"), "the holder")

    place = r"contended_jobs.<locals>.refresh \(stuck.py:(\d+)\)"
    lock = rf"\[lock holder: refresh] \[lock held, seconds: \d+] \[lock taken in: {place}] \[lock holder in: {place}]"
    lines = Path(STUCK).read_text("utf-8").splitlines()
    found = re.fullmatch(rf"{lock} \[pid: {pid}]", notes("checkout"))
    assert [lines[int(number) - 1].strip() for number in found.groups()] == ["with accounts:", "time.sleep(1000)"]
    assert notes("refresh") == f"[pid: {pid}]"


def test_json_has_the_holder_with_the_line_that_took_the_lock(programs):
    pid = programs.stuck("handed_over_lock").pid
    programs.await_dump(pid, ["holder is sleeping"])

    document = json.loads(programs.dump(pid, "--json"))

    (waiter,) = [group for group in document["groups"] if group["locks"]]
    (holder,) = waiter["locks"][0]["holders"]
    assert (waiter["names"], waiter["pids"], waiter["state"]) == (["MainThread"], [pid], "waiting")
    assert (holder["name"], holder["line"]["text"]) == ("keeper", "time.sleep(1000)")
    assert holder["taken_at"]["text"].endswith("# the last to take it")
    assert holder["held_ns"] > waiter["duration_ns"] > 0
    assert [finding["kind"] for finding in document["findings"]] == ["lock"]


@pytest.mark.parametrize(
    ("name", "number"),
    [("two_locks", signal.SIGTERM), ("two_locks_with_main", signal.SIGINT), ("two_locks_at_exit", signal.SIGINT)],
)
def test_the_report_after_a_signal_begins_with_the_deadlock(programs, name, number):
    program = programs.stuck(name)
    # By then the process has also taken a dump by itself.
    programs.await_dump(program.pid, [*DEADLOCK, r"has waited for ([2-9]|\d\d)[\d.]* s"])

    program.send_signal(number)

    report = program.stderr.read().partition("phlare: interrupted.")[2]
    assert absent(DEADLOCK, report, 6) == []
    assert "phlare: stuck.py took" in report


def test_dumps_change_no_result_and_show_no_false_deadlock_under_contention(programs):
    program = programs.stuck("busy")
    programs.await_dump(program.pid, ["tasks"], lines=100)

    for _ in range(int(os.environ.get("PHLARE_TEST_DUMPS", "50"))):
        (dump,) = collect_dumps(program.pid)
        for index, entry in enumerate(dump.entries):
            holders = () if entry.lock is None else dump.locks[entry.lock].holders
            assert all(holder.entry != index for holder in holders)

    _, report = program.communicate(timeout=HANG_SECONDS)
    assert program.returncode == 0, report
    assert "interrupted" not in report


def test_a_program_that_starts_the_profiler_itself_and_closes_all_descriptors_responds(programs):
    code = (
        "import os, stuck; from phlareweb import agent; agent.start('shop'); os.closerange(3, 999); stuck.two_locks()"
    )

    text = programs.await_dump(programs.start(sys.executable, "-c", code).pid, DEADLOCK)

    assert "shop, process" in text


def test_a_stopped_process_is_read_from_outside(programs):
    program = programs.stuck("two_locks")
    programs.await_dump(program.pid, DEADLOCK)

    program.send_signal(signal.SIGSTOP)

    assert programs.await_dump(program.pid, ["The process is stopped", "second of transfer"], lines=100)


def test_without_the_extension_the_threads_are_read_from_outside(programs):
    code = (
        "import sys, stuck; sys.modules['phlareweb.agent._native'] = None; from phlareweb import agent; "
        "agent.start('shop'); stuck.two_locks()"
    )
    pid = programs.start(sys.executable, "-c", code).pid

    assert programs.await_dump(pid, ["without its C extension", "second of transfer", "second of report"], lines=100)


def test_a_process_without_the_profiler_shows_its_threads_and_says_what_is_missing(programs):
    pid = programs.start(sys.executable, STUCK, "two_locks").pid

    assert programs.await_dump(pid, ["second of transfer", "second of report", "is not profiled"], lines=100)


def test_errors_say_what_is_wrong(programs):
    sleeper = programs.start("sleep", "1000")

    assert "is a Python process" in programs.dump(sleeper.pid)
    assert "There is no process 99999999" in programs.dump(99_999_999)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs a second user")
def test_another_user_gets_no_response(programs):
    pid = programs.stuck("two_locks").pid

    def response(user):
        with socket.socket(socket.AF_UNIX) as connection:
            code = f"import socket; socket.socket(fileno={connection.fileno()}).connect({dump_address(pid)!r})"
            switch = f"import os, socket; os.setuid({user}); "
            subprocess.run([sys.executable, "-c", switch + code], pass_fds=[connection.fileno()], check=True)
            return b"".join(iter(lambda: connection.recv(1 << 16), b""))

    assert response(NOBODY) == b""
    assert decode_dump(response(0)).pid == pid


@pytest.mark.skipif(os.geteuid() != 0, reason="needs a network namespace, in which no other test's program is listed")
def test_without_a_pid_the_only_program_is_shown_and_several_are_listed(programs):
    namespace = programs.start("unshare", "--net", "sleep", "1000").pid
    wait_for(lambda: Path(f"/proc/{namespace}/comm").read_text() == "sleep\n", "the namespace")
    inside = ["nsenter", f"--net=/proc/{namespace}/ns/net"]

    def shows(text):
        result = subprocess.run([*inside, *PHLARE, "dump"], env=programs.variables, capture_output=True, check=False)
        return text.encode() in result.stdout + result.stderr

    assert shows("None of your programs")
    first = programs.start(*inside, *RUN, sys.executable, STUCK, "lock_lost_in_fork")
    wait_for(lambda: shows(f"process {first.pid}, and 1 more process"), "the only program")
    programs.start(*inside, *RUN, sys.executable, STUCK, "two_locks")
    wait_for(lambda: shows(f"Give the PID of one:\n  {first.pid}  "), "the list")
