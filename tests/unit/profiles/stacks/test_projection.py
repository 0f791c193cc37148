"""Projections of stacks: by function name, by call site, or onto a subset of the nodes."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.projection import below_call_site_nodes, by_name, is_by_name, project_by_name, prune, subset
from ingest.profiles.stacks.projection_kernels import NONE, node_totals
from ingest.profiles.stacks.symbols import merge_profiles
from tests.support.profiles.stack_model import (
    Location,
    Stack,
    build_profile,
    check_conventions,
    named_sums,
    node_path,
    plain,
    read_profile,
    stack_sums,
    stacks,
)


def _by_name(profile: StackProfile) -> dict[tuple[str, ...], int]:
    return {tuple(frame.functions[0][0] for frame in path): value for path, value in read_profile(profile).items()}


@given(stacks)
def test_values_are_summed_by_the_names_on_the_stack(source: list) -> None:
    profile = build_profile(source, junk="unused")
    projected = project_by_name(profile.symbols, profile.node_self)
    check_conventions(projected.symbols)
    assert _by_name(projected) == named_sums(source)
    assert projected.node_self.sum() == profile.node_self.sum()


@given(stacks)
def test_projection_keeps_only_stacks_with_values(source: list) -> None:
    profile = build_profile(source)
    projected = project_by_name(profile.symbols, profile.node_self)
    symbols = projected.symbols
    assert is_by_name(symbols)
    assert by_name(projected).symbols is symbols
    assert (node_totals(symbols.node_parent, projected.node_self)[1:] > 0).all()
    assert set(symbols.strings()) == {"", *(name for names in named_sums(source) for name in names)}
    assert len(symbols.mapping_start) == 1
    pairs = list(zip(symbols.node_parent[1:].tolist(), symbols.node_location[1:].tolist(), strict=True))
    assert len(set(pairs)) == len(pairs)


@given(st.lists(stacks, min_size=2, max_size=3))
def test_profiles_by_name_merge_to_a_profile_by_name(sources: list) -> None:
    parts = [build_profile(source) for source in sources]
    merged = merge_profiles(project_by_name(part.symbols, part.node_self) for part in parts)
    assert is_by_name(merged.symbols)
    assert _by_name(merged) == named_sums(stack for source in sources for stack in source)


UNKNOWN = Location((), 4711)


@pytest.mark.parametrize(
    ("stack", "names"),
    [
        pytest.param((UNKNOWN, UNKNOWN), ("0x1267", "0x1267"), id="frames of nobody knows what have their addresses"),
        pytest.param((*plain("a"), UNKNOWN, *plain("b")), ("a", "0x1267", "b"), id="and their places between others"),
        pytest.param((Location((("in", "", 1), ("mid", "", 2), ("out", "", 3))),), ("out", "mid", "in"),
                     id="inlined lines are spelled out from the outermost to the innermost"),
        pytest.param(plain("a", "a", "a"), ("a", "a", "a"), id="recursion is kept"),
        pytest.param(plain("", "a"), ("", "a"), id="a function without a name is a function"),
    ],
)  # fmt: skip
def test_a_stack_is_named_by_its_functions(stack: tuple, names: tuple) -> None:
    profile = build_profile([(stack, 7)])
    assert _by_name(project_by_name(profile.symbols, profile.node_self)) == {names: 7}


def test_two_strings_of_equal_content_are_one_name() -> None:
    profile = build_profile([(plain("ab"), 1), (plain("xy"), 2)])
    profile.symbols.string_bytes[:] = np.frombuffer(b"abab", np.uint8)
    projected = project_by_name(profile.symbols, profile.node_self)
    assert _by_name(projected) == {("ab",): 3}
    assert not is_by_name(profile.symbols), "equal names under two numbers would count as two functions"


def test_a_profile_with_lines_in_another_order_is_not_by_name() -> None:
    profile = build_profile([(plain("a", "b"), 1)])
    assert is_by_name(profile.symbols)
    profile.symbols.line_function[:] = [1, 0]
    assert not is_by_name(profile.symbols)


def test_a_stack_of_20_000_frames_is_projected() -> None:
    profile = build_profile([(plain(*("ab" * 10_000)), 5)])
    projected = project_by_name(profile.symbols, profile.node_self)
    assert projected.symbols.node_count == 20_001
    assert projected.node_self[-1] == 5


def test_read_only_arrays_are_accepted() -> None:
    profile = build_profile([(plain("a", "b"), 1)])
    profile.node_self.flags.writeable = False
    profile.symbols.string_bytes.flags.writeable = False
    assert _by_name(project_by_name(profile.symbols, profile.node_self)) == {("a", "b"): 1}
    assert _by_name(by_name(profile)) == {("a", "b"): 1}


def _value(source: list[Stack], names: list[str]) -> int:
    profile = build_profile(source)
    return int(profile.node_self[below_call_site_nodes(profile.symbols, names)].sum())


@given(stacks, st.lists(st.sampled_from(["a", "b", "other", "", "absent"]), max_size=3))
def test_a_call_site_selects_the_stacks_that_begin_with_it(source: list[Stack], names: list[str]) -> None:
    profile = build_profile(source, junk="unused")
    selected = below_call_site_nodes(profile.symbols, names)
    for node in range(profile.symbols.node_count):
        frames = next(iter(named_sums([(node_path(profile.symbols, node), 1)])))
        assert selected[node] == (list(frames[: len(names)]) == names)


@pytest.mark.parametrize(
    ("names", "total"),
    [(["a"], 7), (["a", "b"], 3), (["b"], 0), (["a", "b", "c", "d"], 0), ([], 12)],
)
def test_call_site_is_not_matched_deeper_in_the_stack(names: list[str], total: int) -> None:
    assert _value([(plain("a"), 4), (plain("a", "b", "c"), 3), (plain("c", "a", "b"), 5)], names) == total


def test_call_site_may_end_among_inlined_frames() -> None:
    inlined = Location((("inner", "f", 1), ("middle", "f", 2), ("outer", "f", 3)))
    source = [((inlined, *plain("leaf")), 2), (plain("outer", "x"), 5), ((Location((), 16), inlined), 1)]
    assert _value(source, ["outer", "middle"]) == 2
    assert _value(source, ["outer"]) == 7
    assert _value(source, ["0x10", "outer"]) == 1
    assert _value(source, ["outer", "inner"]) == 0


@given(stacks, st.booleans(), st.randoms(use_true_random=False))
def test_a_subset_holds_the_marked_nodes_and_their_ancestors(source: list, depth_first: bool, random) -> None:
    symbols = build_profile(source, junk="unused").symbols
    used = np.array([random.random() < 0.3 for _ in range(symbols.node_count)])
    remaining, node_map = subset(symbols, used, depth_first=depth_first)
    check_conventions(remaining)
    wanted = {node_path(symbols, node)[:depth] for node in np.flatnonzero(used).tolist() for depth in range(9)} | {()}
    assert {node_path(remaining, node) for node in range(remaining.node_count)} == wanted
    assert remaining.node_count == len(wanted)
    for node, target in enumerate(node_map.tolist()):
        assert (target == NONE) == (node_path(symbols, node) not in wanted)
        assert target == NONE or node_path(remaining, target) == node_path(symbols, node)


@given(stacks)
def test_nothing_unused_stays_in_a_subset(source: list) -> None:
    profile = build_profile([*source, (plain("only here"), 0)], junk="unused")
    remaining = prune(profile.symbols, profile.node_self).symbols
    assert set(remaining.node_location[1:].tolist()) == set(range(len(remaining.location_mapping)))
    assert set(remaining.line_function.tolist()) == set(range(len(remaining.function_name)))
    assert {0, *remaining.location_mapping.tolist()} == set(range(len(remaining.mapping_start)))
    named = (
        remaining.function_name,
        remaining.function_system_name,
        remaining.function_filename,
        remaining.mapping_filename,
    )
    assert {0, *np.concatenate(named).tolist()} == set(range(remaining.string_count))


@given(stacks, st.booleans())
def test_pruning_keeps_every_stack_that_has_a_value(source: list, depth_first: bool) -> None:
    profile = build_profile(source)
    pruned = prune(profile.symbols, profile.node_self, depth_first=depth_first)
    assert read_profile(pruned) == stack_sums(source)


@given(stacks)
def test_depth_first_every_subtree_is_one_run(source: list) -> None:
    symbols = build_profile(source).symbols
    remaining, _ = subset(symbols, np.ones(symbols.node_count, bool), depth_first=True)
    paths = [node_path(remaining, node) for node in range(remaining.node_count)]
    for node, path in enumerate(paths):
        below = [at for at, other in enumerate(paths) if other[: len(path)] == path]
        assert below == list(range(node, node + len(below)))


def test_without_depth_first_nodes_keep_their_order() -> None:
    symbols = build_profile([(plain("a", "b"), 1), (plain("c"), 1), (plain("a", "d"), 1)]).symbols
    _, node_map = subset(symbols, np.array([False, False, False, True, True]))
    assert node_map.tolist() == [0, 1, NONE, 2, 3]


def test_the_marks_of_the_caller_are_left_alone() -> None:
    symbols = build_profile([(plain("a", "b"), 1)]).symbols
    used = np.array([False, False, True])
    subset(symbols, used)
    assert used.tolist() == [False, False, True]


def test_a_chain_of_20_000_nodes_is_pruned_depth_first() -> None:
    profile = build_profile([(plain(*("ab" * 10_000)), 5), (plain("c"), 0)])
    assert prune(profile.symbols, profile.node_self, depth_first=True).symbols.node_count == 20_001
