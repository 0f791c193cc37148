"""`phlare run`: flame graphs show all work of any Python program, under the right functions and labels."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest

from tests.integration.agent.workloads import (
    MANY_SAMPLES,
    PYTHON,
    SECONDS,
    WORKLOADS,
    Profiled,
    Script,
    below_phlare_run,
)
from tests.support.cases import all_for_release_but
from tests.support.clients.toolchains import require
from tests.support.cluster.cluster import ROOT, Cluster
from tests.support.waiting import HANG_SECONDS

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def cluster(shared_cluster: Cluster) -> Cluster:
    return shared_cluster


def functions(cluster: Cluster, selector: str, profile_type: str) -> dict[str, int]:
    """Return each function's self value from `phlare top`, largest first."""
    command = [PYTHON, "-m", "phlareweb.cli", "top", selector, "--type", profile_type, "--json"]
    url = f"http://127.0.0.1:{cluster.port}"
    output = subprocess.run(
        [*command, "--url", url], cwd=ROOT, capture_output=True, text=True, timeout=HANG_SECONDS, check=True
    )
    return {one["name"]: one["self"] for one in json.loads(output.stdout)["functions"]}


@pytest.mark.parametrize("name", all_for_release_but(WORKLOADS, "script", "gunicorn"))
def test_each_workload_is_recorded_under_its_labels_within_ten_percent(cluster: Cluster, name: str) -> None:
    workload, profiled = WORKLOADS[name], below_phlare_run(cluster, f"run-{name}")

    seconds = workload.work(profiled)

    assert profiled.seen(workload.labels) == pytest.approx(seconds, rel=0.1)
    if isinstance(workload, Script) and "work.py" in workload.arguments:
        assert all(line.startswith("phlare: ") for line in profiled.said)  # that program writes nothing


@pytest.mark.release
def test_an_asyncio_task_has_its_share_of_cpu_time_under_its_task_label(cluster: Cluster) -> None:
    profiled = below_phlare_run(cluster, "run-tasks")

    profiled.run(PYTHON, "work.py", "asyncio", str(SECONDS), **MANY_SAMPLES)

    assert profiled.seen('task="much"') == pytest.approx(0.75 * SECONDS, rel=0.15)


@pytest.mark.release
def test_a_program_may_start_its_profiler_itself(cluster: Cluster) -> None:
    profiled, url = Profiled(cluster, "run-code"), f"http://127.0.0.1:{cluster.port}"
    code = f"from phlareweb import agent; from work import burn; assert agent.start('run-code', {url!r})"

    profiled.run(PYTHON, "-c", f"{code}; burn({SECONDS})")

    assert profiled.seen() == pytest.approx(SECONDS, rel=0.1)


def test_the_agent_connects_only_to_the_server_port(cluster: Cluster, tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    watched = (require("strace"), "-f", "-e", "trace=connect", "-o", str(calls))
    # strace wraps `phlare run`, so that it traces the uploader too.
    profiled = Profiled(cluster, "run-calls", (*watched, *below_phlare_run(cluster, "run-calls").before))

    profiled.run(PYTHON, "work.py", "forked pool", "0.2")

    assert set(re.findall(r"htons\(([0-9]+)\)", calls.read_text("utf-8"))) == {str(cluster.port)}, profiled.said


@pytest.mark.release
def test_a_region_has_the_labels_that_the_program_gives_it(cluster: Cluster) -> None:
    profiled = below_phlare_run(cluster, "run-region")

    profiled.run(PYTHON, "work.py", "region", str(SECONDS), **MANY_SAMPLES)

    halves = [profiled.seen(f'step="{step}"') for step in ("import", "export")]
    assert halves == pytest.approx([SECONDS / 2] * 2, rel=0.15)


@pytest.mark.parametrize(
    ("kind", "profile_type", "function"),
    [
        ("allocating", "memory:alloc_space:bytes:space:bytes", "allocate"),
        ("leaking", "memory:inuse_space:bytes:space:bytes", "leak"),
        ("locking", "mutex:delay:nanoseconds:contentions:count", "wait_in_line"),
    ],
)
@pytest.mark.release
def test_the_function_that_allocates_leaks_or_waits_ranks_first(
    cluster: Cluster, kind: str, profile_type: str, function: str
) -> None:
    options = () if kind == "locking" else ("--memory",)
    # Leaked memory is in use only until the program ends, so upload while it runs.
    variables = {"PHLARE_AGENT_UPLOAD_SECONDS": "1"}
    below_phlare_run(cluster, f"run-{kind}", *options).run(PYTHON, "work.py", kind, "3", **variables)

    first = next(iter(functions(cluster, f'{{service_name="run-{kind}"}}', profile_type)))
    assert function in first
