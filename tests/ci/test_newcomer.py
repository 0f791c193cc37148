"""Every file names the same Python for the server, and leftover processes are noticed."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.ci.newcomer import processes_from
from tests.ci.stages import ROOT


@pytest.mark.parametrize(
    ("file", "text"),
    [
        (".ci/run", "python{major}.{minor}"),
        (".github/workflows/ci.yml", "image: python:{major}.{minor}-"),
        ("Makefile", "sys.version_info < ({major}, {minor})"),
        ("README.md", "Python {major}.{minor}"),
        ("deploy/compose/Dockerfile", "FROM python:{major}.{minor}-"),
        ("phlareweb/requirements.py", "_SERVER_PYTHON = ({major}, {minor})"),
        ("pyproject.toml", 'target-version = "py{major}{minor}"'),
        ("pyproject.toml", 'python_version = "{major}.{minor}"'),
        ("server/pyproject.toml", 'requires-python = ">={major}.{minor}"'),
    ],
)
def test_a_file_names_the_python_of_the_server(file: str, text: str) -> None:
    major, minor = (ROOT / ".python-version").read_text("ascii").strip().split(".")
    assert text.format(major=major, minor=minor) in (ROOT / file).read_text("utf-8")


def test_a_program_of_the_folder_is_found_while_it_runs(tmp_path: Path) -> None:
    shell = shutil.copy("/bin/sh", tmp_path)
    with subprocess.Popen([shell], stdin=subprocess.PIPE) as process:
        assert list(processes_from(tmp_path.resolve())) == [process.pid]
    assert processes_from(tmp_path.resolve()) == {}
