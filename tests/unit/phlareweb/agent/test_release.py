"""The release is found in other tools' variables and in git's files."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from phlareweb.agent.release import detect_release


def test_variables_are_read_in_order(tmp_path: Path) -> None:
    variables = {"OTEL_RESOURCE_ATTRIBUTES": "a=b, service.version = 1%2C0", "SENTRY_RELEASE": "2", "DD_VERSION": "3"}
    found = [detect_release(dict(list(variables.items())[first:]), str(tmp_path)) for first in range(4)]

    assert found == ["1,0", "2", "3", ""]


@pytest.mark.external
@pytest.mark.parametrize("command", ["status", "pack-refs --all", "checkout --detach", "worktree add shop HEAD~"])
def test_the_commit_is_the_one_that_git_reports(tmp_path: Path, command: str) -> None:
    def git(words: str) -> str:
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        return subprocess.check_output(["git", *identity, *words.split()], cwd=tmp_path, text=True)

    (tmp_path / "shop").mkdir()
    git("init")
    assert detect_release({}, str(tmp_path)) == ""
    for words in ("commit --allow-empty -m one", "branch a", "commit --allow-empty -m two", command):
        git(words)

    assert detect_release({}, str(tmp_path / "shop")) == git("-C shop rev-parse HEAD")[:12]
