"""A program below `phlare run` is called as its people call it, and starts as it would without."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from tests.support.cluster.cluster import ROOT, clean_environment


def run(*command: str, folder: Path = ROOT) -> subprocess.CompletedProcess[str]:
    """Run a command below one that sends to nobody, with modules of the program in ``folder``."""
    phlare = [sys.executable, "-m", "ingest.cli", "run", "--url", "http://127.0.0.1:1", "--service", "shop", "--"]
    variables = {**clean_environment(), "PYTHONPATH": f"{folder}{os.pathsep}{ROOT}"}
    return subprocess.run([*phlare, *command], capture_output=True, text=True, timeout=60, check=False, env=variables)


def test_the_program_has_its_arguments_its_status_and_its_own_sitecustomize(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text("import builtins\nbuiltins.is_mine = True\n", "utf-8")
    code = "import json, sys; print(json.dumps([sys.argv[1:], is_mine, 'ddtrace' in sys.modules])); sys.exit(3)"
    done = run(sys.executable, "-c", code, "--url", "x", folder=tmp_path)
    assert (json.loads(done.stdout), done.returncode) == ([["--url", "x"], True, True], 3), done.stderr


def test_a_command_that_is_not_there_is_said_in_words() -> None:
    done = run("no-such-program")
    assert done.returncode == 1
    assert "no-such-program: No such file or directory" in done.stderr
