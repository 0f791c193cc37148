"""Programs under Datadog's unmodified profilers, configured only with our URL."""

import json
import os
import re
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from ingest.api.http.form import read_parts
from ingest.profiles.formats.unpack import unpack
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Rejection
from phlareweb.common.profiles.call_types import CALLS
from tests.support.clients.profiled_program import Program
from tests.support.clients.relay import Relay, relaying
from tests.support.clients.toolchains import go_program, java_classes, maven_jar, node_project, python_with, require
from tests.support.cluster.cluster import Cluster
from tests.support.formats.datadog import ALLOCATED, ALLOCATIONS, CPU, DELAY, EXCEPTIONS, IN_USE, OBJECTS, TYPES, WALL
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

HERE = Path(__file__).parent / "datadog"
#: In a shorter run, loading the profilers would take most of the CPU time.
SECONDS = 10
INPUT = "/profiling/v1/input"
RECORDING = "main"
MONITORS = "mutex:delay:nanoseconds:mutex:count"
#: Java's standard output when it has an agent, and the profilers' own messages.
HARMLESS = re.compile(r"VM warning: Sharing is only supported| INFO:? ")


@dataclass(frozen=True)
class Client:
    """A profiler and a program that it runs."""

    command: Callable[[], list[str]]
    settings: dict[str, str]  #: variables that enable features which are off or sampled by default
    functions: dict[str, str]  #: the responsible function, for some types


def python() -> list[str]:
    interpreter = python_with(
        "ddtrace==4.18.1",
        "bytecode==0.19.3",
        "ddtrace-internal==0.3.0",
        "envier==0.6.1",
        "opentelemetry-api==1.46.2",
        "typing_extensions==4.16.0",
        "wrapt==2.5.2",
    )
    return [str(interpreter.with_name("ddtrace-run")), str(interpreter), str(HERE / "program.py")]


def java() -> list[str]:
    agent = maven_jar(
        "com.datadoghq:dd-java-agent:1.68.1", "86c97c1348277bb024f6185c4fd15a5567c50ab648f88277dffc429adb4bf927"
    )
    permissions = ("--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow")  # or the JVM warns
    classes = java_classes(HERE / "java" / "Program.java")
    return [require("java"), *permissions, f"-javaagent:{agent}", "-cp", str(classes), "Program"]


def node() -> list[str]:
    return [require("node"), str(node_project(HERE / "node") / "app.js")]


CLIENTS = {
    "python": Client(
        python,
        {"DD_PROFILING_CAPTURE_PCT": "100"},
        {CPU: "count_to", IN_USE: "keep", DELAY: "hold_lock"},
    ),
    "java": Client(
        java,
        # One upload, however slowly the JVM starts. An upload at exit that followed another one had no CPU samples.
        {
            "DD_PROFILING_START_DELAY": "0",
            "DD_PROFILING_START_FORCE_FIRST": "true",
            "DD_PROFILING_UPLOAD_PERIOD": "600",
        },
        {CPU: "Program.countTo", IN_USE: "Program.keep", MONITORS: "Program.waitInTurn", EXCEPTIONS: "Program.fail"},
    ),
    "go": Client(
        lambda: [str(go_program(HERE / "go"))],
        {"DD_PROFILING_FLUSH_ON_EXIT": "true"},
        {CPU: "main.countTo", IN_USE: "main.keep", DELAY: "main.holdLock"},
    ),
    # The profiler first searches all packages for source maps, which may take longer than this program runs.
    "node": Client(node, {"DD_PROFILING_SOURCE_MAP": "false"}, {CPU: "countTo", IN_USE: "keep"}),
}


@dataclass(frozen=True)
class Run:
    """A program's own figures, its profiler's uploads, and the cluster's query results."""

    did: dict[str, int]
    complaints: list[str]
    files: dict[str, dict[str, str]]
    functions: dict[str, str]
    relay: Relay
    program: Program


@pytest.fixture(scope="module", params=list(CLIENTS))
def name(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def ran(shared_cluster: Cluster, name: str) -> Run:
    client, service = CLIENTS[name], f"datadog-{name}"
    command = client.command()
    start_ms = time.time_ns() // 1_000_000 - 60_000
    with relaying(shared_cluster) as relay:
        environment = {
            "DD_TRACE_AGENT_URL": relay.url,
            "DD_PROFILING_ENABLED": "true",
            "DD_TRACE_STARTUP_LOGS": "false",
            "DD_SERVICE": service,
            "DD_ENV": "staging",
            "DD_VERSION": "1.2.3",
            "DD_TAGS": "region:eu-west",
            **client.settings,
        }
        done = subprocess.run(
            [*command, str(SECONDS)],
            env={**os.environ, **environment},
            capture_output=True,
            text=True,
            timeout=HANG_SECONDS,
            check=False,
        )
    assert done.returncode == 0, done.stderr[-4000:]
    program = Program(shared_cluster, service, start_ms, time.time_ns() // 1_000_000 + 60_000)
    wait_for(lambda: program.label_values("service_name"), f"{service} is known: {done.stderr[-1000:]}")
    return Run(
        did=json.loads(done.stdout.splitlines()[-1]),
        complaints=[line for line in done.stderr.splitlines() if line and not HARMLESS.search(line)],
        files=TYPES.get(name, {}),
        functions=client.functions,
        relay=relay,
        program=program,
    )


def test_every_total_matches_the_reference_tool_of_its_format(ran: Run, tmp_path: Path) -> None:
    expected: Counter[str] = Counter()
    for sent in ran.relay.of(INPUT):
        parts = read_parts(sent.body, sent.content_type)
        assert not isinstance(parts, Rejection), parts
        for part in parts:
            file = tmp_path / part.name
            if part.name in ran.files:
                file.write_bytes(unpack(part.content, Limits()))
                expected.update(totals_in_pprof(file, ran.files[part.name]))
            elif part.name == RECORDING:
                recording = file.with_suffix(".jfr")  # the tool opens no other files
                recording.write_bytes(unpack(part.content, Limits()))
                expected.update(totals_in_jfr(recording))

    assert ran.functions.keys() <= {kind for kind, total in expected.items() if total}
    shown = {kind: ran.program.totals(kind).get("total", 0) for kind in expected}
    assert shown == pytest.approx(expected, rel=1e-6)  # allows for fractional nanoseconds and weights


def totals_in_pprof(file: Path, types: dict[str, str]) -> Counter[str]:
    """Return the total of each sample type according to ``go tool pprof``, keyed by our profile type."""
    totals: Counter[str] = Counter()
    for sample_type, profile_type in types.items():
        command = [require("go"), "tool", "pprof", "-top", "-unit=ns", f"-sample_index={sample_type}", str(file)]
        shown = subprocess.run(command, capture_output=True, text=True, timeout=600, check=True).stdout
        match = re.search(r"of ([0-9]+)\w* total", shown)
        totals[profile_type] += int(match[1]) if match else 0
    return totals


def totals_in_jfr(file: Path) -> Counter[str]:
    """Return the sums of the events with a stack that ``jfr print`` shows."""
    command = [require("jfr"), "print", "--json", "--stack-depth", "1", str(file)]
    shown = subprocess.run(command, capture_output=True, text=True, timeout=600, check=True).stdout
    totals: Counter[str] = Counter()
    for event in json.loads(shown)["recording"]["events"]:
        values = event["values"]
        if values.get("stackTrace"):
            weight = values.get("weight", 1)
            match event["type"]:
                case "datadog.ExecutionSample":
                    totals[CPU] += 10_000_000 * weight
                case "datadog.MethodSample":
                    totals[WALL] += 50_000_000 * weight
                case "datadog.ObjectSample":
                    totals.update({ALLOCATIONS: round(weight), ALLOCATED: round(weight * values["size"])})
                case "datadog.HeapLiveObject":
                    totals.update({OBJECTS: round(weight), IN_USE: round(weight * values["size"])})
                case "datadog.ExceptionSample":
                    totals[EXCEPTIONS] += 1
                case "jdk.JavaMonitorEnter":
                    totals[MONITORS] += round(1e9 * float(values["duration"].removeprefix("PT").removesuffix("S")))
    return totals


def test_function_values_are_close_to_the_measured_work(ran: Run) -> None:
    did = {CPU: ran.did["counted_ns"], IN_USE: ran.did["kept_bytes"]}
    for profile_type, function in ran.functions.items():
        totals = ran.program.totals(profile_type)
        # Profilers estimate from samples. For the other types, the function has nearly the whole value.
        expected = did.get(profile_type, totals["total"])
        assert totals.get(function, 0) == pytest.approx(expected, rel=0.5), profile_type
    if requests := ran.did.get("requests"):
        assert ran.program.totals(CALLS.id, endpoint="GET /count") == {"total": requests, "GET /count": requests}
        assert ran.program.totals(CPU, endpoint="GET /count")["total"] == pytest.approx(did[CPU], rel=0.5)


def test_tags_become_labels(ran: Run) -> None:
    for label, value in {"env": "staging", "version": "1.2.3", "region": "eu-west"}.items():
        assert ran.program.label_values(label) == {value}


def test_the_client_logs_no_error(ran: Run) -> None:
    assert ran.complaints == []
    assert {one.path: one.status for one in ran.relay.passed if one.status >= 300} == {}
