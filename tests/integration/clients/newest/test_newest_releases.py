"""Formats change, so the newest release of each profiler runs a small program, and the server must show its work.

`make clients` runs this and writes docs/reference/versions.md. Nothing is pinned, so other test runs exclude it.
"""

import json
import os
import re
import shutil
import sys
import time
import zipfile
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.clients.newest.desk import HERE, Desk
from tests.support.clients.profiled_program import Program
from tests.support.clients.toolchains import require
from tests.support.cluster.cluster import ROOT, Cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

PAGE = ROOT / "docs" / "reference" / "versions.md"
#: Only prefixes of profile types, because the period part differs between profilers.
CPU, WALL, IN_USE = "process_cpu:cpu:nanoseconds:", "wall:wall:nanoseconds:", "memory:inuse_space:bytes:"
#: Profilers estimate from a few hundred samples. A wrong unit or interval is off by a factor of two at least.
TOLERANCE = 0.2


def phlare_run(desk: Desk) -> None:
    desk.pip("ddtrace")  # installed beside the program, and unused by the profiler
    run = (sys.executable, "-m", "phlareweb.cli", "run", "--url", desk.url, "--service", desk.service)
    desk.run(*run, "--", "bin/python", "burn.py", PYTHONPATH=str(ROOT))


def pyroscope_python(desk: Desk) -> None:
    desk.pip("pyroscope-io")
    desk.run("bin/python", "burn.py", **desk.to_pyroscope)


def datadog_python(desk: Desk) -> None:
    desk.pip("ddtrace")
    desk.run("bin/ddtrace-run", "bin/python", "burn.py", **desk.to_datadog)


def py_spy(form: str, **parameters: str) -> Callable[[Desk], None]:
    def record(desk: Desk) -> None:
        desk.pip("py-spy")
        # The profiler sometimes fails on an exited child, after it has written its file.
        with suppress(AssertionError):
            desk.run("bin/py-spy", "record", "-f", form, "-o", "profile", "--", "bin/python", "burn.py")
        desk.upload(**parameters)

    return record


def pyinstrument(desk: Desk) -> None:
    desk.pip("pyinstrument")
    desk.run("bin/pyinstrument", "-r", "pyisession", "-o", "profile", "burn.py")
    desk.upload()


def viztracer(desk: Desk) -> None:
    desk.pip("viztracer")
    desk.run("bin/viztracer", "-o", "profile.json", "burn.py")
    desk.upload("profile.json")


def memray(desk: Desk) -> None:
    desk.pip("memray")
    desk.run("bin/memray", "run", "-o", "recording", "burn.py")
    desk.run("bin/memray", "transform", "csv", "-o", "profile", "recording")
    desk.upload()


def cprofile(desk: Desk) -> None:
    desk.version = sys.version.split()[0]
    desk.run(sys.executable, "-m", "cProfile", "-o", "profile", "burn.py")
    desk.upload()


def pyroscope_go(desk: Desk) -> None:
    desk.go("with_pyroscope.go", "github.com/grafana/pyroscope-go")
    desk.run("./burn", **desk.to_pyroscope)


def datadog_go(desk: Desk) -> None:
    desk.go("with_datadog.go", "github.com/DataDog/dd-trace-go/v2")
    desk.run("./burn", **desk.to_datadog, DD_PROFILING_FLUSH_ON_EXIT="true")


def go_pprof(desk: Desk) -> None:
    desk.go("with_pprof.go")
    desk.run("./burn")
    desk.upload()


def pyroscope_node(desk: Desk) -> None:
    desk.npm("@pyroscope/nodejs")
    desk.run("node", "burn.js", **desk.to_pyroscope)


def datadog_node(desk: Desk) -> None:
    desk.npm("dd-trace")
    desk.run("node", "--require=dd-trace/init", "burn.js", **desk.to_datadog, DD_PROFILING_SOURCE_MAP="false")


def node_cpu_prof(desk: Desk) -> None:
    desk.version = desk.run(require("node"), "--version").lstrip("v")
    desk.run("node", "--cpu-prof", "--cpu-prof-name=profile", "burn.js")
    desk.upload()


def pyroscope_java(desk: Desk) -> None:
    settings = {"PYROSCOPE_FORMAT": "jfr", "PYROSCOPE_UPLOAD_INTERVAL": "1s", "PYROSCOPE_PROFILER_EVENT": "itimer"}
    desk.java(f"-javaagent:{desk.maven('io.pyroscope:agent')}", **desk.to_pyroscope, **settings)


def datadog_java(desk: Desk) -> None:
    at_once = {"DD_PROFILING_START_DELAY": "0", "DD_PROFILING_START_FORCE_FIRST": "true"}
    desk.java(f"-javaagent:{desk.maven('com.datadoghq:dd-java-agent')}", **desk.to_datadog, **at_once)


def async_profiler(desk: Desk) -> None:
    machine = {"x86_64": "x64", "aarch64": "arm64"}[os.uname().machine]
    with zipfile.ZipFile(desk.maven("tools.profiler:async-profiler")) as jar:
        library = jar.extract(f"linux-{machine}/libasyncProfiler.so", desk.folder)
    desk.java(f"-agentpath:{library}=start,event=ctimer,wall=50ms,jfr,file=profile")
    desk.upload()


@dataclass(frozen=True)
class Profiler:
    """A profiler, and the figures that it must report for the program."""

    name: str
    run: Callable[[Desk], None]
    profile_type: str
    measure: str  #: the program's own figure that the profiler samples


#: External samplers count a thread that waits for a CPU as running, so they measure wall time.
PROFILERS = [
    Profiler("`phlare run`, with ddtrace installed", phlare_run, CPU, "cpu"),
    Profiler("pyroscope-io", pyroscope_python, CPU, "wall"),
    Profiler("ddtrace", datadog_python, CPU, "cpu"),
    Profiler("py-spy, `-f raw`", py_spy("raw", sample_rate="100"), CPU, "wall"),
    Profiler("py-spy, `-f speedscope`", py_spy("speedscope"), WALL, "wall"),
    Profiler("py-spy, `-f chrometrace`", py_spy("chrometrace"), WALL, "wall"),
    Profiler("pyinstrument", pyinstrument, WALL, "wall"),
    Profiler("viztracer", viztracer, WALL, "wall"),
    Profiler("memray", memray, IN_USE, "bytes"),
    Profiler("cProfile", cprofile, WALL, "wall"),
    Profiler("pyroscope-go", pyroscope_go, CPU, "cpu"),
    Profiler("dd-trace-go", datadog_go, CPU, "cpu"),
    Profiler("Go's runtime/pprof", go_pprof, CPU, "cpu"),
    Profiler("@pyroscope/nodejs", pyroscope_node, WALL, "wall"),
    Profiler("dd-trace for Node", datadog_node, CPU, "cpu"),
    Profiler("`node --cpu-prof`", node_cpu_prof, WALL, "wall"),
    Profiler("pyroscope-java", pyroscope_java, CPU, "cpu"),
    Profiler("dd-java-agent", datadog_java, CPU, "cpu"),
    Profiler("async-profiler", async_profiler, CPU, "cpu"),
]
MEASURES = {"cpu": "CPU time", "wall": "wall time", "bytes": "memory"}


@pytest.fixture(scope="module")
def rows() -> Iterator[dict[str, str]]:
    """The page's table rows by profiler. Rows of profilers that are not run are preserved."""
    text = PAGE.read_text("utf-8")
    head = text[: text.index("\n", text.index("| ---")) + 1]
    found = {row.split("|")[1].strip(): row for row in text.removeprefix(head).splitlines()}
    yield found
    PAGE.write_text(head + "".join(f"{found[one.name]}\n" for one in PROFILERS if one.name in found), "utf-8")


@pytest.mark.parametrize("profiler", PROFILERS, ids=lambda one: re.sub(r"\W+", "-", one.name).strip("-"))
def test_the_server_shows_the_work_of_the_program(
    profiler: Profiler, shared_cluster: Cluster, tmp_path: Path, rows: dict[str, str]
) -> None:
    shutil.copytree(HERE, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("test_*", "__pycache__"))
    desk = Desk(tmp_path, shared_cluster, f"newest-{PROFILERS.index(profiler)}")
    start_ms, result = time.time_ns() // 1_000_000 - 60_000, "**failed**"
    try:
        profiler.run(desk)
        program = Program(shared_cluster, desk.service, start_ms, time.time_ns() // 1_000_000 + 60_000)
        wait_for(lambda: program.label_values("service_name"), "a profile has arrived")
        types = program.label_values("__profile_type__")
        wanted = [one for one in types if one.startswith(profiler.profile_type)]
        assert len(wanted) == 1, types

        function = re.compile(r"\bkeep\b(?!\.)" if profiler.measure == "bytes" else r"\bburn\b(?!\.)")
        shown = sum(value for name, value in program.totals(wanted[0]).items() if function.search(name))
        share = shown / json.loads((tmp_path / "did.json").read_bytes())[profiler.measure]
        assert share == pytest.approx(1, abs=TOLERANCE)
        result = f"{100 * share:.0f} %"
    finally:
        rows[profiler.name] = f"| {profiler.name} | {desk.version} | {MEASURES[profiler.measure]} | {result} |"
