"""A stage is due unless it has passed with the same inputs."""

from __future__ import annotations

import math
import os
import subprocess
from pathlib import Path

import pytest

from tests.ci.plan import Checkout, choose, due_stages
from tests.ci.runner import run_stages
from tests.ci.stages import BY_NAME, STAGES

FIXED = [stage.name for stage in STAGES if stage.is_fixed]
REQUIRED = ["profiler", "hosts"]
OPTIONAL = [stage.name for stage in STAGES if stage.may_be_postponed]
OTHERS = REQUIRED + OPTIONAL
SOURCE = "ingest/jit/leaf.py"


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith("GIT_")]:  # set in a git hook
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    subprocess.run(["git", "init", "--quiet", tmp_path / "checkout"], check=True)
    monkeypatch.chdir(tmp_path / "checkout")
    write(SOURCE, "first")
    subprocess.run(["git", "add", "."], check=True)


def write(path, text="changed"):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)
    return True


def run(*names, passes=lambda stage: True, budget_minutes=math.inf, may_record=True):
    """Return the names of the stages that were executed. Each takes as long as it states."""
    executed = []

    def execute(stage):
        executed.append(stage)
        return passes(stage)

    def minutes_left():
        return budget_minutes - sum(stage.minutes for stage in executed)

    run_stages(choose(names), execute, minutes_left, may_record=may_record)
    return [stage.name for stage in executed]


def due():
    return {stage.name for stage in due_stages()}


def test_everything_runs_once_and_then_only_the_fixed_stages():
    assert run() == FIXED + OTHERS
    assert run() == FIXED


@pytest.mark.parametrize(
    ("path", "stages"),
    [
        (SOURCE, OTHERS),
        ("a/folder/that/no/stage/names.py", OTHERS),
        ("tests/conftest.py", OTHERS),
        ("tests/support/forms.py", OTHERS),
        ("tests/django/test_of_another_stage.py", []),
        ("tests/browser/test_new.py", ["pages"]),
        ("docs/tutorial.md", ["clients"]),
        ("docs/explanation/scale.md", []),
    ],
)
def test_a_change_makes_every_stage_due_that_does_not_ignore_it(path, stages):
    run(*OTHERS)
    write(path)
    assert due() == set(stages)


@pytest.mark.parametrize("change", [Path.unlink, lambda path: path.rename("moved.py"), lambda path: path.chmod(0o755)])
def test_deletions_names_and_modes_count(change):
    run("pages")
    change(Path(SOURCE))
    assert "pages" in due()


def test_a_failed_stage_stays_due_even_if_it_passed_before():
    run(*OTHERS)
    assert run("pages", "hosts", passes=lambda stage: stage.name != "pages") == ["pages", "hosts"]
    write("CONTRIBUTING.md")
    assert due() == {"pages"}


def test_a_partial_run_or_an_edit_during_the_run_records_nothing():
    run("hosts", may_record=False)
    run("pages", passes=lambda stage: write(SOURCE))
    assert due() == set(OTHERS)
    write(SOURCE, "first")
    assert due() == set(OTHERS)


def test_stages_beyond_the_budget_stay_due_and_are_first_in_the_next_run():
    first = BY_NAME[OPTIONAL[0]]
    run(*REQUIRED)
    assert run(budget_minutes=-1) == FIXED
    assert run(budget_minutes=first.minutes) == [*FIXED, first.name]
    assert Checkout().record_of(first).exists()
    write(SOURCE)
    assert run() == [*FIXED, *REQUIRED, *OPTIONAL[1:], first.name]


@pytest.mark.parametrize("path", ["ingest/distributor/push.py", "phlareweb/agent/native/memory.c"])
def test_no_budget_postpones_the_stages_of_the_write_path_and_the_profiler(path):
    run(*OTHERS)
    write(path)
    assert run(budget_minutes=-1) == FIXED + REQUIRED


def test_an_unknown_stage_is_rejected():
    assert choose(["all"]) == list(STAGES)
    with pytest.raises(SystemExit, match="unknown stage 'host'"):
        choose(["host"])
