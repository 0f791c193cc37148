"""How programs end: runs of scripts, the last memory of a process, and containers."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.integration.agent.receiver import ProfileReceiver, environment, run
from tests.support.agent.containers import CONTAINER
from tests.support.cases import for_release
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

PRELUDE = """
import ctypes, json, os, signal, subprocess, sys, time
from phlareweb import agent
def burn(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end: pass
def crash(): ctypes.memset(0, 0, 1)
def serve():
    for _ in range(20):
        with agent.call("convert"): pass
"""
#: Makes the profiler use its fallback.
WITHOUT_EXTENSION = "sys.modules['phlareweb.agent._native'] = None; agent.start()\n"


def python(code: str) -> list[str]:
    return [sys.executable, "-c", PRELUDE + code]


def leaves(receiver: ProfileReceiver, sample_type: str) -> list[str]:
    return [sample.functions[0] for sample in receiver.select(sample_type) if sample.value]


@pytest.mark.parametrize(
    ("code", "status", "ending", "failure"),
    [
        ("pass", 0, "exit status 0", None),
        ("raise SystemExit(3)", 3, "exit status 3", "process ended: exit status 3"),
        ("os._exit(4)", 4, "exit status 4", "process ended: exit status 4"),
        ("{}[1]", 1, "exit status 1", "KeyError"),
        ("raise KeyboardInterrupt", -signal.SIGINT, "signal SIGINT", None),
        ("crash()", -signal.SIGSEGV, "signal SIGSEGV", "process ended: signal SIGSEGV"),
        ("os.abort()", -signal.SIGABRT, "signal SIGABRT", "process ended: signal SIGABRT"),
    ],
)
@pytest.mark.oldest
def test_a_script_is_a_run_with_its_exit_status(
    receiver: ProfileReceiver, code: str, status: int, ending: str, failure: str | None
) -> None:
    assert run([*receiver.phlare_run(), *python(code)]).returncode == status
    wait_for(lambda: receiver.select("runs"), "the run arrives")

    assert leaves(receiver, "runs") == [ending]
    assert receiver.total("calls", task="python -c", call_kind="run") == 1
    assert leaves(receiver, "failures") == [failure] * bool(failure)
    assert leaves(receiver, "deaths") == [ending] * (status < 0 and bool(failure))


@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP", "SIGPIPE"])
def test_a_job_that_is_stopped_has_failed_but_is_no_death(receiver: ProfileReceiver, name: str) -> None:
    # Below the init, the signal is known on any kernel.
    code = f"signal.signal(signal.{name}, signal.SIG_DFL); signal.raise_signal(signal.{name})"
    run([*receiver.phlare_run("--init"), *python(code)])
    wait_for(lambda: receiver.select("runs"), "the run arrives")

    assert leaves(receiver, "failures") == [f"process ended: signal {name}"] * (name != "SIGPIPE")
    assert leaves(receiver, "deaths") == []


@pytest.mark.parametrize(
    ("code", "failure", "lines"),
    [
        ("print(1)\nprint(1 +)", "SyntaxError", (2,)),
        ("from sys import exit\ndef stop(): exit(3)\nstop()", "process ended: exit status 3", (2, 3)),
        ("import sys\nsys.exit('No input.')", "process ended: exit status 1", (2,)),
        ("print(1)\nexit(6)", "process ended: exit status 6", (2,)),
        ("import os\nos._exit(4)", "process ended: exit status 4", (2,)),
        ("import sys\ntry: sys.exit(2)\nfinally: raise SystemExit(5)", "process ended: exit status 5", ()),
    ],
)
def test_a_failed_run_has_the_line_that_ended_it(
    receiver: ProfileReceiver, tmp_path: Path, code: str, failure: str, lines: tuple[int, ...]
) -> None:
    (tmp_path / "job.py").write_text(code)
    run([*receiver.phlare_run(), sys.executable, str(tmp_path / "job.py")])
    wait_for(lambda: receiver.select("runs"), "the run arrives")

    [sample] = receiver.select("failures")
    assert (sample.functions[0], sample.lines[1:]) == (failure, lines)


@pytest.mark.parametrize(("variable", "code"), [("1", ""), ("", "import faulthandler; faulthandler.enable()")])
def test_a_crash_is_reported_beside_the_faulthandler(receiver: ProfileReceiver, variable: str, code: str) -> None:
    code += "\nif os.fork() == 0: crash()\nprint(os.waitstatus_to_exitcode(os.wait()[1]))"

    done = receiver.profile(python(code), PYTHONFAULTHANDLER=variable)

    assert (int(done.stdout), done.stderr.count("Fatal Python error")) == (-signal.SIGSEGV, 1)
    wait_for(lambda: receiver.total("deaths", "crash") == 1, "the death arrives with its stack")


@pytest.mark.parametrize(
    ("faulthandler", "statement", "start"),
    [
        ("", "hash(nested)", "culprit()"),
        ("", "hash(nested)", "threading.Thread(target=culprit).start(); signal.pause()"),
        ("1", "os.abort()", "culprit()"),
    ],
)
def test_a_stack_overflow_and_an_abort_have_their_exact_stack(
    receiver: ProfileReceiver, faulthandler: str, statement: str, start: str
) -> None:
    code = f"""
import functools, resource, threading
resource.setrlimit(resource.RLIMIT_STACK, (1 << 20, 1 << 20)); threading.stack_size(1 << 20)
nested = functools.reduce(lambda inner, _: (inner,), range(100_000), ())
def culprit(): {statement}
{start}
"""
    run([*receiver.phlare_run(), *python(code)], PYTHONFAULTHANDLER=faulthandler)
    wait_for(lambda: receiver.total("deaths"), "the death arrives")

    assert receiver.total("deaths", "culprit") == 1


#: Chains signal handlers as HotSpot does, or else as runtimes that ignore SA_RESETHAND.
RUNTIME = """
#include <signal.h>
#include <stdlib.h>
static struct sigaction previous;
static int resets;
static void on_fault(int number, siginfo_t *info, void *context) {
    struct sigaction action = previous;
    if (action.sa_handler == SIG_DFL && resets) abort();
    if (action.sa_handler == SIG_DFL) { signal(number, SIG_DFL); return; }
    if (resets && action.sa_flags & SA_RESETHAND) previous.sa_handler = SIG_DFL;
    action.sa_sigaction(number, info, context);
}
void start(int is_hotspot) {
    resets = is_hotspot;
    sigaction(SIGSEGV, &(struct sigaction){.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO}, &previous);
}
"""


@pytest.mark.parametrize(("is_hotspot", "number"), [(True, signal.SIGABRT), (False, signal.SIGSEGV)])
@pytest.mark.external
def test_another_runtime_still_handles_a_crash(
    receiver: ProfileReceiver, tmp_path: Path, is_hotspot: bool, number: int
) -> None:
    library = tmp_path / "runtime.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, "-xc", "-"], input=RUNTIME, text=True, check=True)
    command = python(f"ctypes.CDLL('{library}').start({is_hotspot}); crash()")

    assert run(command).returncode == run([*receiver.phlare_run(), *command]).returncode == -number
    wait_for(lambda: receiver.total("deaths", "crash") == 1, "the death arrives with its stack")


def test_a_worker_that_calls_sys_exit_with_an_error_is_a_death(receiver: ProfileReceiver) -> None:
    receiver.profile(python("for status in (0, 1):\n if os.fork() == 0: serve(); sys.exit(status)\n os.wait()"))
    wait_for(lambda: receiver.total("heartbeats", "stopped"), "the last upload arrives")

    assert leaves(receiver, "deaths") == ["exit status 1"]


#: What a program may do before it crashes. None of it may hide the crash.
ROLES = {
    "script": "END",
    "listens": "import socket; port = socket.create_server(('127.0.0.1', 0)); wait_for_uploads(); END",
    "waits for connections": "import socket; port = socket.create_server(('127.0.0.1', 0)); port.settimeout(2.5)\n"
    "try: port.accept()\nexcept TimeoutError: END",
    "has served": "serve(); END",
    "its child has served": "os.fork() or (serve(), os._exit(0)); os.wait(); END",
    "fork": "os.fork() or END; os.wait()",
    "subprocess": "subprocess.run([sys.executable, '-c', 'import os; ' + 'END'])",
    **{
        f"multiprocessing with {method}": f"import multiprocessing as mp; child = mp.get_context('{method}').Process("
        "target=exec, args=['import os; END']); child.start(); child.join()"
        for method in ("fork", "spawn")
    },
}
#: The uploader searches for ports once per second.
WAITING = "def wait_for_uploads(): agent.flush(); time.sleep(2.5); agent.flush()\n"


@pytest.mark.parametrize(("end", "frame"), [("{}[1]", "KeyError"), *for_release(("os.abort()", "signal SIGABRT"))])
@pytest.mark.parametrize("role", ROLES)
def test_every_crash_is_a_failed_run_or_a_death(receiver: ProfileReceiver, role: str, end: str, frame: str) -> None:
    run([*receiver.phlare_run(), *python(WAITING + ROLES[role].replace("END", end))])

    def shown() -> int:
        return receiver.total("deaths", frame) + receiver.total("failures", frame)

    wait_for(shown, "the crash arrives")
    assert shown() == 1
    assert receiver.total("deaths") <= 1


@pytest.mark.parametrize("end", ["raise SystemExit(3)", "raise KeyboardInterrupt"])
def test_a_child_that_exits_or_is_interrupted_is_no_death(receiver: ProfileReceiver, end: str) -> None:
    code = f"import multiprocessing as mp; child = mp.Process(target=exec, args=[{end!r}]); child.start(); child.join()"
    assert run([*receiver.phlare_run(), *python(code)]).returncode == 0
    wait_for(lambda: receiver.select("runs"), "the run arrives")

    assert receiver.select("deaths") == []


#: Starts ``child``, which is profiled and then waits.
WITH_CHILD = """
import multiprocessing, psutil
def idle(pipe): os.setpgrp(); PREPARE; agent.flush(); pipe.send(None); signal.pause()
ours, theirs = multiprocessing.Pipe()
child = multiprocessing.get_context("fork").Process(target=idle, args=[theirs])
child.start(); ours.recv()
"""
#: The child stays a zombie, so that every kernel shows its signal.
AWAIT_END = "os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)"
KILL_FROM_OUTSIDE = "subprocess.run(['sh', '-c', f'kill -9 {child.pid}'])"

#: The uploader then finds the program's messages and the child's end together.
STOP_UPLOADER = """
def is_own_uploader(process):
    has_script = any(part.endswith("uploader_main.py") for part in process.info["cmdline"] or ())
    return has_script and (process.info["environ"] or {}).get("_PHLARE_UPLOADER") == os.environ["_PHLARE_UPLOADER"]
[uploader] = filter(is_own_uploader, psutil.process_iter(["cmdline", "environ"]))
uploader.suspend()
"""


@pytest.mark.parametrize(
    ("prepare", "end", "deaths"),
    [
        ("pass", "child.kill()", []),
        ("pass", "psutil.Process(child.pid).kill()", []),
        ("pass", "os.killpg(child.pid, signal.SIGKILL)", []),
        ("pass", "serve(); child.kill()", []),
        ("serve()", "child.kill()", ["signal SIGKILL"]),
        ("pass", KILL_FROM_OUTSIDE, ["signal SIGKILL"]),
        # A pool kills all its workers once one has died.
        (
            "pass",
            f"{STOP_UPLOADER}{KILL_FROM_OUTSIDE}; {AWAIT_END}; child.kill(); uploader.resume()",
            ["signal SIGKILL"],
        ),
        ("pass", f"{STOP_UPLOADER}child.kill(); {AWAIT_END}; uploader.resume()", []),
        ("pass", "os.kill(child.pid, signal.SIGUSR1)", ["signal SIGUSR1"]),
    ],
)
def test_a_helper_that_its_own_program_kills_is_no_death(
    receiver: ProfileReceiver, prepare: str, end: str, deaths: list[str]
) -> None:
    code = f"{WITH_CHILD.replace('PREPARE', prepare)}{end}\n{AWAIT_END}\nassert agent.flush()"

    receiver.profile(python(code))

    assert leaves(receiver, "deaths") == deaths


@pytest.mark.parametrize("has_own_action", [False, True])
def test_a_stack_from_before_a_crash_is_marked(receiver: ProfileReceiver, has_own_action: bool) -> None:
    code = f"""
if os.fork() == 0:
    if {has_own_action}: signal.signal(signal.SIGSEGV, signal.SIG_DFL)
    with agent.call("convert"): burn(0.5); crash()
os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)
assert agent.flush()
"""
    receiver.profile(python(code))

    [death], [failure] = (
        [sample for sample in receiver.select(name) if sample.value] for name in ("deaths", "failures")
    )
    if has_own_action:
        assert death.functions[:2] == ("signal SIGSEGV", "[sampled before the crash]")
        assert failure.functions == ("process ended: signal SIGSEGV",)
    else:
        assert death.functions[:2] == ("signal SIGSEGV", "crash")
        assert failure.functions[:2] == ("process ended: signal SIGSEGV", "crash")


def test_a_run_has_the_costs_of_all_its_processes(receiver: ProfileReceiver) -> None:
    code = f"""
began = time.time_ns()
table = b"x" * (200 << 20); del table
burn(0.3)
subprocess.run({python("burn(0.3)")!r})
import sqlalchemy
with sqlalchemy.create_engine("sqlite://").connect() as connection:
    for _ in range(7): connection.execute(sqlalchemy.text("select 1"))
print(json.dumps([began, time.time_ns(), sum(os.times()[:4])]))
"""
    launched_ns = time.time_ns()
    began_ns, ended_ns, cpu_seconds = json.loads(receiver.profile(python(code)).stdout)
    wait_for(lambda: receiver.select("runs"), "the run arrives")

    [duration] = receiver.select("duration", __name__="runs")
    assert launched_ns < duration.time_ns - duration.value < began_ns < ended_ns < duration.time_ns < time.time_ns()
    exit_ns, subprocesses_ns = (
        receiver.total("backlog_cpu", name) for name in ("[interpreter exit]", "[subprocesses]")
    )
    assert (
        receiver.total("run_cpu") == receiver.total("backlog_cpu") == receiver.total("cpu") + exit_ns + subprocesses_ns
    )
    assert 0.6 < (receiver.total("run_cpu") - exit_ns) / 1e9 < cpu_seconds + 0.1
    assert receiver.total("backlog_wall") <= duration.value
    assert receiver.total("queries", __name__="runs") == receiver.total("backlog_queries", call_kind="run") == 7
    assert 200 < receiver.total("peak_memory") >> 20 < 260


def test_the_last_resident_memory_is_from_before_the_interpreter_frees_its_objects(receiver: ProfileReceiver) -> None:
    receiver.profile(python("table = b'x' * (100 << 20)"))
    wait_for(lambda: receiver.select("runs"), "the run arrives")

    anonymous = receiver.select("inuse_resident_space", "[anonymous memory]")
    assert max(anonymous, key=lambda sample: sample.time_ns).value > 100 << 20


HTTP_SERVER = "http.server.HTTPServer(('127.0.0.1', 0), None).serve_forever"
START_SERVER = "asyncio.start_server(print, '127.0.0.1', 0)"
#: Programs that have a port open until they are stopped, and whether that makes them servers.
WITH_PORTS = {
    "accept": ("socket.create_server(('127.0.0.1', 0)).accept()", True),
    "socketserver": (f"{HTTP_SERVER}()", True),
    "asyncio": (f"async def main(): await (await {START_SERVER}).serve_forever()\nasyncio.run(main())", True),
    "uvicorn": ("import uvicorn; uvicorn.run(print, port=0, lifespan='off', log_level='error')", True),
    "job with metrics": (f"threading.Thread(target={HTTP_SERVER}, daemon=True).start(); time.sleep(99)", False),
    "asyncio job with metrics in a thread": (
        f"async def export(): await (await {START_SERVER}).serve_forever()\n"
        "threading.Thread(target=asyncio.run, args=[export()], daemon=True).start(); asyncio.run(asyncio.sleep(99))",
        False,
    ),
    "asyncio job with metrics": (
        f"async def main():\n task = asyncio.create_task((await {START_SERVER}).serve_forever())\n"
        " await asyncio.sleep(99)\nasyncio.run(main())",
        False,
    ),
}


@pytest.mark.parametrize(("handler", "status"), [("signal.SIG_DFL", 143), *for_release(("lambda *_: sys.exit()", 0))])
@pytest.mark.parametrize("program", WITH_PORTS)
def test_a_program_is_a_server_if_its_main_thread_waits_for_connections(
    receiver: ProfileReceiver, program: str, handler: str, status: int
) -> None:
    code, is_server = WITH_PORTS[program]
    start = f"import asyncio, http.server, socket, threading; signal.signal(signal.SIGTERM, {handler})\n"
    command = [*receiver.phlare_run("--init"), *python(start + code)]
    with subprocess.Popen(command, env=environment(PHLARE_AGENT_UPLOAD_SECONDS="1")) as process:
        # The uploader searches for ports once per second.
        waits = ("accept", "serve_forever", "run_forever", "run")
        try:
            wait_for(lambda: max(receiver.total("wall", name) for name in waits) > 3e9, "it has waited for long")
        finally:
            process.terminate()

    runs = 0 if is_server else 1
    assert (process.returncode, receiver.total("runs"), receiver.total("deaths")) == (status, runs, 0)
    assert receiver.total("failures") == runs * bool(status)


@pytest.mark.parametrize("end", ["os.kill(os.getpid(), signal.SIGKILL)", "os._exit(0)"])
def test_the_last_heap_of_a_worker_outlasts_its_successor(receiver: ProfileReceiver, end: str) -> None:
    code = f"""
def load(): return b"x" * (100 << 20)
agent.flush()
for size in (load, int):
    if os.fork() == 0:
        table = size(); {end}
    os.wait()
"""
    receiver.profile(python(code), "--memory", PHLARE_AGENT_UPLOAD_SECONDS="300")

    wait_for(lambda: receiver.total("inuse_peak_space", "load") >> 20 == 100, "the peak arrives")


@pytest.mark.parametrize(
    "start",
    [
        "from gevent import monkey; monkey.patch_all(); child = subprocess.Popen(command).pid",
        "(child := os.fork()) or os.execv(command[0], command)",
    ],
)
def test_another_program_is_not_part_of_the_service(receiver: ProfileReceiver, start: str) -> None:
    code = f"""
command = [sys.executable, "-I", "-c", "import time; table = b'x' * (200 << 20); time.sleep(200)"]
{start}
while int(open(f"/proc/{{child}}/statm").read().split()[1]) * os.sysconf("SC_PAGE_SIZE") < 200 << 20: time.sleep(0.02)
assert agent.flush()
os.kill(child, signal.SIGKILL)
"""
    receiver.profile(python(code))

    assert max(sample.value for sample in receiver.select("inuse_resident_space")) >> 20 < 100
    assert receiver.select("deaths") == []


def test_the_fallback_reports_a_call_that_hangs_and_is_killed(receiver: ProfileReceiver) -> None:
    code = WITHOUT_EXTENSION + "def hang(): time.sleep(200)\nserve()\nwith agent.call('hang'): hang()"
    variables = environment(PHLARE_AGENT_URL=receiver.url, PHLARE_AGENT_UPLOAD_SECONDS="1")

    def ages() -> set[str]:
        return {sample.functions[0] for sample in receiver.select("samples", "hang", __name__="running_calls")}

    with subprocess.Popen(python(code), env=variables) as program:
        try:
            wait_for(lambda: ages() - {">= 0 s", ">= 1 s"}, "the call is two seconds old")
        finally:
            program.kill()
    wait_for(lambda: receiver.total("deaths", "hang", task="hang") == 1, "the death arrives")

    assert (receiver.total("calls"), receiver.total("failures", "hang")) == (21, 1)


@pytest.mark.parametrize(
    ("is_launched", "end", "status", "deaths"),
    [
        (False, "crash()", -signal.SIGSEGV, ["signal SIGSEGV"]),
        (True, "crash()", 139, ["signal SIGSEGV"]),
        (True, "os.kill(os.getpid(), signal.SIGKILL)", 137, ["signal SIGKILL"]),
        (True, "os.kill(1, signal.SIGTERM); signal.pause()", 143, []),
        (True, "sys.exit(0)", 0, []),
    ],
)
@pytest.mark.external
def test_the_end_of_a_container_loses_no_call(
    receiver: ProfileReceiver, is_launched: bool, end: str, status: int, deaths: list[str]
) -> None:
    code = f"""
assert (os.getpid() == 1) == {not is_launched}
agent.start(url={receiver.url!r})
agent.flush(); ready, notify = os.pipe()
if os.fork() == 0:
    serve(); os.write(notify, b"x"); signal.pause()
os.read(ready, 1); serve()
{end}
"""
    launcher = receiver.phlare_run() if is_launched else []
    done = run([*CONTAINER, *launcher, *python(code)], PHLARE_AGENT_UPLOAD_SECONDS="300")

    assert (done.returncode, receiver.total("calls"), leaves(receiver, "deaths")) == (status, 40, deaths), done.stderr


@pytest.mark.external
def test_the_init_reaps_orphans(receiver: ProfileReceiver) -> None:
    code = """
orphan = int(subprocess.check_output(["sh", "-c", "sleep 0.1 >/dev/null & echo $!"]))
while os.path.exists(f"/proc/{orphan}"): time.sleep(0.02)
"""
    assert run([*CONTAINER, *receiver.phlare_run(), *python(code)]).returncode == 0
