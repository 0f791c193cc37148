"""The variables that ``up`` records for commands."""

import subprocess
from pathlib import Path

import pytest

from phlareweb.server.host.server_settings import FILE_NAME, record, unset_in

ODD = 'it\'s $(not) a \\ "command"\n# nor a comment'


@pytest.fixture(autouse=True)
def _run_folder(tmp_path: Path) -> None:
    (tmp_path / "run").mkdir()


def test_a_command_and_a_shell_read_the_same_values(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    record(tmp_path, {"PHLARE_CURRENCY": ODD, "PHLARE_BUCKET_DIR": "blocks", "PHLARE_TOKEN": "a", "HOME": "/root"})
    assert unset_in({}, tmp_path) == {"PHLARE_CURRENCY": ODD, "PHLARE_BUCKET_DIR": str(tmp_path / "blocks")}
    script = f'. ./{FILE_NAME}; printf %s "$PHLARE_CURRENCY"'
    assert subprocess.run(["sh", "-c", script], capture_output=True, text=True).stdout == ODD
    assert (tmp_path / FILE_NAME).stat().st_mode & 0o777 == 0o600


def test_the_shell_wins_in_either_spelling(tmp_path: Path) -> None:
    record(tmp_path, {"PHLARE_SECRET_KEY_FILE": "/key", "PHLARE_DEBUG": "1", "PHLARE_ACCESS_ENABLED": "1"})
    assert unset_in({"PHLARE_SECRET_KEY": "key", "PHLARE_DEBUG": ""}, tmp_path) == {"PHLARE_ACCESS_ENABLED": "1"}
