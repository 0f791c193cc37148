"""Which stages a run has, in real git repositories."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.ci.stages import ROOT, STAGES

ALL = {stage.name for stage in STAGES}
ALWAYS = {stage.name for stage in STAGES if not stage.watches}
PAGE = "static/phlare/page.js"
#: Without the variables of a git hook, or of the CI run that runs this test.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("GIT_", "CI_BASE"))}


def git(folder: Path, *arguments: str) -> None:
    author = ["-c", "user.name=Ada", "-c", "user.email=ada@example.org", "-c", "commit.gpgsign=false"]
    subprocess.run(["git", *author, *arguments], cwd=folder, env=ENVIRONMENT, check=True)


def write(folder: Path, path: str) -> None:
    (folder / path).parent.mkdir(parents=True, exist_ok=True)
    with (folder / path).open("a") as file:
        file.write("changed\n")


def commit(folder: Path, *paths: str) -> None:
    """Make one commit per path."""
    for path in paths:
        write(folder, path)
        git(folder, "add", path)
        git(folder, "commit", "--message", path)


def plan(folder: Path, *names: str, **variables: str) -> set[str]:
    """Return the chosen stages, after checking that each other stage is reported."""
    command, environment = [sys.executable, "-S", "-m", "tests.ci.plan", *names], {"PYTHONPATH": str(ROOT), **variables}
    done = subprocess.run(
        command, cwd=folder, env=ENVIRONMENT | environment, capture_output=True, text=True, check=True
    )
    chosen = set(done.stdout.split())
    assert set(done.stderr.partition(":")[0].split()[1:]) == ALL - chosen
    return chosen


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A fresh clone. Its last commit changes the README, and the one before changes a page."""
    git(tmp_path, "init", "origin")
    commit(tmp_path / "origin", "README.md", PAGE, "README.md")
    git(tmp_path, "clone", "origin", "clone")
    return tmp_path / "clone"


def test_a_fresh_clone_is_compared_with_its_previous_commit(clone: Path) -> None:
    assert plan(clone) == ALWAYS
    commit(clone.with_name("origin"), PAGE)
    git(clone, "pull", "--ff-only")
    assert plan(clone) == ALWAYS | {"pages"}


@pytest.mark.parametrize("has_upstream", [True, False])
def test_all_commits_of_a_branch_count(clone: Path, has_upstream: bool) -> None:
    if not has_upstream:
        git(clone, "switch", "--create", "topic")
    commit(clone, PAGE, "README.md")
    assert plan(clone) == ALWAYS | {"pages"}


def test_ci_base_overrides_the_upstream(clone: Path) -> None:
    assert plan(clone, CI_BASE="HEAD~2") == ALWAYS | {"pages"}


def test_everything_runs_if_the_base_is_unknown(clone: Path) -> None:
    assert plan(clone, CI_BASE="0" * 40) == ALL
    git(clone.parent, "clone", "--depth=1", clone.as_uri(), "shallow")
    assert plan(clone.with_name("shallow")) == ALL


@pytest.mark.parametrize(
    ("path", "stages"),
    [(PAGE, {"pages"}), ("tests/bench/bench_new.py", {"benchmarks"}), ("requirements.txt", ALL), ("statics", set())],
)
def test_uncommitted_changes_count(clone: Path, path: str, stages: set[str]) -> None:
    write(clone, path)
    assert plan(clone) == ALWAYS | stages


def test_a_file_that_leaves_a_watched_folder_counts(clone: Path) -> None:
    git(clone, "mv", PAGE, "page.js")
    assert plan(clone) == ALWAYS | {"pages"}


def test_named_stages_run_whatever_changed(clone: Path) -> None:
    assert plan(clone, "hosts", "lint") == {"hosts", "lint"}
    assert plan(clone, "all") == ALL
    with pytest.raises(subprocess.CalledProcessError):
        plan(clone, "host")
