"""A pytest plugin that divides the tests into the parts of ``.ci/run``: ``--part=NAME``.

Each test is in exactly one part, by its folder and markers. A part leaves out the tests that are marked ``release``,
unless ``--release`` is given. Without ``--part``, pytest runs whatever it is given.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from enum import StrEnum
from pathlib import Path

import pytest

#: Their tests start real processes.
PROCESS_FOLDERS = ("tests/integration/", "tests/browser/", "tests/bench/")
#: ``make test`` runs the tests of these files that need no other program.
SMOKE_FILES = ("tests/integration/test_smoke.py", "tests/integration/agent/test_behaviour.py")
#: Of the cases of a test that is marked ``generated``, all but one in this many are for a release.
GENERATED_STRIDE = 5


class Part(StrEnum):
    QUICK = "quick"  #: ``make test``
    SLOW = "slow"  #: the other tests that run in pytest's own process
    PROCESSES = "processes"  #: real servers, programs and browsers
    ALONE = "alone"  #: tests that bring the machine to its limits


def part_of(file: str, markers: Collection[str]) -> Part:
    """Return the part of a test. ``file`` is relative to the checkout."""
    if "alone" in markers:
        return Part.ALONE
    is_quick = "slow" not in markers and "external" not in markers
    if file.startswith(PROCESS_FOLDERS):
        return Part.QUICK if is_quick and file in SMOKE_FILES else Part.PROCESSES
    return Part.QUICK if is_quick else Part.SLOW


def may_have_tests_in(part: Part, file: str) -> bool:
    """Return whether any markers could put a test of ``file`` into ``part``."""
    return any(part_of(file, markers) is part for markers in ((), ("slow",), ("alone",)))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", type=Part, choices=list(Part), help="run only this part of the tests")
    parser.addoption("--release", action="store_true", help="with --part, also run the tests that are marked release")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip the files of other parts, because every worker would import them."""
    part = config.getoption("part")
    if part is None or not collection_path.match("test_*.py"):
        return None
    if part is Part.ALONE:
        return None if "mark.alone" in collection_path.read_text("utf-8") else True
    return None if may_have_tests_in(part, collection_path.relative_to(config.rootpath).as_posix()) else True


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Iterator[None]:
    """Select before the other plugins do, so that ``-m release`` sees the added markers."""
    _mark_surplus_cases(items)
    if (part := config.getoption("part")) is not None:
        items[:] = [item for item in items if _is_selected(item, part, config.getoption("release"))]
    return (yield)


def _is_selected(item: pytest.Item, part: Part, is_release: bool) -> bool:
    markers = {marker.name for marker in item.iter_markers()}
    return part_of(item.nodeid.partition("::")[0], markers) is part and (is_release or "release" not in markers)


def _mark_surplus_cases(items: list[pytest.Item]) -> None:
    seen: Counter[str] = Counter()
    for item in items:
        if item.get_closest_marker("generated"):
            function = item.nodeid.partition("[")[0]
            if seen[function] % GENERATED_STRIDE:
                item.add_marker(pytest.mark.release)
            seen[function] += 1
