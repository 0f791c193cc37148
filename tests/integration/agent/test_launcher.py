"""`phlare run` with real programs: injection, delivery, process labels and the end of a run."""

from __future__ import annotations

import gzip
import json
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

from phlareweb.agent.delivery.run_profile import MAX_CACHED_FILES
from phlareweb.common.proto import profile_pb2
from tests.integration.agent.receiver import ProfileReceiver, environment, run
from tests.support.agent.terminal import run_in_terminal
from tests.support.cases import for_release
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.cluster.cluster import ROOT
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

PYTHON = sys.executable
PRELUDE = """
import os, sys, time
def burn(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end: pass
def job(seconds): burn(seconds)
def fork_job(seconds):
    if (pid := os.fork()) == 0:
        job(seconds)
        os._exit(0)
    os.waitpid(pid, 0)
"""


def python(code: str) -> list[str]:
    return [PYTHON, "-c", PRELUDE + code]


def phlare_run(url: str, *options: str) -> list[str]:
    """Return the installed command's entry point, as opposed to ``python -m phlareweb.cli``."""
    return [PYTHON, "-P", "-c", "from phlareweb.entry import phlare; phlare()", "run", "--url", url, *options, "--"]


def saved_seconds(path: Path, function: str) -> float:
    profile = profile_pb2.Profile.FromString(gzip.decompress(path.read_bytes()))
    strings = profile.string_table
    functions = {one.id for one in profile.function if strings[one.name] == function}
    locations = {one.id for one in profile.location if one.line[0].function_id in functions}
    column = [strings[one.type] for one in profile.sample_type].index("cpu")
    return sum(one.value[column] for one in profile.sample if not locations.isdisjoint(one.location_id)) / 1e9


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache" / "phlareweb" / "profiles"


def test_the_program_has_its_pid_arguments_status_and_no_child(receiver: ProfileReceiver, tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text("import builtins\nbuiltins.is_mine = True\n")
    code = """
import json
try: os.wait()
except ChildProcessError: print(json.dumps([os.getpid(), sys.argv[1:], is_mine]))
sys.exit(3)
"""
    command = [*phlare_run(receiver.url), *python(code), "--url", "x"]
    with subprocess.Popen(command, env=environment(PYTHONPATH=f"{tmp_path}:{ROOT}"), stdout=subprocess.PIPE) as process:
        output, _ = process.communicate(timeout=HANG_SECONDS)

    assert (json.loads(output), process.returncode) == ([process.pid, ["--url", "x"], True], 3)


def test_a_command_inherits_no_ignored_signal(receiver: ProfileReceiver) -> None:
    command = ["grep", "SigIgn", "/proc/self/status"]
    assert run([*phlare_run(receiver.url), *command]).stdout == run(command).stdout != ""


@pytest.mark.parametrize("where", ["script", "PYTHONPATH", "sys.path"])
def test_the_modules_of_a_project_are_not_shadowed(receiver: ProfileReceiver, tmp_path: Path, where: str) -> None:
    names = ["calendar", "dataclasses", "difflib", "inspect", "json", "struct", "token", "typing"]
    project = tmp_path / "project"
    project.mkdir()
    for name in names:
        (project / f"{name}.py").write_text("IS_MINE = True\n")
    script = (project if where == "script" else tmp_path) / "app.py"
    insert = f"sys.path.insert(0, {str(project)!r})" if where == "sys.path" else ""
    script.write_text(f"{PRELUDE}{insert}\nprint([__import__(name).IS_MINE for name in {names}])\njob(0.2)")

    path = f"{project}:{ROOT}" if where == "PYTHONPATH" else str(ROOT)
    done = run([*phlare_run(receiver.url), PYTHON, str(script)], PYTHONPATH=path)

    assert done.stdout == f"{[True] * len(names)}\n", done.stderr
    wait_for(lambda: receiver.cpu_seconds("job") > 0.05, f"the program is profiled: {done.stderr}")


@pytest.mark.parametrize(
    "arguments",
    [
        ["-m", "tokenize", __file__],
        ["-c", "import dataclasses, inspect, pydoc; print(pydoc.inspect is inspect, type(inspect.__spec__.loader))"],
    ],
)
def test_modules_that_the_profiler_uses_work_as_usual(receiver: ProfileReceiver, arguments: list[str]) -> None:
    assert run([*phlare_run(receiver.url), PYTHON, *arguments]).stdout == run([PYTHON, *arguments]).stdout != ""


def test_the_command_and_the_program_import_nothing_heavy(receiver: ProfileReceiver) -> None:
    imports = run([*phlare_run(receiver.url), PYTHON, "-c", "pass"], PYTHONPROFILEIMPORTTIME="1").stderr
    names = {line.rpartition("|")[2].strip() for line in imports.splitlines()}

    assert "phlareweb.agent.delivery.channel" in names
    assert not names & {"asyncio", "click", "google.protobuf", "http.client", "logging", "ssl", "urllib3"}


@pytest.mark.parametrize("command", [["{folder}/job.py"], ["-m", "job"], ["--", "-m", "job"]])
def test_a_script_or_module_needs_no_interpreter(receiver: ProfileReceiver, tmp_path: Path, command: list[str]) -> None:
    (tmp_path / "job.py").write_text("import sys\nprint(sys.argv[1:], 'phlareweb.agent' in sys.modules)\n")
    words = [*phlare_run(receiver.url)[:-1], *(word.format(folder=tmp_path) for word in command)]

    finished = run([*words, "--url", "--", "-m"], PYTHONPATH=f"{ROOT}:{tmp_path}", PATH=os.path.dirname(PYTHON))

    assert finished.stdout == "['--url', '--', '-m'] True\n"


def test_a_rejected_token_gives_one_line_without_link_or_secret() -> None:
    with serving(
        ScriptedResponse(401, {"message": "The token is \x1b[2Jrevoked."}, (("Phlare-Reason", "unauthenticated"),))
    ) as server:
        url = server.url.replace("//", "//ann:hunter2@")
        done = run([*phlare_run(url, "--token", "hunter3"), *python("job(0.1); time.sleep(1.5); job(0.1)")])

    [line] = done.stderr.splitlines()
    assert line.startswith(f"phlare: cannot upload profiles to {server.url}: HTTP 401: The token is  [2Jrevoked.")
    assert ("hunter" not in line, "/service?" not in line, done.returncode) == (True, True, 0)


@pytest.mark.parametrize("prefix", [[], ["sh", "-c", 'exec "$@"', "sh"]])
def test_isolated_python_gives_one_line_without_link(receiver: ProfileReceiver, prefix: list[str]) -> None:
    done = run([*phlare_run(receiver.url), *prefix, PYTHON, "-I", "-c", "print('done')"])

    [line] = done.stderr.splitlines()
    assert line.startswith("phlare: not profiled:")
    assert ("-I" in line, "http" not in line, done.stdout) == (True, True, "done\n")


def test_forks_do_not_wait_for_a_server_that_never_responds() -> None:
    # The server never accepts. If forks waited for it as the last process does, these would take a minute.
    code = "began = time.monotonic()\njob(0.05)\nfor _ in range(30): fork_job(0.005)\nprint(time.monotonic() - began)"
    with socket.create_server(("127.0.0.1", 0)) as mute:
        done = run([*phlare_run(f"http://127.0.0.1:{mute.getsockname()[1]}"), *python(code)])

    assert float(done.stdout) < 45
    [line] = done.stderr.splitlines()
    assert "no response within" in line


def test_a_fork_per_job_reuses_its_process_number(receiver: ProfileReceiver) -> None:
    options = ("--label", "team=a,b", "-l", "zone=eu")
    receiver.profile(python("for _ in range(10): fork_job(0.05)"), *options, OTEL_SERVICE_NAME=f"jobs-{os.getpid()}")

    wait_for(lambda: receiver.cpu_seconds("job") > 0.35, "all jobs arrive")
    series = {
        tuple(one.labels[name] for name in ("service_name", "host", "team", "zone", "process"))
        for one in receiver.select("cpu", "job")
    }
    assert series == {(f"jobs-{os.getpid()}", socket.gethostname(), "a,b", "eu", "1")}


@pytest.mark.parametrize("is_launched", [True, *for_release(False)])
def test_concurrent_programs_have_different_process_numbers(receiver: ProfileReceiver, is_launched: bool) -> None:
    service = f"twins-{os.getpid()}-{is_launched}"
    start = "" if is_launched else f"from phlareweb import agent; agent.start({service!r}, {receiver.url!r})\n"
    prefix = phlare_run(receiver.url, "--service", service) if is_launched else []
    command, variables = [*prefix, *python(start + "job(0.2); input()")], environment(KUBERNETES_SERVICE_HOST="set")
    programs = [subprocess.Popen(command, stdin=subprocess.PIPE, env=variables) for _ in range(3)]

    def identities() -> set[tuple[str, str]]:
        return {(one.labels["pod"], one.labels["process"]) for one in receiver.select("cpu", "job")}

    try:
        wait_for(lambda: len(identities()) == 3, "three processes report")
    finally:
        for program in programs:
            program.communicate(b"\n")
    assert identities() == {(socket.gethostname(), number) for number in "012"}


def test_a_daemon_is_still_profiled_after_the_command_has_exited(receiver: ProfileReceiver) -> None:
    code = """
if os.fork(): sys.exit()
os.setsid()
for descriptor in (1, 2): os.dup2(os.open(os.devnull, os.O_WRONLY), descriptor)
sys.stdin.read()
job(0.3)
"""
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*phlare_run(receiver.url), *python(code)], env=environment(), **pipes) as process:
        assert b"Error" not in process.stderr.read()  # ends although the daemon lives on

    wait_for(lambda: receiver.cpu_seconds("job") > 0.2, "the daemon's work arrives")


def test_a_daemon_that_starts_after_the_run_has_ended_does_not_keep_stderr_open(receiver: ProfileReceiver) -> None:
    code = """
import ctypes
ctypes.pythonapi.PyOS_BeforeFork()
if ctypes.PyDLL(None).fork(): ctypes.pythonapi.PyOS_AfterFork_Parent(); sys.exit()
ctypes.PyDLL(None).getchar()  # delays the profiler's fork hook, as a crowded machine can
ctypes.pythonapi.PyOS_AfterFork_Child()
for descriptor in (1, 2): os.dup2(os.open(os.devnull, os.O_WRONLY), descriptor)
sys.stdin.read()
job(0.3)
"""
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen([*phlare_run(receiver.url), *python(code)], env=environment(), **pipes) as process:
        assert process.wait(HANG_SECONDS) == 0
        process.stdin.write(b"x")
        os.set_blocking(process.stderr.fileno(), False)
        wait_for(lambda: process.stderr.read() == b"", "stderr ends")

    wait_for(lambda: receiver.cpu_seconds("job") > 0.2, "the daemon's work arrives")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")
def test_a_fork_that_drops_its_privileges_is_still_profiled(receiver: ProfileReceiver) -> None:
    receiver.profile(python("if os.fork() == 0: os.setuid(65534); job(0.3); os._exit(0)\nos.wait()"))
    wait_for(lambda: receiver.cpu_seconds("job") > 0.2, "the fork's work arrives")


@pytest.mark.parametrize("wrapper", [[], *for_release(["timeout", "100"])])
def test_a_terminal_shows_the_summary_and_the_link_to_the_run(receiver: ProfileReceiver, wrapper: list[str]) -> None:
    service = f"summary-{os.getpid()}-{len(wrapper)}"

    def summary(name: str, code: str) -> tuple[list[str], float]:
        command = [*phlare_run(receiver.url, "--service", name), *wrapper, *python(code)]
        lines = run_in_terminal(command, environment()).lines
        [cpu_ms] = re.findall(r"phlare: python -c took .*, with ([\d.]+) ms of CPU time", "\n".join(lines))
        return lines, float(cpu_ms)

    # The interpreter's start counts too, and its cost depends on the machine.
    _, start_cpu_ms = summary(f"idle-{service}", "fork_job(0); time.sleep(2)")
    lines, cpu_ms = summary(service, "burn(0.1); fork_job(0.5); time.sleep(2)")

    assert cpu_ms - start_cpu_ms == pytest.approx(600, abs=150)
    assert any(" burn (<string>:" in line for line in lines)
    link = parse_qs(urlsplit(lines[-1].split()[-1]).query)
    assert (urlsplit(lines[-1].split()[-1]).path, link["service"]) == ("/service", [service])
    start_ms, end_ms = int(link["from"][0]), int(link["until"][0])
    samples = [one for one in receiver.samples if one.labels["service_name"] == service]
    assert samples
    assert [one for one in samples if not start_ms <= one.time_ns // 10**6 < end_ms] == []


def test_a_rejected_profile_is_saved_and_old_ones_are_deleted(cache: Path) -> None:
    cache.mkdir(parents=True)
    for number in range(MAX_CACHED_FILES):
        (old := cache / f"old-{number}.pb.gz").touch()
        os.utime(old, (number, number))

    with serving(ScriptedResponse(401, {"message": "No token."}, (("Phlare-Reason", "unauthenticated"),))) as server:
        done = run([*phlare_run(server.url, "--service", "my shop"), *python("fork_job(0.3)")])

    [line] = done.stderr.splitlines()
    assert line.startswith(f"phlare: cannot upload profiles to {server.url}: HTTP 401: No token.")
    _, _, path, _, service = shlex.split(line.rpartition("with: ")[2])
    assert (saved_seconds(Path(path), "job"), service) == (pytest.approx(0.3, abs=0.1), "my shop")
    assert len(list(cache.iterdir())) == MAX_CACHED_FILES
    assert not (cache / "old-0.pb.gz").exists()


def test_the_requested_file_is_complete_when_a_shell_continues(receiver: ProfileReceiver, tmp_path: Path) -> None:
    output, copy = tmp_path / "run.pb.gz", tmp_path / "copy.pb.gz"
    step = shlex.join(python("job(0.3); time.sleep(1)"))

    receiver.profile(["sh", "-c", f"{step}; {step}; cp {output} {copy}"], "--memory", "-o", str(output))

    assert saved_seconds(copy, "job") == pytest.approx(0.6, abs=0.15)
    assert (tmp_path / "run.memory.pb.gz").exists()


def test_the_profile_of_a_killed_program_is_saved(receiver: ProfileReceiver, tmp_path: Path) -> None:
    output = tmp_path / "run.pb.gz"
    command = [*phlare_run(receiver.url, "-o", str(output)), *python("job(1000)")]
    with subprocess.Popen(command, env=environment(), stderr=subprocess.PIPE) as process:
        try:
            wait_for(lambda: receiver.cpu_seconds("job") > 0, "the first profile")
        finally:
            process.kill()
        process.communicate()

    assert process.returncode == -signal.SIGKILL
    assert saved_seconds(output, "job") >= receiver.cpu_seconds("job") * 0.999
