"""The README's commands are tried on every Python, and leftover processes are noticed."""

import shutil
import subprocess
from pathlib import Path

import yaml

from tests.ci.newcomer import processes_from, supported_pythons
from tests.ci.stages import ROOT


def test_the_workflow_has_every_supported_python() -> None:
    workflow = yaml.safe_load((ROOT / ".github" / "workflows" / "ci.yml").read_text("utf-8"))
    assert workflow["jobs"]["newcomer"]["strategy"]["matrix"]["python"] == supported_pythons()
    assert f"Python {supported_pythons()[0]} or later" in (ROOT / "README.md").read_text("utf-8")


def test_a_program_of_the_folder_is_found_while_it_runs(tmp_path: Path) -> None:
    shell = shutil.copy("/bin/sh", tmp_path)
    with subprocess.Popen([shell], stdin=subprocess.PIPE) as process:
        assert list(processes_from(tmp_path.resolve())) == [process.pid]
    assert processes_from(tmp_path.resolve()) == {}
