"""A Java program under the unmodified pyroscope agent, which pushes JFR to ``/ingest``. Queries must show its work."""

import os
import subprocess
import time

import pytest

from tests.support.clients.java_agent import MIN_CPU_NS, SECONDS, SOURCE, agent_jar
from tests.support.clients.profiled_program import CPU, Program
from tests.support.clients.toolchains import require, run
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]


SERVICE = "java-app"
ALLOCATED = "memory:alloc_in_new_tlab_bytes:bytes:space:bytes"
MONITORS, LOCKS = "mutex:delay:nanoseconds:mutex:count", "block:delay:nanoseconds:block:count"
TYPES = {
    CPU,
    "memory:alloc_in_new_tlab_objects:count:space:bytes",
    ALLOCATED,
    "mutex:contentions:count:mutex:count",
    MONITORS,
    "block:contentions:count:block:count",
    LOCKS,
}
#: The agent's settings. Their names are prefixed with PYROSCOPE_.
SETTINGS = {
    "APPLICATION_NAME": SERVICE,
    "FORMAT": "jfr",
    "UPLOAD_INTERVAL": "3s",
    "PROFILER_EVENT": "itimer",  # perf events are unavailable in containers; this timer works everywhere
    "PROFILER_ALLOC": "1m",
    "PROFILER_LOCK": "1ms",
    "LABELS": "region=eu-west,version=1.2.3",
    "LOG_LEVEL": "error",
}


@pytest.fixture(scope="module")
def program(shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Program:
    """The program, after it ran."""
    java, javac = require("java"), require("javac")
    agent, classes = agent_jar(), tmp_path_factory.mktemp("classes")
    run([javac, "-cp", str(agent), "-d", str(classes), str(SOURCE)], classes)
    settings = {**SETTINGS, "SERVER_ADDRESS": f"http://127.0.0.1:{shared_cluster.port}"}
    start_ms = time.time_ns() // 1_000_000 - 60_000
    done = subprocess.run(
        [java, f"-javaagent:{agent}", "-cp", str(classes), "JavaApp", str(SECONDS)],
        env={**os.environ, **{f"PYROSCOPE_{name}": value for name, value in settings.items()}},
        capture_output=True,
        text=True,
        timeout=HANG_SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stderr[-4000:]
    program = Program(shared_cluster, SERVICE, start_ms, time.time_ns() // 1_000_000 + 60_000)
    wait_for(lambda: program.label_values("__profile_type__") >= TYPES, f"every type is known: {done.stderr[-1000:]}")
    return program


def test_every_event_becomes_its_profile_types(program: Program) -> None:
    assert program.label_values("__profile_type__") == TYPES


@pytest.mark.parametrize(
    ("label", "values"),
    [
        ("region", {"eu-west"}),
        ("version", {"1.2.3"}),
        ("pyroscope_spy", {"javaspy"}),
        ("jfr_event", {"itimer"}),
        ("otel.scope.name", {"com.grafana.pyroscope/java"}),
        ("route", {"/fast", "/slow"}),
    ],
)
def test_labels_are_stored(program: Program, label: str, values: set[str]) -> None:
    assert program.label_values(label) == values


def test_methods_are_in_the_flame_graph(program: Program) -> None:
    totals = program.totals(CPU)

    assert {"JavaApp.main", "JavaApp.handleFastRoute", "JavaApp.countTo", "JavaApp.fillPages"} <= totals.keys()
    assert totals["JavaApp.main"] >= MIN_CPU_NS


@pytest.mark.parametrize(
    ("route", "present", "absent"),
    [
        pytest.param("/fast", "JavaApp.countTo", "JavaApp.fillPages", id="the fast route counts"),
        pytest.param("/slow", "JavaApp.fillPages", "JavaApp.countTo", id="the slow route fills pages"),
    ],
)
def test_a_route_shows_only_its_own_work(program: Program, route: str, present: str, absent: str) -> None:
    totals = program.totals(CPU, route=route)

    assert totals.get(present, 0) > 0
    assert absent not in totals


def test_allocating_methods_are_in_the_allocation_flame_graph(program: Program) -> None:
    totals = program.totals(ALLOCATED)

    assert totals["JavaApp.fillPages"] > totals["total"] / 2


def test_waiting_methods_are_in_the_monitor_and_lock_flame_graphs(program: Program) -> None:
    assert program.totals(MONITORS).get("JavaApp.holdMonitor", 0) > 0
    assert program.totals(LOCKS).get("JavaApp.holdLock", 0) > 0
