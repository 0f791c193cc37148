"""Where ``up`` keeps bytecode when Python may not keep it beside the sources."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from phlareweb.server.up import preload

ROOT = Path(__file__).resolve().parents[5]
#: Says where the processes that ``up`` starts look for bytecode, and on which data directory they work.
SCRIPT = """
import os, sys
from phlareweb.server.up import preload
preload.prepare(["up", *sys.argv[1:]])
print(*map(os.environ.get, ("PYTHONPYCACHEPREFIX", "PYTHONDONTWRITEBYTECODE", "PHLARE_DATA_DIR")))
"""


def prepared(*arguments: str, **variables: str) -> list[str]:
    clean = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PHLARE"))}
    command = [sys.executable, "-c", SCRIPT, *arguments]
    return subprocess.check_output(command, cwd=ROOT, env={**clean, **variables}, text=True).split()


def test_writable_bytecode_location_is_unchanged():
    assert prepared() == ["None", "None", "None"]


def test_unwritable_bytecode_goes_into_the_data_directory(tmp_path):
    nowhere = str(tmp_path / "never-made")
    found = prepared(f"--data-dir={tmp_path}", PYTHONDONTWRITEBYTECODE="1", PYTHONPYCACHEPREFIX=nowhere)
    assert found == [str(tmp_path / "run/bytecode"), "None", str(tmp_path)]


def test_bytecode_goes_into_the_user_cache_without_a_data_directory(tmp_path):
    nowhere = str(tmp_path / "never-made")
    found = prepared(PYTHONDONTWRITEBYTECODE="1", PYTHONPYCACHEPREFIX=nowhere, XDG_CACHE_HOME=str(tmp_path))
    assert found[0] == str(tmp_path / "phlareweb/bytecode")


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        pytest.param(None, True, id="as compiled"),
        pytest.param("a = 20\n", False, id="changed since"),
    ],
)
def test_bytecode_is_stale_once_its_source_changes(tmp_path, changed, expected):
    source = tmp_path / "module.py"
    source.write_text("a = 1\n")
    assert not preload.is_compiled(source)
    subprocess.run([sys.executable, "-m", "compileall", "-q", str(source)], check=True)
    if changed:
        source.write_text(changed)
    assert preload.is_compiled(source) is expected
