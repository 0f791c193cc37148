"""`phlare run` explains a real program in a terminal, without a server and without the server's packages."""

from __future__ import annotations

import json
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.integration.agent.receiver import ProfileReceiver, environment
from tests.support.agent.terminal import TerminalRun, run_in_terminal
from tests.support.cases import for_release
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

_UNITS = {"ns": 1e-9, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "B": 1, "KiB": 2**10, "MiB": 2**20}
_FIGURE = rf"~?(-?[\d.]+) ({'|'.join(_UNITS)})\b"
#: Each program prints how long it has waited, and the CPU time of its busy line.
PRELUDE = """\
import asyncio, concurrent.futures, json, time
def busy(seconds):
    began = time.thread_time()
    while time.thread_time() < began + seconds: sum(n * n for n in range(20_000))
    return time.thread_time() - began
def report(began, waited, cpu): print(json.dumps([waited - began, cpu]))
"""
PROGRAMS = {
    "plain": """
began = time.monotonic()
time.sleep(3)
report(began, time.monotonic(), busy(0.8))
""",
    "asyncio": """
async def fetch():
    await asyncio.sleep(3)
async def main():
    began = time.monotonic()
    await asyncio.gather(fetch(), fetch(), fetch())
    report(began, time.monotonic(), busy(0.8))
asyncio.run(main())
""",
    "pool": """
if __name__ == "__main__":
    began = time.monotonic()
    time.sleep(3)
    waited = time.monotonic()
    with concurrent.futures.ProcessPoolExecutor(2) as pool:
        report(began, waited, sum(pool.map(busy, [0.6, 0.6])))
""",
    "pytest": """
def test_one():
    began = time.monotonic()
    time.sleep(3)
    report(began, time.monotonic(), busy(0.8))
""",
}
NOTEBOOK = """
from jupyter_client.manager import start_new_kernel
manager, client = start_new_kernel(stderr=open("/dev/null", "w"))
for cell in [
    "import time\\ndef score():\\n    while time.thread_time() < end: sum(n * n for n in range(20_000))",
    "end = time.thread_time() + 0.5\\nscore()",
    "time.sleep(0.5)\\n" * 4 + "time.sleep(1)  # a private remark",
]:
    assert client.execute_interactive(cell)["content"]["status"] == "ok"
client.stop_channels()
manager.shutdown_kernel()
"""
#: Runs `CELLS`, and prints the status and the output of each.
MAGIC_NOTEBOOK = """
import json
from jupyter_client.manager import start_new_kernel
manager, client = start_new_kernel(stderr=open("/dev/null", "w"))
results = []
for cell in CELLS:
    output = []
    reply = client.execute_interactive(cell, output_hook=lambda message: output.append(message["content"]))
    results.append([reply["content"]["status"], "".join(content.get("text", "") for content in output)])
client.stop_channels()
manager.shutdown_kernel()
print(json.dumps(results))
"""
MAGIC_CELLS = [
    "import asyncio, time\ndef pause():\n    time.sleep(1)",
    "%load_ext phlareweb",
    "%%phlare\nbegan = time.monotonic()\npause()\nprint(time.monotonic() - began)",
    "time.sleep(1)",
    "%%phlare\nawait asyncio.sleep(1.5)\n1 / 0",
    "%%phlare --html\npause()",
    "%%capture\n\ntime.sleep(1.5)",
    "from phlareweb.agent.process import installed_profiler\nprint(installed_profiler().is_running)",
]


class Row(NamedTuple):
    value: float
    place: str
    parts: dict[str, float]
    below: list[str]


def rows_of(lines: list[str], title: str) -> list[Row]:
    """Parse the table whose title matches."""
    start = next(at for at, line in enumerate(lines) if re.match(f"phlare: {title}", line))
    rows: list[Row] = []
    for line in lines[start + 1 :]:
        if found := re.match(rf"  {_FIGURE} (.*?)(?:: (.*))?$", line):
            parts = {
                name: float(n) * _UNITS[unit] for name, n, unit in re.findall(rf"(\w[^,]*?) {_FIGURE}", found[4] or "")
            }
            rows.append(Row(float(found[1]) * _UNITS[found[2]], found[3], parts, []))
        elif line.startswith("      "):
            rows[-1].below.append(line.strip())
        else:
            break
    return rows


class Launcher(NamedTuple):
    """`phlare run` without site-packages. Its default URL is a closed port, and not this machine's real default."""

    folder: Path
    closed_url: str

    def command(self, code: str, *options: str, runner: Sequence[str] = ()) -> list[str]:
        (self.folder / "job.py").write_text(code, encoding="utf-8")
        start = (
            f"from phlareweb.host import local_servers; local_servers.DEFAULT_URL = {self.closed_url!r}\n"
            "from phlareweb.entry import phlare; phlare()"
        )
        return [sys.executable, "-SP", "-c", start, "run", *options, "--", sys.executable, *runner, "job.py"]

    def show(self, *arguments: str) -> str:
        command = [sys.executable, "-SP", "-c", "from phlareweb.entry import phlare; phlare()", "show", *arguments]
        return subprocess.check_output(command, cwd=self.folder, env=self.variables, text=True)

    @property
    def variables(self) -> dict[str, str]:
        folders = ("XDG_CACHE_HOME", "IPYTHONDIR", "JUPYTER_RUNTIME_DIR", "JUPYTER_DATA_DIR")
        return environment(**dict.fromkeys(folders, str(self.folder)), PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")

    def run(self, code: str, *options: str, runner: Sequence[str] = ()) -> TerminalRun:
        command = self.command(code, *options, runner=runner)
        return run_in_terminal(command, self.variables, self.folder, waits_for_uploader=True)

    def run_without_terminal(self, code: str, *options: str) -> subprocess.CompletedProcess[str]:
        command = self.command(code, *options)
        return subprocess.run(command, cwd=self.folder, env=self.variables, capture_output=True, text=True)


@pytest.fixture
def launcher(tmp_path: Path) -> Iterator[Launcher]:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield Launcher(tmp_path, f"http://127.0.0.1:{unused.getsockname()[1]}")


@pytest.mark.alone
@pytest.mark.parametrize("kind", PROGRAMS)
@pytest.mark.release
def test_the_waiting_line_and_the_busy_line_come_first(launcher: Launcher, kind: str) -> None:
    done = launcher.run(PRELUDE + PROGRAMS[kind], runner=("-m", "pytest", "-qs") if kind == "pytest" else ())

    waited, cpu = json.loads(done.stdout.splitlines()[0])
    waiting, working = sorted(rows_of(done.lines, r"\S+ took")[:2], key=lambda row: row.parts.get("CPU", 0))
    assert "sleep(3)" in waiting.below[0]
    assert (waiting.value, waiting.parts["sleeping"]) == pytest.approx((waited, waited), rel=0.1)
    assert (working.place, working.parts["CPU"]) == ("busy (job.py:4)", pytest.approx(cpu, rel=0.1))


def test_a_missing_server_is_normal_and_the_program_is_unchanged(launcher: Launcher) -> None:
    done = launcher.run("import time; time.sleep(1.5); print('result'); raise SystemExit(3)")

    assert (done.stdout, done.status) == ("result\n", 3)
    assert [line.split()[1:3] for line in done.lines if line.startswith("phlare:")] == [["job.py", "took"]]
    assert not any("server" in line for line in done.lines if not line.startswith("Saved: "))


def test_a_configured_server_that_is_missing_gets_a_warning(launcher: Launcher) -> None:
    lines = launcher.run(PRELUDE + "busy(0.1)", "--url", launcher.closed_url).lines

    assert lines[0].startswith(f"phlare: cannot upload profiles to {launcher.closed_url}: Connection refused.")
    assert lines[-1].startswith("Undelivered profiles wait in")


def test_without_a_terminal_the_report_follows_one_line_about_the_server(launcher: Launcher) -> None:
    done = launcher.run_without_terminal(PRELUDE + "busy(0.2)", "--html", "run.html", "-o", "pprof.html")

    notice, *lines = done.stderr.splitlines()
    assert notice.startswith("phlare: no server is configured (PHLARE_URL)")
    assert "busy (job.py:4)" in [row.place for row in rows_of(lines, "job.py took")]
    assert done.stdout == ""
    assert "while time.thread_time() \\u003c began" in (launcher.folder / "run.html").read_text("utf-8")
    assert (launcher.folder / "pprof.html").read_bytes().startswith(b"\x1f\x8b")


@pytest.mark.oldest
def test_a_run_is_compared_with_the_last_one_and_shown_again(launcher: Launcher) -> None:
    first = launcher.run_without_terminal(PRELUDE + "busy(0.3)", "--against", "last", "--save", "first.run")
    second = launcher.run_without_terminal(PRELUDE + "time.sleep(2)\nbusy(0.3)", "--against", "last")

    assert first.stderr.startswith("phlare: no earlier run of this command")
    assert launcher.show("first.run") in first.stderr
    assert launcher.show("last", "--against", "last") in second.stderr
    change = json.loads(launcher.show("last", "--against", "first.run", "--json"))["changes"][0]
    assert (change["line"], change["text"], change["kind"], change["is_edited"]) == (7, "time.sleep(2)", "wait", True)


def test_last_is_the_previous_run_also_if_that_printed_no_report(launcher: Launcher, receiver: ProfileReceiver) -> None:
    launcher.run_without_terminal("import time; time.sleep(1.5)")
    quiet = launcher.run_without_terminal("rows = b'x' * (1 << 20)", "--url", receiver.url, "--memory")
    third = launcher.run_without_terminal("import time; rows = b'x' * (99 << 20); time.sleep(0.7)", "--against", "last")

    assert "took" not in quiet.stderr
    assert "Not comparable: only the baseline was profiled with --memory." in third.stderr
    assert "Peak resident memory: " in third.stderr
    assert re.search(r"\+\d+ ms <module> \(job.py:1\): waiting", third.stderr), third.stderr


def test_last_is_no_older_run_if_the_previous_one_has_no_report(launcher: Launcher) -> None:
    for _ in range(2):
        launcher.run_without_terminal(PRELUDE + "busy(0.1)")
    max((launcher.folder / "phlareweb" / "runs").iterdir()).write_bytes(b"")  # as after a kill of its uploader

    done = launcher.run_without_terminal(PRELUDE + "busy(0.1)", "--against", "last")

    assert "not compared: the last run has no report" in done.stderr
    assert "(was " not in done.stderr


@pytest.mark.release
def test_a_run_tells_waiting_for_a_core_from_other_waiting(launcher: Launcher) -> None:
    code = """
import os, subprocess
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
rival = subprocess.Popen(["timeout", "100", "sh", "-c", "while :; do :; done"])
began = time.monotonic()
cpu = busy(1)
print(time.monotonic() - began - cpu)
rival.terminate()
"""
    done = launcher.run(PRELUDE + code)

    [row] = [row for row in rows_of(done.lines, "job.py took") if row.place == "busy (job.py:4)"]
    assert row.parts["waiting for a core"] == pytest.approx(float(done.stdout), rel=0.3)


def test_memory_is_shown_by_line(launcher: Launcher) -> None:
    code = "small = b'a' * (20 << 20)\nlarge = b'b' * (60 << 20)\ndel large"
    first, second, *_ = rows_of(launcher.run(code, "--memory").lines, "Peak memory")

    assert (first.place, first.value) == ("<module> (job.py:2)", pytest.approx(60 << 20, rel=0.02))
    assert (second.below, second.value) == (["| small = b'a' * (20 << 20)"], pytest.approx(20 << 20, rel=0.02))


def test_a_web_server_that_is_interrupted_shows_its_routes(launcher: Launcher) -> None:
    code = """
import http.client, os, signal, threading, time, flask, werkzeug.serving
app = flask.Flask("shop")
@app.get("/slow/<number>")
def slow(number):
    time.sleep(0.3)
    return ""
@app.get("/quick")
def quick():
    return ""
server = werkzeug.serving.make_server("127.0.0.1", 0, app)
def visit():
    for path in ["/quick", "/slow/1", "/slow/2", "/slow/3", "/quick"]:
        connection = http.client.HTTPConnection("127.0.0.1", server.port)
        connection.request("GET", path)
        connection.getresponse().read()
    os.kill(os.getpid(), signal.SIGINT)
signal.signal(signal.SIGINT, signal.default_int_handler)
threading.Thread(target=visit).start()
server.serve_forever()
"""
    lines = launcher.run(code).lines

    assert [line.split()[2] for line in lines if line.startswith("phlare: GET")] == ["/slow/<number>:", "/quick:"]
    assert rows_of(lines, "GET /slow/<number>: calls 3")[0].below[0] == "| time.sleep(0.3)"


@pytest.mark.parametrize("options", [[], *for_release(["--source"])])
def test_a_notebook_shows_its_cells_and_uploads_their_text_only_on_request(
    launcher: Launcher, receiver: ProfileReceiver, options: list[str]
) -> None:
    lines = launcher.run(NOTEBOOK, "--url", receiver.url, *options).lines

    texts = {row.place: row.below[:1] for row in rows_of(lines, "3 notebook cells took")}
    assert [texts[f"<module> (In[3]:{line})"] for line in range(1, 5)] == [["| time.sleep(0.5)"]] * 4
    assert texts["<module> (In[3]:5)"] == ["| time.sleep(1)  # a private remark"]
    assert texts["score (In[1]:3)"][0].startswith("| while time.thread_time()")
    wait_for(lambda: receiver.total("calls", task="notebook cell", call_kind="stream") == 3, "the cells arrive")
    assert any("a private remark" in text for text in receiver.texts) == bool(options)


def meanwhile_of(row: Row) -> dict[str, float]:
    found = (re.fullmatch(rf"meanwhile {_FIGURE} in (.*)", line) for line in row.below)
    return {match[3]: float(match[1]) * _UNITS[match[2]] for match in found if match}


def test_a_wait_shows_the_threads_and_processes_that_ran_meanwhile(launcher: Launcher) -> None:
    code = """\
import queue, subprocess, sys, threading, time
def work():
    while jobs.get():
        time.sleep(2)
        jobs.task_done()
if sys.argv[1:]:
    time.sleep(2)
    sys.exit()
jobs = queue.Queue()
for _ in range(3): threading.Thread(target=work, daemon=True).start()
for _ in range(2): jobs.put(True)
jobs.join()
subprocess.run([sys.executable, "job.py", "child"])
subprocess.run("sleep 2; true", shell=True)
"""
    rows = {row.place: row for row in rows_of(launcher.run(code).lines, "job.py took")}

    sleep = Path(shutil.which("sleep") or "").resolve().name
    causes = {12: "work (job.py:4)", 13: "<module> (job.py:7)", 14: f"subprocess {sleep}"}
    for line, cause in causes.items():
        row = rows[f"<module> (job.py:{line})"]
        assert row.value > 1.5
        assert meanwhile_of(row)[cause] == pytest.approx(2, rel=0.3)
    assert "work (job.py:3)" not in meanwhile_of(rows["<module> (job.py:12)"])


@pytest.mark.release
def test_an_exit_that_shares_its_core_waits_for_the_core_and_not_by_itself(launcher: Launcher) -> None:
    code = """
import os, subprocess
os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
class Large:
    def __del__(self, clock=time.thread_time, sleep=time.sleep):
        began = clock()
        while clock() < began + 0.3: pass
        sleep(0.1)
large = Large()
for _ in range(2):
    until_exit = f"while [ -e /proc/{os.getpid()}/exe ]; do :; done"
    subprocess.Popen(["sh", "-c", until_exit], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
"""
    parts = {row.place: row for row in rows_of(launcher.run(PRELUDE + code).lines, "job.py took")}[
        "Interpreter exit"
    ].parts

    assert parts["waiting for a core"] > 0.3
    assert 0.05 < parts["waiting"] < parts["waiting for a core"]


def test_the_exit_and_the_subprocesses_have_the_kernels_cpu_time(launcher: Launcher) -> None:
    code = """
import os, subprocess
class Large:
    def __del__(self, clock=time.thread_time):
        began = clock()
        while clock() < began + 0.5: pass
large = Large()
subprocess.run(["sh", "-c", "i=0; while [ $i -lt 200000 ]; do i=$((i + 1)); done"])
print(sum(os.times()[2:4]))
"""
    done = launcher.run(PRELUDE + code)

    rows = {row.place: row for row in rows_of(done.lines, "job.py took")}
    assert 0.5 <= rows["Interpreter exit"].parts["CPU"] < 0.8
    assert rows["Subprocesses"].parts == {"CPU": rows["Subprocesses"].value}, "none of it is a part of the duration"
    assert rows["Subprocesses"].parts["CPU"] == pytest.approx(float(done.stdout), abs=0.1)


@pytest.mark.parametrize("runner", [[], *for_release(["-m", "pytest", "-qs"])])
def test_a_program_with_a_test_client_shows_both_tables(
    launcher: Launcher, receiver: ProfileReceiver, runner: list[str]
) -> None:
    code = """\
import flask, time
app = flask.Flask("shop")
@app.get("/page")
def page():
    time.sleep(1.5)
    return ""
def test_page():
    time.sleep(1.5)
    app.test_client().get("/page").close()
    time.sleep(1.5)
if __name__ == "__main__": test_page()
"""
    lines = launcher.run(code, "--url", receiver.url, runner=runner).lines

    seconds = {row.place: row.value for row in rows_of(lines, r"\S+ took")}
    places = ("test_page (job.py:8)", "page (job.py:5)", "test_page (job.py:10)")
    assert [seconds[place] for place in places] == pytest.approx([1.5] * 3, rel=0.3)
    assert rows_of(lines, "GET /page")[0].place == places[1]
    wait_for(lambda: receiver.total("calls", route="/page") == 1, "the request arrives")
    assert not receiver.select("runs")


@pytest.mark.parametrize("is_launched", [False, *for_release(True)])
def test_the_magic_prints_the_table_of_one_cell(launcher: Launcher, is_launched: bool) -> None:
    launched = launcher.command(f"CELLS = {MAGIC_CELLS!r}\n{MAGIC_NOTEBOOK}")
    command = launched if is_launched else [sys.executable, "job.py"]
    variables = launcher.variables | {"_PHLARE_LOCAL_URL": launcher.closed_url}

    ended = subprocess.run(command, cwd=launcher.folder, env=variables, capture_output=True, text=True, check=True)

    _, loaded, (_, first), plain, (status, second), wrong, _, is_running = json.loads(ended.stdout)
    seconds, *lines = first.splitlines()
    row = rows_of(lines, "1 notebook cell took")[0]
    assert (row.place, row.below) == ("pause (In[1]:3)", ["| time.sleep(1)"])
    assert row.value == pytest.approx(float(seconds), rel=0.3)
    assert (status, rows_of(second.splitlines(), "1 notebook cell took")[0].place) == ("error", "<module> (In[5]:2)")
    assert "sleep(1)" not in second
    assert "cannot upload" not in first + second
    assert loaded == plain == ["ok", ""]
    assert wrong[0] == "error"
    assert is_running == ["ok", f"{is_launched}\n"]
    if is_launched:
        rows = rows_of(ended.stderr.splitlines(), f"{len(MAGIC_CELLS)} notebook cells took")
        assert {row.place: row.below for row in rows}["<module> (In[7]:3)"] == ["| time.sleep(1.5)"]


@pytest.mark.parametrize("workers", [[], *for_release(["-p", "xdist.plugin", "-n", "2"])])
def test_the_slowest_tests_have_their_durations_and_lines(launcher: Launcher, workers: list[str]) -> None:
    code = """\
import asyncio, time, unittest, pytest
def pause(seconds):
    time.sleep(seconds)
@pytest.fixture
def database():
    time.sleep(0.4)
@pytest.mark.parametrize("name", ["ann", "bob"])
def test_cases(name):
    pause(0.7)
def test_fixture(database): pass
class Suite(unittest.IsolatedAsyncioTestCase):
    async def test_async(self):
        await asyncio.gather(asyncio.sleep(1), asyncio.sleep(1))
        assert False
"""
    command = launcher.command(code, runner=("-m", "pytest", "--durations=0", "--durations-min=0", *workers))
    ended = subprocess.run(command, cwd=launcher.folder, env=launcher.variables, capture_output=True, text=True)

    rows = {row.place.split()[0]: row for row in rows_of(ended.stderr.splitlines(), "The slowest of 4 tests")}
    for name, row in rows.items():
        pattern = rf"(?m)^([\d.]+)s \w+ +job.py::{name.replace('.', '::')}"
        assert row.value == pytest.approx(sum(map(float, re.findall(pattern, ended.stdout))), abs=0.04)
    assert rows["test_cases"].below[0].endswith(" pause (job.py:3) | time.sleep(seconds)")
    assert " Suite.test_async (job.py:13) | await asyncio.gather(" in rows["Suite.test_async"].below[0]
    assert rows["test_fixture"].parts["setup and teardown"] >= 0.4
    assert rows["test_fixture"].below == []


@pytest.mark.release
def test_the_queries_and_fetches_of_aiosqlite_are_sql_time_once(launcher: Launcher) -> None:
    code = """\
import asyncio, time, aiosqlite
COUNT = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000000) SELECT i FROM n WHERE i < 3"
async def main():
    async with aiosqlite.connect(":memory:") as db:
        began = time.monotonic()
        rows = [await (await db.execute(COUNT)).fetchall() for _ in range(3)]
        print(time.monotonic() - began)
asyncio.run(main())
"""
    done = launcher.run(code)

    row = rows_of(done.lines, "job.py took")[0]
    assert (row.place, row.parts["SQL"]) == ("main (job.py:6)", pytest.approx(float(done.stdout), rel=0.1))
    assert any(line.endswith("3 queries") and row.place in line for line in done.lines)
