"""Runs the stages of CI, and records their passes and durations. ``.ci/run`` calls this module after its set-up."""

import math
import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence

from tests.ci.plan import Checkout, choose, due_stages, expected_minutes
from tests.ci.stages import Stage

#: Of a run without arguments, including its set-up.
DEFAULT_BUDGET_MINUTES = 60
#: The commands that contributors run. No earlier pass replaces these stages.
ALWAYS_RUN = ("docs", "unit", "lint")


def run_stages(
    stages: Sequence[Stage],
    execute: Callable[[Stage], bool],
    elapsed_seconds: Callable[[], float],
    budget_minutes: float,
    *,
    may_record: bool,
) -> list[Stage]:
    """Execute the stages that have to run, and the others that fit in the budget beside them. Return the failed ones.

    On a slow machine, the fixed stages alone exceed the budget. One that has passed with exactly these files is then
    not repeated.
    """
    checkout = Checkout()
    mandatory = [stage for stage in stages if stage.name in ALWAYS_RUN or checkout.must_run(stage)]
    failed = []
    for stage in stages:
        began = elapsed_seconds()
        if stage in mandatory:
            mandatory.remove(stage)
        elif began / 60 + sum(map(expected_minutes, [stage, *mandatory])) > budget_minutes:
            if stage.is_fixed:
                print(f"== {stage.name} was not repeated: it has passed with the same files, and exceeds the budget")
            continue
        record = Checkout().record_of(stage)
        has_passed = execute(stage)
        seconds = elapsed_seconds() - began
        print(f"== {stage.name} took {seconds:.0f} s", flush=True)
        if not has_passed:
            failed.append(stage)
            record.unlink(missing_ok=True)
        elif may_record and record == Checkout().record_of(stage):  # otherwise a file was edited meanwhile
            record.parent.mkdir(parents=True, exist_ok=True)
            record.write_text(f"{seconds:.0f}\n")
    return failed


def _execute(stage: Stage) -> bool:
    # By default, pytest deletes a run's temporary files three runs later, which takes half a minute.
    options = f"--durations=25 -o tmp_path_retention_count=100 {os.environ.get('PYTEST_ADDOPTS', '')}"
    command = stage.command or f"make test-{stage.name}"
    return subprocess.call(command, shell=True, env={**os.environ, "PYTEST_ADDOPTS": options}) == 0


def main(setup_seconds: float, names: Sequence[str]) -> None:
    began = time.monotonic() - setup_seconds
    budget_minutes = math.inf if names else float(os.environ.get("CI_BUDGET_MINUTES") or DEFAULT_BUDGET_MINUTES)
    failed = run_stages(
        choose(names),
        _execute,
        lambda: time.monotonic() - began,
        budget_minutes,
        may_record=not (os.environ.get("PYTEST_ADDOPTS") or os.environ.get("ARGS")),  # these may deselect tests
    )
    with open(os.environ["NOT_TESTED_FILE"], encoding="utf-8") as lines:
        sys.stdout.writelines(f"== not tested: {line}" for line in lines)
    print(f"== everything took {time.monotonic() - began:.0f} s")
    print("== still due:", " ".join(stage.name for stage in due_stages()) or "nothing", flush=True)
    if failed:
        sys.exit(f"== failed: {' '.join(stage.name for stage in failed)}")


if __name__ == "__main__":
    main(float(sys.argv[1]), sys.argv[2:])
