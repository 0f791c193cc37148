"""Additional queries are traced to the line of application code that issues them."""

from __future__ import annotations

from ingest.profiles.stacks.columns import StackProfile
from ingest.releases.analysis.query_source import query_source
from tests.support.profiles.stack_model import Location, build_profile

ORM = Location((("execute", "/venv/lib/python3.12/site-packages/django/db/utils.py", 7),))


def queries(*lines: tuple[str, int, int]) -> StackProfile:
    return build_profile([((Location(((name, "/app/cart.py", line),)), ORM), count) for name, line, count in lines])


def test_a_line_that_only_moved_is_not_blamed() -> None:
    before = queries(("total", 80, 300), ("audit", 20, 900))
    after = queries(("total", 83, 3000), ("total", 88, 2000), ("audit", 23, 9000))
    assert query_source(before, 10, after, 100) == "cart.py:88"
