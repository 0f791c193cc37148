"""A stage is due unless it has passed with the same inputs within a day."""

import math
import os
import subprocess
import time
from pathlib import Path

import pytest

from tests.ci import plan
from tests.ci.plan import PASS_VALID_SECONDS, Checkout, choose, due_stages
from tests.ci.runner import ALWAYS_RUN, run_stages
from tests.ci.stages import BY_NAME, STAGES

FIXED = [stage.name for stage in STAGES if stage.is_fixed]
REQUIRED = ["profiler", "profiler-oldest", "cluster", "hosts"]
OPTIONAL = [stage.name for stage in STAGES if stage.may_be_postponed]
OTHERS = REQUIRED + OPTIONAL
#: An input of every stage.
SOURCE = "requirements.txt"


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


def commit():
    subprocess.run(["git", "add", "--all"], check=True)
    author = "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"
    subprocess.run(["git", *author, "commit", "--quiet", "--message=change"], check=True)
    return subprocess.check_output(["git", "rev-parse", "HEAD"], text=True).strip()


def run(*names, passes=lambda stage: True, budget_minutes=math.inf, may_record=True, slowdown=1):
    """Return the names of the stages that were executed. Each takes ``slowdown`` times as long as it states."""
    executed = []

    def execute(stage):
        executed.append(stage)
        return passes(stage)

    def elapsed_seconds():
        return 60 * slowdown * sum(stage.minutes for stage in executed)

    run_stages(choose(names), execute, elapsed_seconds, budget_minutes, may_record=may_record)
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
        ("ingest/promql/engine.py", ["prometheus"]),
        ("ingest/ui/home.py", ["pages"]),
        ("ring/core/tokens.py", ["cluster", "hosts"]),
        ("tests/conftest.py", OTHERS),
        ("tests/support/forms.py", OTHERS),
        ("tests/django/test_of_another_stage.py", []),
        ("tests/browser/test_new.py", ["pages"]),
        ("docs/tutorial.md", ["clients"]),
        ("docs/explanation/scale.md", []),
    ],
)
def test_a_change_makes_every_stage_due_that_has_it_as_an_input(path, stages):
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


def test_the_budget_goes_by_the_duration_on_this_machine():
    run(*OTHERS, slowdown=2)
    write("ingest/promql/engine.py")
    stated_minutes = BY_NAME["prometheus"].minutes
    assert run(budget_minutes=2 * stated_minutes - 1) == FIXED
    assert run(budget_minutes=2 * stated_minutes) == [*FIXED, "prometheus"]


def test_beyond_the_budget_only_a_pass_with_exactly_the_same_files_replaces_a_fixed_stage(capsys):
    run(passes=lambda stage: stage.name != "alone")
    assert run(budget_minutes=-1) == [*ALWAYS_RUN, "alone"]
    assert "== integration was not repeated" in capsys.readouterr().out
    write("CONTRIBUTING.md")
    assert run(budget_minutes=-1) == FIXED


def test_a_required_stage_gets_the_budget_before_a_repetition():
    run(passes=lambda stage: stage.name != "hosts")
    hosts_minutes = BY_NAME["hosts"].minutes
    assert run(budget_minutes=hosts_minutes - 1, may_record=False) == [*ALWAYS_RUN, "hosts"]
    assert run(budget_minutes=hosts_minutes) == [*FIXED, "hosts"]


def test_a_pass_expires_after_a_day():
    run(*OTHERS)
    expired = time.time() - PASS_VALID_SECONDS - 1
    os.utime(Checkout().record_of(BY_NAME["pages"]), (expired, expired))
    assert due() == {"pages"}


@pytest.mark.parametrize(
    ("path", "stages"),
    [
        ("ingest/distributor/push.py", ["cluster", "hosts"]),
        ("phlareweb/agent/native/memory.c", ["profiler", "profiler-oldest"]),
    ],
)
def test_no_budget_postpones_the_stages_of_the_write_path_and_the_profiler(path, stages):
    run(*OTHERS)
    write(path)
    assert run(budget_minutes=-1) == [*FIXED, *stages]


@pytest.mark.parametrize("is_committed", [False, True])
@pytest.mark.parametrize(
    ("change", "stages"),
    [
        (lambda: write("docs/tutorial.md"), []),
        (lambda: write("ring/new.py"), ["cluster", "hosts"]),
        (lambda: write(SOURCE), REQUIRED),
        (lambda: Path(SOURCE).chmod(0o755), REQUIRED),
        (lambda: Path(SOURCE).rename("moved.txt"), REQUIRED),
    ],
)
def test_a_new_machine_must_run_the_required_stages_whose_inputs_differ_from_the_verified_commit(
    monkeypatch, change, stages, is_committed
):
    monkeypatch.setattr(plan, "VERIFIED_COMMIT", commit())
    change()
    if is_committed:
        commit()
        write("README.txt")
        commit()
    assert run(budget_minutes=-1) == [*FIXED, *stages]
    assert due() == set(OTHERS) - set(stages)


def test_without_the_verified_commit_all_required_stages_run():
    commit()
    assert run(budget_minutes=-1) == [*FIXED, *REQUIRED]


def test_an_unknown_stage_is_rejected():
    assert choose(["all"]) == list(STAGES)
    with pytest.raises(SystemExit, match="unknown stage 'host'"):
        choose(["host"])
