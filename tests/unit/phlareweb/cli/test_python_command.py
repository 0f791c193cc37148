"""Which commands get an interpreter, and which one."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from phlareweb.cli.python_command import with_interpreter


def create(path: Path, text: str = "", mode: int = 0o755) -> str:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)
    return str(path)


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}/active:{tmp_path}/system")
    monkeypatch.setattr(sys, "argv", [f"{tmp_path}/system/phlare"])
    create(tmp_path / "active/python3")
    create(tmp_path / "system/python")
    create(tmp_path / "system/installed.py", "#!/usr/bin/python\n")
    create(tmp_path / "job.py", mode=0o644)
    create(tmp_path / "tool.pyz", mode=0o644)
    create(tmp_path / "executable.py")
    create(tmp_path / "shebang.py", "#!/usr/bin/env -S uv run\n")


@pytest.mark.parametrize(
    "command", ["job.py -m", "./job.py", "./executable.py", "shebang.py", "tool.pyz", "-m pytest -x"]
)
def test_a_script_or_module_gets_the_first_python_on_the_path(command: str, tmp_path: Path) -> None:
    assert with_interpreter(command.split()) == [f"{tmp_path}/active/python3", *command.split()]


@pytest.mark.parametrize("command", ["./shebang.py", "installed.py", "missing.py", "python job.py", "pytest -m slow"])
def test_other_commands_stay_as_they_are(command: str) -> None:
    assert with_interpreter(command.split()) == command.split()


def test_phlare_of_an_inactive_environment_uses_its_python(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    python = create(tmp_path / ".venv/bin/python")
    monkeypatch.setattr(sys, "argv", [".venv/bin/phlare"])

    assert with_interpreter(["job.py"]) == [python, "job.py"]
