"""Functions of one name in different files are different rows."""

from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.stacks.columns import empty_stack_profile
from ingest.profiles.stacks.namesakes import with_distinct_names
from tests.support.profiles.stack_model import Location, build_profile


def test_only_shared_names_get_their_file_whatever_its_prefix() -> None:
    values = {"/1/images/tasks.py": 10, "/2/images/tasks.py": 5, "/2/billing/tasks.py": 4}
    main = Location((("main", "/job.py", 1),))
    profile = build_profile([((main, Location((("process", file, 2),))), value) for file, value in values.items()])
    assert top_functions(with_distinct_names(profile)) == [
        ("process (images/tasks.py)", 15, 15),
        ("process (billing/tasks.py)", 4, 4),
        ("main", 0, 19),
    ]
    assert top_functions(with_distinct_names(empty_stack_profile())) == []
