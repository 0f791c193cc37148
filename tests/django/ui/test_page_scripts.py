"""Runs ``tests/js`` in Node.js, if installed. Those tests compare the pages' modules with naive models."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from phlareweb.server.web.bundling import bundled
from tests.support.site.page_modules import NODE, ROOT
from tests.support.waiting import HANG_SECONDS

TESTS = sorted((ROOT / "tests" / "js").glob("*.test.js"))

pytestmark = pytest.mark.skipif(NODE is None, reason="no node on this machine; install Node 20 or later")


def copy_with_bundled_modules(folder: Path) -> Path:
    """Copy the scripts and their tests into ``folder``, with each tested module as the bundler would send it."""
    for part in ("static", "tests/js"):
        shutil.copytree(ROOT / part, folder / part)
    tests = "".join(path.read_text("utf-8") for path in (ROOT / "tests" / "js").glob("*.js"))
    for name in set(re.findall(r"static/phlare/[\w/]+\.js", tests)):
        sent = bundled(ROOT / name, "esm")
        assert sent is not None
        (folder / name).write_bytes(sent)
    return folder


@pytest.mark.parametrize("form", ["as written", "as sent"])
def test_the_javascript_unit_tests_pass(form: str, tmp_path: Path) -> None:
    assert NODE is not None
    root = ROOT if form == "as written" else copy_with_bundled_modules(tmp_path)
    # One program imports all tests, because Node.js would start a process per file.
    program = tmp_path / "all.mjs"
    program.write_text("".join(f"import '{(root / path.relative_to(ROOT)).as_uri()}';\n" for path in TESTS), "utf-8")
    command = [NODE, "--test", "--test-reporter=tap", program]
    run = subprocess.run(command, capture_output=True, text=True, timeout=HANG_SECONDS, check=False)
    assert run.returncode == 0, run.stdout[-6000:] + run.stderr[-2000:]
    passed = re.search(r"^# pass (\d+)$", run.stdout, re.MULTILINE)
    assert passed is not None
    assert int(passed[1]) >= len(TESTS), "each file has tests"
