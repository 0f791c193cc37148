"""Runs ``tests/page`` in Node.js, if installed. Those tests compare the pages' modules with naive models."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from phlareweb.web.bundling import bundled
from tests.support.cluster.cluster import START_SECONDS
from tests.support.site.page_modules import NODE, ROOT

TESTS = sorted((ROOT / "tests" / "page").glob("*.test.js"))

pytestmark = pytest.mark.skipif(NODE is None, reason="no node on this machine; install Node 20 or later")


@pytest.fixture(scope="module", params=["as written", "as sent"])
def copied(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The modules and their tests, in a folder that is marked as containing ES modules."""
    folder = tmp_path_factory.mktemp("page")
    (folder / "package.json").write_text('{"type": "module"}', "utf-8")
    shutil.copytree(ROOT / "static" / "phlare", folder / "phlare")
    shutil.copytree(ROOT / "tests" / "page", folder / "tests")
    if request.param == "as sent":
        for module in (ROOT / "static" / "phlare").glob("*.js"):
            sent = bundled(module, "esm")
            assert sent is not None
            (folder / "phlare" / module.name).write_bytes(sent)
    # Use one program, or Node.js would start a process per file.
    (folder / "tests" / "all.js").write_text("".join(f"import './{path.name}';\n" for path in TESTS), "utf-8")
    return folder


def test_the_javascript_unit_tests_pass(copied: Path) -> None:
    assert NODE is not None
    run = subprocess.run(
        [NODE, "--test", "tests/all.js"], cwd=copied, capture_output=True, text=True, timeout=START_SECONDS, check=False
    )
    assert run.returncode == 0, run.stdout[-6000:] + run.stderr[-2000:]
    passed = re.search(r"^# pass (\d+)$", run.stdout, re.MULTILINE)
    assert passed is not None
    assert int(passed[1]) >= len(TESTS), "each file has tests"
