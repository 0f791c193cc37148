"""Programs under the unmodified agents that send to ``/ingest``, configured only with our URL."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.agent.interpreters import interpreter
from tests.support.clients.profiled_program import CPU, Program, run_program
from tests.support.clients.toolchains import go_program, node_project, python_with, require
from tests.support.cluster.cluster import Cluster

pytestmark = [pytest.mark.integration, pytest.mark.release]

HERE = Path(__file__).parent
WALL = "wall:wall:nanoseconds:wall:nanoseconds"


def old_python() -> list[str]:
    # This release cannot read the stacks of today's Python.
    python = python_with("pyroscope-io==0.8.16", "cffi==2.1.1", "pycparser==3.13", python=interpreter("3.11"))
    return [str(python), str(HERE / "programs" / "old_python_app.py")]


def go() -> list[str]:
    return [str(go_program(HERE / "go"))]


def node() -> list[str]:
    return [require("node"), str(node_project(HERE / "node") / "app.js")]


#: How each agent's program is started, and how long it must run before its first upload.
AGENTS: dict[str, tuple[Callable[[], list[str]], float]] = {
    "pyroscope-io 0.8": (old_python, 12.0),
    "pyroscope-go": (go, 8.0),
    "@pyroscope/nodejs": (node, 8.0),
}
SERVICES = {"pyroscope-io 0.8": "old-python-app", "pyroscope-go": "go-app", "@pyroscope/nodejs": "node-app"}
PROFILE_TYPE = {"pyroscope-io 0.8": CPU, "pyroscope-go": CPU, "@pyroscope/nodejs": WALL}
SPIES = {"pyroscope-io 0.8": "pyspy", "pyroscope-go": "gospy", "@pyroscope/nodejs": "nodespy"}
#: Substrings of the function names of the fast route and the slow route.
FUNCTIONS = {
    "pyroscope-io 0.8": ("count_to", "add_squares"),
    "pyroscope-go": ("main.countTo", "main.addSquares"),
    "@pyroscope/nodejs": ("countTo", "addSquares"),
}


@pytest.fixture(scope="module", params=list(AGENTS))
def agent(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def program(shared_cluster: Cluster, agent: str) -> Program:
    """The agent's program, after it ran."""
    command, seconds = AGENTS[agent]
    return run_program(shared_cluster, SERVICES[agent], command(), seconds)


def value_of(totals: dict[str, int], function: str) -> int:
    return sum(value for name, value in totals.items() if function in name)


def test_configured_labels_are_stored(program: Program, agent: str) -> None:
    assert program.label_values("region") == {"eu-west"}
    assert program.label_values("version") == {"1.2.3"}
    assert program.label_values("pyroscope_spy") == {SPIES[agent]}
    assert PROFILE_TYPE[agent] in program.label_values("__profile_type__")
    of_sums = {"name": "__session_id__", "matchers": [program.selector(__profile_type__=PROFILE_TYPE[agent])]}
    assert not program.ask("LabelValues", of_sums).get("names"), "only gauge profiles keep the session"


def test_routes_are_label_values(program: Program) -> None:
    assert {"/fast", "/slow"} <= program.label_values("route")


def test_functions_are_in_the_flame_graph(program: Program, agent: str) -> None:
    fast, slow = FUNCTIONS[agent]
    totals = program.totals(PROFILE_TYPE[agent])
    assert value_of(totals, fast) > 0
    assert value_of(totals, slow) > 0
    # Other tests take part of the CPU time. Less than a tenth means that the profiler did not work.
    assert totals["total"] >= AGENTS[agent][1] * 1e9 / 10


def test_a_route_shows_only_its_own_work(program: Program, agent: str) -> None:
    fast, slow = FUNCTIONS[agent]
    for route, present, absent in (("/fast", fast, slow), ("/slow", slow, fast)):
        totals = program.totals(PROFILE_TYPE[agent], route=route)
        # Changing a tag is not atomic, so a sample may still have the previous tag.
        assert value_of(totals, present) > 10 * value_of(totals, absent)


def test_memory_is_stored_as_separate_profile_types(program: Program, agent: str) -> None:
    expected = {
        "pyroscope-io 0.8": set(),
        "pyroscope-go": {"alloc_objects:count", "alloc_space:bytes", "inuse_objects:count", "inuse_space:bytes"},
        "@pyroscope/nodejs": {"inuse_objects:count", "inuse_space:bytes"},
    }
    stored = program.label_values("__profile_type__")
    found = {":".join(one.split(":")[1:3]) for one in stored if one.startswith("memory:")}
    assert found == expected[agent]
