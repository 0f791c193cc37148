"""The gate on real runs of a script, before and after an upgrade of its library."""

import pytest

from ingest.insights.releases.analysis.moved_imports import moved_import_share
from tests.support.comparing.scoreboard import fails, releases
from tests.support.comparing.upgrades import REQUESTS
from tests.support.profiles.stack_model import Location, build_profile


@pytest.mark.slow
def test_an_import_that_moved_into_a_new_function_passes() -> None:
    assert [seed for seed in range(6) if fails(releases(REQUESTS["2.31.0"], REQUESTS["2.32.5"], seed, seed))] == []


def imports(*stacks: str):
    """Return a profile of equally costly stacks, whose frames are functions, or the files of modules."""

    def frame(name: str) -> Location:
        return Location((("<module>", name, 1) if name.endswith(".py") else (name, "job.py", 1),))

    return build_profile([(tuple(map(frame, stack.split())), 1) for stack in stacks])


def test_only_a_module_that_was_imported_before_has_moved() -> None:
    before = imports("job.py codec.py", "job.py codec.py tables.py", "job.py", "job.py work")
    after = imports("job.py find codec.py", "job.py find codec.py tables.py", "job.py find new.py", "job.py work")

    assert moved_import_share("find", before, after) == 0.5
    assert moved_import_share("find", after, after) == moved_import_share("<module>", before, after) == 0
