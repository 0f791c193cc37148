"""Flame graphs as the API has them, and the lists of stacks and functions beside them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.flamegraph.flamegraph import FlameGraph, build_flamegraph, top_functions
from ingest.profiles.stacks.columns import empty_stack_profile
from ingest.profiles.stacks.projection import project_by_name
from tests.support.profiles import flamegraph_model as model
from tests.support.profiles.listings import collapsed
from tests.support.profiles.stack_model import Location, build_profile, named_sums, plain, plain_stacks, stacks


def _plain_lists(graph: FlameGraph) -> tuple[list[str], list[list[int]], int, int]:
    return graph.names, [list(map(int, level)) for level in graph.levels], graph.total, graph.max_self


def test_the_published_example_is_laid_out_number_by_number() -> None:
    profile = build_profile([(plain("a", "b", "e"), 1), (plain("a", "c"), 2), (plain("a", "c", "d"), 1)])
    assert _plain_lists(build_flamegraph(profile, 0)) == (
        ["total", "a", "c", "d", "b", "e"],
        [[0, 4, 0, 0], [0, 4, 0, 1], [0, 1, 0, 4, 0, 3, 2, 2], [0, 1, 1, 5, 2, 1, 1, 3]],
        4,
        2,
    )


def test_an_empty_profile_has_one_node_without_width() -> None:
    assert _plain_lists(build_flamegraph(empty_stack_profile(), 8192)) == (["total"], [[0, 0, 0, 0]], 0, 0)


@given(plain_stacks, st.integers(-1, 12))
def test_a_graph_equals_that_of_the_naive_model(source: list, max_nodes: int) -> None:
    tree = model.tree_of(named_sums(source))
    expected = model.lay_out(model.cut(tree, model.least_total(tree, max_nodes)))
    assert _plain_lists(build_flamegraph(build_profile(source), max_nodes)) == _plain_lists(expected)


@given(stacks, st.integers(0, 12))
def test_nodes_lie_within_their_parents_and_add_up_to_the_total(source: list, max_nodes: int) -> None:
    graph = build_flamegraph(build_profile(source), max_nodes)
    sums = model.decode(graph)
    assert sum(sums.values()) == graph.total == sum(value for _, value in source)
    # Compare by node, because a real function called "other" may appear next to the truncation node of that name.
    assert graph.max_self == max(int(own) for level in graph.levels for own in level[2::4])
    assert len(set(graph.names)) == len(graph.names) - (graph.names.count("other") == 2)
    assert {int(number) for level in graph.levels for number in level[3::4]} == set(range(len(graph.names)))


@given(stacks)
def test_an_uncut_graph_decodes_to_the_stacks_by_name(source: list) -> None:
    sums = named_sums(source)
    assert model.decode(build_flamegraph(build_profile(source), 0)) == {
        path: value for path, value in sums.items() if value
    }


@given(stacks, st.integers(0, 12))
def test_projecting_first_changes_nothing(source: list, max_nodes: int) -> None:
    profile = build_profile(source)
    projected = project_by_name(profile.symbols, profile.node_self)
    assert _plain_lists(build_flamegraph(projected, max_nodes)) == _plain_lists(build_flamegraph(profile, max_nodes))


@given(plain_stacks, st.integers(-1, 12))
def test_hidden_nodes_are_reported(source: list, max_nodes: int) -> None:
    tree = model.tree_of(named_sums(source))
    remaining = model.cut(tree, model.least_total(tree, max_nodes)).below()
    graph = build_flamegraph(build_profile(source), max_nodes)
    assert graph.hidden == sum(node.value for node in remaining if node.name == model.REST)
    assert graph.hidden_nodes == len(tree.below()) - sum(node.name != model.REST for node in remaining)


FAN = [(plain("r", "a"), 5), (plain("r", "b"), 3), (plain("r", "c"), 3), (plain("r", "d"), 1), (plain("r"), 2)]


@pytest.mark.parametrize(
    ("source", "max_nodes", "expected"),
    [
        pytest.param(FAN, 5, {("r",): 2, ("r", "a"): 5, ("r", "b"): 3, ("r", "c"): 3, ("r", "d"): 1},
                     id="a tree that just fits is whole"),
        pytest.param(FAN, 4, {("r",): 2, ("r", "a"): 5, ("r", "b"): 3, ("r", "c"): 3, ("r", "other"): 1},
                     id="the smallest node is cut"),
        pytest.param(FAN, 3, {("r",): 2, ("r", "a"): 5, ("r", "b"): 3, ("r", "c"): 3, ("r", "other"): 1},
                     id="nodes that tie with the last one kept are kept"),
        pytest.param(FAN, 2, {("r",): 2, ("r", "a"): 5, ("r", "other"): 7}, id="siblings cut share one node"),
        pytest.param(FAN, 1, {("r",): 2, ("r", "other"): 12}, id="one node leaves the largest and its rest"),
        pytest.param([(plain("r", "other", "x"), 4), (plain("r", "a"), 1)], 0, {("r", "other", "x"): 4, ("r", "a"): 1},
                     id="a function called other is one like all"),
        pytest.param([(plain("other"), 9), (plain("a"), 5), (plain("b"), 1)], 2, {("other",): 10, ("a",): 5},
                     id="a function called other stays beside what is cut"),
        pytest.param([((Location((), 1),), 6), (plain("a"), 1)], 0, {("0x1",): 6, ("a",): 1},
                     id="a frame without a function is one all the same"),
        pytest.param([(plain("a"), 0), (plain("b"), 1)], 0, {("b",): 1}, id="functions without value are left out"),
    ],
)  # fmt: skip
def test_a_tree_is_cut_by_the_total_of_its_largest_nodes(source: list, max_nodes: int, expected: dict) -> None:
    assert model.decode(build_flamegraph(build_profile(source), max_nodes)) == expected


def test_siblings_are_sorted_by_the_bytes_of_their_names_with_what_was_cut_off_last() -> None:
    names = ["zebra", "é", "Z", "other", "a", "aa", "\U0001f525", "￿", ""]
    small = (plain("small"), 1)
    graph = build_flamegraph(build_profile([*((plain(name), 2) for name in names), small]), len(names))
    numbers = graph.levels[1][3::4].tolist()
    assert [graph.names[number] for number in numbers] == [*sorted(names, key=str.encode), "other"]
    assert len(set(numbers)) == len(names) + 1, "a function called other is not what was cut off"


def test_a_function_called_total_shares_the_name_of_the_root() -> None:
    graph = build_flamegraph(build_profile([(plain("total", "a"), 1)]), 0)
    assert _plain_lists(graph)[:2] == (["total", "a"], [[0, 1, 0, 0], [0, 1, 0, 0], [0, 1, 1, 1]])


def test_zero_nodes_of_a_profile_by_name_do_not_count_as_nodes() -> None:
    source = [(plain("a"), 3), (plain("b"), 2), *((plain(f"empty {at}"), 0) for at in range(9))]
    assert model.decode(build_flamegraph(build_profile(source), 2)) == {("a",): 3, ("b",): 2}


@pytest.mark.parametrize("max_nodes", [0, 100])
def test_a_stack_of_20_000_frames_is_laid_out(max_nodes: int) -> None:
    graph = build_flamegraph(build_profile([(plain(*("ab" * 10_000)), 5)]), max_nodes)
    assert len(graph.levels) == 20_001
    assert list(graph.levels[-1]) == [0, 5, 5, graph.names.index("b")]


@given(stacks)
def test_each_stack_is_folded_once_with_its_value(source: list) -> None:
    expected = [(";".join(names), value) for names, value in named_sums(source).items()]
    assert sorted(collapsed(build_profile(source))) == sorted(expected)


def test_folded_stacks_run_from_the_root_to_the_leaf_in_byte_order() -> None:
    source = [(plain("main", "b"), 2), (plain("main", "a", "x"), 1), ((Location((), 3),), 4), (plain("main"), 5)]
    assert collapsed(build_profile(source)) == [("0x3", 4), ("main", 5), ("main;a;x", 1), ("main;b", 2)]


@given(stacks)
def test_a_stack_counts_once_for_each_function_on_it(source: list) -> None:
    values: dict[str, int] = {}
    totals: dict[str, int] = {}
    for names, value in named_sums(source).items():
        for name in set(names):
            totals[name] = totals.get(name, 0) + value
        if names:
            values[names[-1]] = values.get(names[-1], 0) + value
    expected = [(name, values.get(name, 0), total) for name, total in totals.items()]
    expected.sort(key=lambda row: (-row[1], -row[2], row[0].encode()))
    assert top_functions(build_profile(source)) == expected


def test_recursion_does_not_count_twice() -> None:
    source = [(plain("f", "g", "f", "f"), 3), (plain("g"), 2)]
    assert top_functions(build_profile(source)) == [("f", 3, 3), ("g", 2, 5)]


def test_an_empty_profile_lists_nothing() -> None:
    empty = empty_stack_profile()
    assert (collapsed(empty), top_functions(empty)) == ([], [])


def test_a_stack_of_20_000_frames_is_listed() -> None:
    profile = build_profile([(plain(*("ab" * 10_000)), 5)])
    assert collapsed(profile) == [(";".join("ab" * 10_000), 5)]
    assert top_functions(profile) == [("b", 5, 5), ("a", 0, 5)]
