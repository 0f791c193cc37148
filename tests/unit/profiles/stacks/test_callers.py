"""A function's callers, callees and lines. Each sample counts once."""

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.stacks.callers import callers_and_callees, nearest
from tests.support.profiles.stack_model import build_profile, plain


def test_callers_and_callees_each_sum_up_to_the_total() -> None:
    found = callers_and_callees(
        build_profile(
            [
                (plain("main", "cart", "price", "tax"), 5),
                (plain("main", "order", "cart", "price"), 3),
                (plain("main", "order", "price", "tax", "parse"), 4),
                (plain("main", "idle"), 7),
            ]
        ),
        "price",
    )
    assert found is not None
    assert (found.own, found.total) == (3, 12)
    assert found.callers == [("cart", 8), ("order", 4)]
    assert found.callees == [("tax", 9)]
    assert found.path == ["main", "cart", "price"]


def test_a_function_that_calls_itself_counts_each_sample_once() -> None:
    found = callers_and_callees(
        build_profile([(plain("main", "walk", "walk", "visit"), 5), (plain("walk", "walk"), 2)]), "walk"
    )
    assert found is not None
    assert (found.own, found.total) == (2, 7)
    assert found.callers == [("main", 5), ("", 2)]
    assert found.callees == [("visit", 5)]


def test_function_on_no_stack_has_no_callers_or_callees() -> None:
    assert callers_and_callees(build_profile([(plain("main"), 1)]), "gone") is None
    assert callers_and_callees(build_profile([]), "gone") is None


@given(st.lists(st.tuples(st.lists(st.sampled_from("abc"), min_size=1, max_size=6), st.integers(1, 9)), max_size=12))
def test_values_are_those_of_the_table_of_functions(stacks: list[tuple[list[str], int]]) -> None:
    profile = build_profile([(plain(*stack), value) for stack, value in stacks])
    for name, own, total in top_functions(profile):
        found = callers_and_callees(profile, name)
        assert found is not None
        assert (found.own, found.total) == (own, total)
        assert sum(value for _, value in found.callers) == total
        assert sum(value for _, value in found.callees) == total - own


def test_the_nearest_marked_node_is_found_at_any_depth() -> None:
    parents = np.arange(-1, 99).clip(0).astype(np.uint32)
    marked = np.zeros(100, np.bool_)
    marked[[10, 50]] = True
    assert nearest(parents, marked).tolist() == [-1] * 10 + [10] * 40 + [50] * 50
