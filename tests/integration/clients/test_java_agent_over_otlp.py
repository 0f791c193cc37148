"""The unmodified pyroscope agent for Java with ``format=otlp``, which sends what async-profiler writes."""

import os
import subprocess
import time

import pytest

from tests.support.clients.java_agent import MIN_CPU_NS, SECONDS, SOURCE, agent_jar
from tests.support.clients.profiled_program import Program
from tests.support.clients.toolchains import require, run
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

#: In this mode the agent sends neither its application's name nor its labels, and logs a warning.
SERVICE = "unknown_service"
TYPE = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SETTINGS = {"FORMAT": "otlp", "UPLOAD_INTERVAL": "3s", "PROFILER_EVENT": "itimer", "LOG_LEVEL": "error"}


def test_the_profiled_work_is_in_the_flame_graph(
    shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory
) -> None:
    java, javac = require("java"), require("javac")
    agent, classes = agent_jar(), tmp_path_factory.mktemp("classes")
    run([javac, "-cp", str(agent), "-d", str(classes), str(SOURCE)], classes)
    settings = {**SETTINGS, "SERVER_ADDRESS": f"http://127.0.0.1:{shared_cluster.port}/"}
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
    wait_for(lambda: TYPE in program.label_values("__profile_type__"), f"it arrives: {done.stderr[-1000:]}")

    totals = program.totals(TYPE)

    assert {"JavaApp.countTo", "JavaApp.fillPages"} <= totals.keys()
    assert totals["total"] >= MIN_CPU_NS
