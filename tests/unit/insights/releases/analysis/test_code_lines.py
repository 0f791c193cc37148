"""Additional queries are traced to the line of application code that issues them."""

import pytest

from ingest.insights.releases.analysis.call_changes import Cause
from ingest.insights.releases.analysis.code_lines import PathValues, cause_at, compared_stacks, grown_line, path_values
from ingest.profiles.stacks.columns import StackProfile
from tests.support.profiles.stack_model import Location, build_profile

ORM = Location((("execute", "/venv/lib/python3.12/site-packages/django/db/utils.py", 7),))


def queries(*lines: tuple[str, int, int]) -> StackProfile:
    return build_profile([((Location(((name, "/app/cart.py", line),)), ORM), count) for name, line, count in lines])


def per_call(profile: StackProfile, calls: int) -> PathValues:
    return path_values(*compared_stacks([profile], [calls]))


@pytest.mark.parametrize(
    ("before", "after", "line"),
    [
        ({5: 50, 6: 10}, {5: 80, 6: 10}, 5),
        ({5: 20, 6: 100}, {5: 98, 6: 103}, 5),
        ({5: 10}, {5: 100, 6: 3}, 5),
        ({5: 300, 6: 10}, {5: 200, 6: 300, 7: 10}, 5),
        ({5: 300, 6: 10}, {8: 305, 9: 200}, 9),
    ],
)
def test_the_line_that_grew_is_found(before: dict[int, int], after: dict[int, int], line: int) -> None:
    old, new = (per_call(queries(*(("total", *item) for item in side.items())), 1) for side in (before, after))
    assert grown_line(old, new).line == line


def test_a_line_that_only_moved_is_not_blamed() -> None:
    before = queries(("total", 80, 300), ("audit", 20, 900))
    after = queries(("total", 83, 3000), ("total", 88, 2000), ("audit", 23, 9000))
    assert grown_line(per_call(before, 10), per_call(after, 100)) == ("total", "/app/cart.py", 88)


def test_functions_of_one_name_are_told_apart_although_each_release_has_its_own_folder() -> None:
    def release(folder: str, **counts: int) -> StackProfile:
        lines = {name: Location((("process", f"/{folder}/{name}/tasks.py", 4),)) for name in counts}
        return build_profile([((lines[name], ORM), count) for name, count in counts.items()])

    after = per_call(release("2", images=90, billing=30), 1)
    site = grown_line(per_call(release("1", images=90, billing=5), 1), after)
    assert cause_at(site, after) == Cause(("process", "/2/billing/tasks.py", 4), "execute")


def test_a_package_that_one_side_marks_is_application_code_on_both() -> None:
    def release(mapping: str, **counts: int) -> StackProfile:
        lines = {name: Location(((name, "/env/site-packages/shop/a.py", 4),), 0, (0, mapping)) for name in counts}
        return build_profile([((lines[name], ORM), count) for name, count in counts.items()])

    sides = release("", audit=90, total=5), release("[application]", audit=90, total=30)
    assert grown_line(*map(path_values, compared_stacks(sides, (1, 1)))).function == "total"
