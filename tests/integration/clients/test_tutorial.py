"""Follows the tutorial: saves its files and runs its commands verbatim.

The shared cluster stands in for the blocks that install the package and start a server;
tests/integration/package covers those.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.agent.terminal import run_in_terminal
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

TUTORIAL = (ROOT / "docs" / "tutorial.md").read_text(encoding="utf-8")


@pytest.mark.release
def test_the_tutorial_finds_a_slow_line_and_one_that_hangs(shared_cluster: Cluster, tmp_path: Path) -> None:
    for name, code in re.findall(r"as `(\S+)`:\n\n```python\n(.*?)```", TUTORIAL, re.DOTALL):
        (tmp_path / name).write_text(code, encoding="utf-8")
    _install, script, _server, first_release, slower_release, gate, repair, hang, deaths = re.findall(
        r"```sh\n(.*?)```", TUTORIAL, re.DOTALL
    )
    (line,) = set(re.findall(r"shop\.py:\d+", TUTORIAL))
    variables = {
        **clean_environment(),
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PHLARE_URL": f"http://127.0.0.1:{shared_cluster.port}",
    }

    def run(script: str, exit_code: int = 0) -> str:
        done = subprocess.run(["bash", "-euc", script], cwd=tmp_path, env=variables, capture_output=True, text=True)
        assert done.returncode == exit_code, script + done.stdout + done.stderr
        return done.stdout

    shown = "\n".join(run_in_terminal(["bash", "-euc", script], variables, tmp_path).lines)
    waiting, busy = re.findall(r"s (\w+ \(job\.py:\d+\)).*\n(.*)", TUTORIAL)
    for place, text in (waiting, busy):
        assert re.search(f"{re.escape(place)}.*\n{re.escape(text)}", shown), shown

    run(first_release)
    run(slower_release)

    page = shared_cluster.request("GET", "/endpoint?service=bookshop&route=/books&method=GET")[1].decode()
    table = page.partition('id="breakdown"')[2]
    assert re.findall(r"shop\.py:\d+", table)[0] == line
    assert "FROM authors WHERE authors.id = ?" in table
    assert re.search(rf"GET /books .*runs 41 queries.* was 1, from {line}", run(gate, exit_code=1))
    run(repair)

    (line,) = set(re.findall(r"hang\.py:\d+", TUTORIAL))
    run(f"{hang.strip()} || true")
    wait_for(lambda: run(deaths).startswith("1 death"), "the death is stored")
    assert re.search(rf"1 of GET /export for .* in export \(\S+{line}\)", run(deaths))
