"""A function's values by the lines of its source."""

from hypothesis import given, settings
from hypothesis import strategies as st

from ingest.profiles.stacks.function_lines import FunctionLines, SourceLine, lines_of_function
from tests.support.profiles.stack_model import Location, Stack, build_profile, frame_names, plain

MAIN = Location((("main", "app.py", 90),))
PRICE = "price"


def at(line: int, file: str = "cart.py") -> Location:
    return Location(((PRICE, file, line),))


def test_line_has_self_and_total_values() -> None:
    stacks = [((MAIN, at(12)), 5), ((MAIN, at(14), *plain("tax")), 7), ((MAIN, at(12), *plain("log")), 1)]
    assert lines_of_function(build_profile([*stacks, ((MAIN,), 100)]), PRICE, 10) == FunctionLines(
        5, 13, 113, (SourceLine("cart.py", 12, 5, 6), SourceLine("cart.py", 14, 0, 7))
    )


def test_only_the_largest_lines_are_listed_in_source_order() -> None:
    found = lines_of_function(build_profile([((at(line),), line) for line in (30, 10, 20, 5)]), PRICE, 2)
    assert [line.line for line in found.lines] == [20, 30]
    assert found.total_value == 65


def test_a_function_that_is_not_there_has_nothing() -> None:
    assert lines_of_function(build_profile([((MAIN,), 3)]), PRICE, 10) == FunctionLines(0, 0, 3, ())


_frames = st.builds(
    lambda lines: Location(tuple((name, file, line) for name, file, line in lines)),
    st.lists(
        st.tuples(st.sampled_from([PRICE, "b"]), st.sampled_from(["x", "y"]), st.integers(0, 2)), min_size=1, max_size=3
    ),
)
_stacks = st.lists(st.tuples(st.lists(_frames, min_size=1, max_size=6).map(tuple), st.integers(1, 9)), max_size=12)


@settings(max_examples=100, deadline=None)
@given(_stacks)
def test_recursion_and_inlined_calls_count_once_a_stack(stacks: list[Stack]) -> None:
    selves: dict[tuple[str, int], int] = {}
    totals: dict[tuple[str, int], int] = {}
    for stack, value in stacks:
        frames = [line for location in stack for line in reversed(location.functions)]  # from the root down
        for place in {(file, line) for name, file, line in frames if name == PRICE}:
            totals[place] = totals.get(place, 0) + value
        name, file, line = frames[-1]
        if name == PRICE:
            selves[file, line] = selves.get((file, line), 0) + value
    found = lines_of_function(build_profile(stacks), PRICE, 100)
    assert found.lines == tuple(
        SourceLine(*place, selves.get(place, 0), total) for place, total in sorted(totals.items())
    )
    assert found.self_value == sum(selves.values())
    assert found.total_value == sum(
        value for stack, value in stacks if any(PRICE in frame_names(location) for location in stack)
    )
