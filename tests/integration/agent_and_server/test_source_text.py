"""`phlare run --source`: the server lists a function's text with the CPU time that the program measured per line."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.integration.agent.workloads import CPU, MANY_SAMPLES, PROGRAMS, PYTHON, Profiled, below_phlare_run
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

PROGRAM = PROGRAMS / "line_costs.py"
SECONDS = 2.0


def listed_lines(profiled: Profiled, function: str) -> list[dict[str, Any]]:
    """Return the lines of all listings of a function."""
    query = {"profile_type": CPU, "query": f'{{service_name="{profiled.service}"}}', "function": function}
    status, body, _ = profiled.cluster.request("GET", f"/api/v1/function?{urlencode({**query, 'from': 'now-30m'})}")
    assert status == 200, body
    return [line for listing in json.loads(body)["listings"] for line in listing["lines"]]


def run(profiled: Profiled, program: Path, *arguments: str) -> list[dict[str, Any]]:
    """Run a program, and return the lines of its function ``checkout``."""
    # Several uploads, because on a crowded machine the first may not wait for the text.
    profiled.run(PYTHON, str(program), *arguments, **MANY_SAMPLES, PHLARE_AGENT_UPLOAD_SECONDS="1")
    wait_for(lambda: bool(listed_lines(profiled, "checkout")), "a profile is stored")
    return listed_lines(profiled, "checkout")


def test_each_line_has_its_text_and_the_time_that_the_program_measured(shared_cluster: Cluster) -> None:
    profiled = below_phlare_run(shared_cluster, "source-costs", "--source")

    lines = run(profiled, PROGRAM, str(SECONDS))

    [measured] = [json.loads(line) for line in profiled.said if not line.startswith("phlare: ")]
    source = ["", *PROGRAM.read_text("utf-8").split("\n")]
    texts = {line["line"]: line["text"] for line in lines if line["text"] is not None}
    first = source.index("def checkout(size: int) -> list[float]:")
    assert texts == {number: source[number] for number in range(first, first + 8)}
    for marker, seconds in measured.items():
        total = sum(line["total_value"] for line in lines if source[line["line"]].endswith(f"# {marker}"))
        assert total / 1e9 == pytest.approx(seconds, abs=0.12 * SECONDS), marker
    assert not [line for line in listed_lines(profiled, "<module>") if "SECRET" in (line["text"] or "")]


def test_no_text_is_sent_without_the_option(shared_cluster: Cluster) -> None:
    lines = run(below_phlare_run(shared_cluster, "source-off"), PROGRAM, "0.2")

    assert {line["text"] for line in lines} == {None}


def test_no_text_is_sent_of_a_file_that_was_replaced_while_it_runs(shared_cluster: Cluster, tmp_path: Path) -> None:
    deploy = "open(__file__, 'a').write('# the next release')\n"
    program = tmp_path / PROGRAM.name
    program.write_text(PROGRAM.read_text("utf-8").replace("SECRET =", f"{deploy}SECRET ="), "utf-8")

    lines = run(below_phlare_run(shared_cluster, "source-replaced", "--source"), program, "0.2")

    assert {line["text"] for line in lines} == {None}
