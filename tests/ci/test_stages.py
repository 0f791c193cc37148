"""No test falls between the stages of CI."""

import os
import subprocess
import sys
from collections import Counter

import pytest

from tests.ci.stages import BY_NAME, ROOT, SHARED_INPUTS, STAGES

#: Collects all tests once. For each, prints the stages in which the hooks of conftest.py would collect and select it.
_MEMBERSHIPS = """
import functools, pytest

class Report:
    def pytest_collection_finish(self, session):
        from tests.ci.stages import BY_NAME, ROOT
        from tests.conftest import is_collected, is_selected

        @functools.cache
        def collecting(file):
            paths = [path for path in (file, *file.parents) if ROOT in path.parents]
            return [stage for stage in BY_NAME.values() if all(is_collected(path, stage) for path in paths)]

        for item in session.items:
            stages = [stage.name for stage in collecting(item.path) if is_selected(item, stage)]
            print("member", ",".join(stages) or "none", item.nodeid)

raise SystemExit(pytest.main(["--collect-only", "-qq", "--assert=plain", "-p", "no:cacheprovider"], [Report()]))
"""


@pytest.fixture(scope="module")
def stages_by_test() -> dict[str, str]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    output = subprocess.check_output([sys.executable, "-c", _MEMBERSHIPS], cwd=ROOT, env=environment, text=True)
    lines = (line.split(" ", 2) for line in output.splitlines() if line.startswith("member "))
    return {test: stages for _, stages, test in lines}


@pytest.mark.timeout(600)
def test_every_test_belongs_to_exactly_one_stage(stages_by_test: dict[str, str]) -> None:
    assert {test: stages for test, stages in stages_by_test.items() if stages not in BY_NAME} == {}
    assert set(stages_by_test.values()) == {name for name, stage in BY_NAME.items() if stage.paths}


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "part",
    ["integration/contracts/", "cluster/test_kill_nine.py", "django/test_model.py", "browser/test_real_service.py"],
)
def test_the_promises_are_checked_in_every_run(stages_by_test: dict[str, str], part: str) -> None:
    stages = {stage for test, stage in stages_by_test.items() if part in test}
    assert stages
    assert stages <= {stage.name for stage in STAGES if stage.is_fixed}


@pytest.mark.timeout(600)
def test_a_quick_test_of_a_real_server_is_in_make_test(stages_by_test: dict[str, str]) -> None:
    stages = {stage for test, stage in stages_by_test.items() if "queues/test_rate_limit.py" in test}
    assert stages == {"unit", "integration"}


@pytest.mark.timeout(600)
def test_make_test_plays_some_seeds_and_every_ci_run_the_others(stages_by_test: dict[str, str]) -> None:
    stages = Counter(stage for test, stage in stages_by_test.items() if "count_once_under_any_uploads" in test)
    assert stages == {"unit": 12, "external": 48}
    assert BY_NAME["external"].is_fixed


def test_every_path_of_a_stage_exists() -> None:
    """After a renaming, a stage would otherwise miss its tests."""
    paths = [path for stage in BY_NAME.values() for path in (*stage.paths, *stage.inputs, *SHARED_INPUTS)]
    assert [path for path in paths if not (ROOT / path).exists()] == []
