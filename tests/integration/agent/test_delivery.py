"""What reaches the server and stderr: control from code, releases, resident memory, notices and a late server."""

from __future__ import annotations

import gzip
import os
import re
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import pytest

from phlareweb.agent.delivery.protocol import LOCAL_URL_VARIABLE
from phlareweb.agent.delivery.spool import spool_folder
from phlareweb.common.proto import push_pb2
from tests.integration.agent.receiver import ProfileReceiver, environment, run
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.hosts.wrong_clock import wrong_clock
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

PRELUDE = """
import os, sys, time
from phlareweb import agent
def work(step, seconds=0.1):
    with agent.labelled(step=step):
        end = time.thread_time() + seconds
        while time.thread_time() < end: pass
"""


def python(code: str) -> list[str]:
    return [sys.executable, "-c", PRELUDE + code]


def notices(stderr: str) -> list[str]:
    return [line for line in stderr.splitlines() if not line.startswith("phlare: profiling")]


def test_stop_ends_profiling_until_the_next_start(receiver: ProfileReceiver) -> None:
    code = """
print(agent.flush(), agent.start()); work("first")
print(agent.stop(), agent.stop(), flush=True); work("stopped")
if os.fork() == 0: work("fork"); os._exit(0)
os.wait()
print(agent.start()); work("second")
print(agent.flush())
"""
    done = run(python(code), PHLARE_AGENT_URL=receiver.url)

    assert (done.stdout, done.stderr) == ("False True\nTrue False\nTrue\nTrue\n", "")
    assert {one.labels["step"] for one in receiver.select("cpu") if "step" in one.labels} == {"first", "second"}


def test_flush_returns_false_if_the_server_rejects_the_profile() -> None:
    with serving(ScriptedResponse(401, headers=(("Phlare-Reason", "unauthenticated"),))) as server:
        done = run(python("agent.start(); work('one'); print(agent.flush())"), PHLARE_AGENT_URL=server.url)

    assert (done.stdout, done.stderr.count("HTTP 401")) == ("False\n", 1)


def test_start_returns_false_if_the_uploader_cannot_run(receiver: ProfileReceiver) -> None:
    done = run(
        python("sys.executable = '/no/python'; print(agent.start()); work('one')"), PHLARE_AGENT_URL=receiver.url
    )

    [line] = done.stderr.splitlines()
    assert (done.stdout, "not profiled" in line, "/no/python" in line) == ("False\n", True, True)


@pytest.mark.parametrize(
    ("options", "version"), [((), "7"), (("--release", "2"), "2"), (("--label", "release=3"), "3")]
)
def test_a_configured_release_precedes_a_detected_one(
    receiver: ProfileReceiver, options: tuple[str, ...], version: str
) -> None:
    receiver.profile(python("work('one')"), *options, DD_VERSION="7")

    assert {(one.labels["release"], one.labels["version"]) for one in receiver.samples} == {(version, version)}


def test_a_detected_release_does_not_hide_a_label_of_the_program() -> None:
    code = "agent.start(); agent.labelled(version='own')(work)('one'); assert agent.flush()"
    with serving(ScriptedResponse(200)) as server:
        run(python(code), PHLARE_AGENT_URL=server.url, DD_VERSION="7")

    series = [one for _, _, body in server.requests for one in push_pb2.PushRequest.FromString(body).series]
    labelled = [one for one in series if b"\x03own" in gzip.decompress(one.samples[0].raw_profile)]
    assert {label.name for one in labelled for label in one.labels} & {"release", "version"} == {"release"}


@pytest.mark.parametrize("is_preloaded", [False, True])
def test_each_process_has_the_release_of_the_code_that_it_runs(
    receiver: ProfileReceiver, tmp_path: Path, is_preloaded: bool
) -> None:
    git = "git -c user.name=test -c user.email=test@example.com"
    (tmp_path / "shop.py").write_text("VERSION = 'one'")
    subprocess.run(f"git init -q && git add . && {git} commit -qm one", shell=True, cwd=tmp_path, check=True)
    # The uploader looks for edits when a process registers. Each flush waits for that, before the next edit.
    code = f"""
if {is_preloaded}: import shop
assert agent.flush()
for change in ("true", "echo \\"VERSION = 'two'\\" > shop.py && {git} commit -qam two"):
    os.system(change)
    if os.fork() == 0:
        import shop; work(shop.VERSION); agent.flush(); os._exit(0)
    os.wait()
os.system("echo \\"VERSION = 'edited'\\" > shop.py")
os.system(sys.executable + " -c 'import shop; from phlareweb import agent; agent.call(shop.VERSION)(int)()'")
assert agent.flush()
"""
    command = [*receiver.phlare_run(), *python(code)]
    subprocess.run(command, cwd=tmp_path, env=environment(PYTHONDONTWRITEBYTECODE="1"), check=True)

    log = ["git", "log", "--format=%h", "--abbrev=12"]
    second, first = subprocess.check_output(log, cwd=tmp_path, text=True).split()
    releases = {
        (sample.labels["step"], sample.labels["release"]) for sample in receiver.samples if "step" in sample.labels
    }
    assert releases == ({("one", first)} if is_preloaded else {("one", first), ("two", second)})
    [edited] = {sample.labels["release"] for sample in receiver.select("calls", task="edited")}
    assert edited.startswith(f"{second}-dirty-")


def test_pages_that_forks_share_count_once(receiver: ProfileReceiver) -> None:
    code = """
table, pids, (ready, notify), (end, finish) = b"x" * (100 << 20), [os.getpid()], os.pipe(), os.pipe()
for _ in range(3):
    pids.append(os.fork())
    if pids[-1] == 0:
        agent.flush(); os.write(notify, b"x"); os.read(end, 1); os._exit(0)
    os.read(ready, 1)
time.sleep(1.1)  # a snapshot starts up to one second before it is taken
began = time.time_ns() - 10**9
assert agent.flush()
rows = [line.split() for pid in pids for line in open(f"/proc/{pid}/smaps_rollup")]
print(began, *[sum(int(row[1]) << 10 for row in rows if row[0] == name) for name in ("Pss:", "Pss_Anon:")])
os.write(finish, b"xxx")
"""
    done = receiver.profile(python(code), "--memory", PHLARE_AGENT_UPLOAD_SECONDS="300")
    began_ns, resident, anonymous = map(int, done.stdout.split())

    for sample_type, expected in (("inuse_resident_space", resident), ("inuse_space", anonymous)):
        samples = [one for one in receiver.select(sample_type) if one.time_ns >= began_ns]
        snapshot = [one for one in samples if one.time_ns == min(one.time_ns for one in samples)]
        assert sum(one.value for one in snapshot) == pytest.approx(expected, rel=0.1), sample_type


def test_the_uploads_of_many_workers_pass_the_default_body_limit_of_nginx(receiver: ProfileReceiver) -> None:
    receiver.max_body_bytes = 1 << 20
    code = """
(ready, notify), (end, finish) = os.pipe(), os.pipe()
work("start"); agent.flush()
for worker in range(16):
    if os.fork() == 0:
        for _ in range(200):
            with agent.call(os.urandom(250).hex()): pass
        os.write(notify, b"x"); os.read(end, 1); os._exit(0)
    os.read(ready, 1)
os.write(finish, b"x" * 16)
for worker in range(16): os.wait()
assert agent.flush()
"""
    done = receiver.profile(python(code), PHLARE_AGENT_UPLOAD_SECONDS="300")

    assert notices(done.stderr) == []
    assert list(Counter(one.labels["process"] for one in receiver.select("calls")).values()) == [200] * 16


def test_resident_memory_needs_no_option(receiver: ProfileReceiver) -> None:
    receiver.profile(python("table = b'x' * (100 << 20); assert agent.flush()"))

    assert 100 < max(one.value for one in receiver.select("inuse_resident_space")) >> 20 < 140


def test_mistyped_settings_are_reported_once(receiver: ProfileReceiver) -> None:
    code = "import subprocess; subprocess.run([sys.executable, '-c', 'pass'])"
    done = receiver.profile(python(code), "-l", "team=shop,region=eu", PHLARE_AGENT_LABEL="a=b")

    label, variable = notices(done.stderr)
    assert "repeat the option" in label
    assert variable.endswith("Did you mean PHLARE_AGENT_LABELS?")


@pytest.mark.parametrize(
    ("flag", "variables", "cause"), [("-sE", "os.environ", "-E"), ("-s", "{'A': ''}", "PYTHONPATH")]
)
def test_a_launcher_that_escapes_is_reported(
    receiver: ProfileReceiver, tmp_path: Path, flag: str, variables: str, cause: str
) -> None:
    log = tmp_path / "stderr"
    wait = f"import time\nwhile 'not profiled' not in open({str(log)!r}).read(): time.sleep(0.05)"
    launcher = python(f"os.execve(sys.executable, [sys.executable, {flag!r}, '-c', {wait!r}], {variables})")

    run(["sh", "-c", f'exec "$@" 2>{log}', "sh", *receiver.phlare_run(), *launcher])

    [line] = notices(log.read_text())
    assert cause in line


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a socket to another user")
def test_without_a_configured_url_only_the_users_own_listener_gets_anything(receiver: ProfileReceiver) -> None:
    program = python("agent.start(); work('one'); print(agent.flush())")
    os.fchown(receiver.fileno(), 65534, 65534)
    done = run(program, **{LOCAL_URL_VARIABLE: receiver.url})
    assert (done.stdout, "you run no server there" in done.stderr, receiver.bodies) == ("False\n", True, [])

    assert run(program, PHLARE_AGENT_URL=receiver.url).stdout == "True\n"
    os.fchown(receiver.fileno(), 0, 0)
    assert run(program, **{LOCAL_URL_VARIABLE: receiver.url}).stdout == "True\n"


KILL_UPLOADER = """
import psutil, select
from phlareweb.agent.delivery.exit_watch import open_pidfd
def kill_uploader():
    for process in psutil.process_iter(["cmdline", "environ"]):
        is_own = (process.info["environ"] or {}).get("MARK") == os.environ["MARK"]
        if is_own and process.pid != os.getpid() and "uploader_main.py" in str(process.info["cmdline"]):
            exited = open_pidfd(process.pid)
            process.kill()
            select.select([exited], [], [])  # all its threads, and so its socket
"""


@pytest.mark.parametrize("has_journal", [True, False])
def test_the_run_of_a_killed_uploader_is_counted_as_lost(
    receiver: ProfileReceiver, tmp_path: Path, has_journal: bool
) -> None:
    state = {} if has_journal else {"XDG_STATE_HOME": f"{os.devnull}/state"}
    code = KILL_UPLOADER + "work('first'); assert agent.flush(); work('lost', 0.3); kill_uploader()"

    done = run([*receiver.phlare_run("--service", "job"), *python(code)], MARK=str(tmp_path), **state)

    [line] = notices(done.stderr)
    assert re.fullmatch(
        r"phlare: job has lost 1 gap( of at least .*)? with 1 run, because the uploader .* killed\.", line
    )
    wait_for(lambda: receiver.total("lost_runs") == 1, "the server has the count")
    assert (receiver.total("gap") >= 0.3e9, receiver.total("runs")) == (has_journal, 0)
    assert notices(receiver.profile(python("work('next')"), **state).stderr) == []


def test_a_profile_arrives_after_exit_once_the_server_has_started(tmp_path: Path) -> None:
    with serving(ScriptedResponse(503, {"message": "The server is starting: 3 of 9 parts are compiled."})) as server:
        phlare_run = [sys.executable, "-m", "phlareweb.cli", "run", "--url", server.url, "--"]
        done = run([*phlare_run, *python("work('one')")], XDG_CACHE_HOME=str(tmp_path))
        [line], [spooled, *_] = done.stderr.splitlines(), sorted(spool_folder().iterdir())
        attempts, server.answers = len(server.requests), [ScriptedResponse(200)]

        wait_for(lambda: not spooled.exists(), "the copy on disk is deleted")

    assert list(tmp_path.rglob("*.pb.gz")) == [], "pushing a saved profile would count the run twice"
    assert "is starting" in line
    assert server.requests[0][2] in [body for _, _, body in server.requests[attempts:]]


def test_the_wall_clock_of_the_program_does_not_affect_timestamps(receiver: ProfileReceiver, tmp_path: Path) -> None:
    ahead, began_ns = [f"{name}={value}" for name, value in wrong_clock(tmp_path, 3600).items()], time.time_ns()

    receiver.profile(["env", *ahead, *python("work('one'); assert agent.flush()")])

    assert {began_ns < one.time_ns < time.time_ns() for one in receiver.select("cpu")} == {True}


def test_a_generator_has_its_labels_and_its_consumer_does_not(receiver: ProfileReceiver) -> None:
    code = """
@agent.labelled(source="rows")
def rows():
    with agent.labelled(table="sale"):
        yield work("produce")
        yield work("produce")
for _ in rows(): work("consume")
assert agent.flush()
"""
    receiver.profile(python(code))

    found = {tuple(map(one.labels.get, ("step", "source", "table"))) for one in receiver.select("cpu")}
    assert {one for one in found if one[0]} == {("produce", "rows", "sale"), ("consume", None, None)}
