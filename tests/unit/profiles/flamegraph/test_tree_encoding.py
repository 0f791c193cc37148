"""Encoded trees equal those of the naive model, and are read back whatever the order of their children."""

from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.flamegraph.tree_encoding import encode_tree
from ingest.profiles.stacks.columns import empty_stack_profile
from tests.support.profiles import flamegraph_model as model
from tests.support.profiles.listings import stacks_of_tree
from tests.support.profiles.stack_model import (
    build_profile,
    named_sums,
    plain,
    plain_stacks,
    stacks,
)


@given(plain_stacks, st.integers(0, 12))
def test_an_encoded_tree_equals_that_of_the_naive_model(source: list, max_nodes: int) -> None:
    tree = model.tree_of(named_sums(source))
    expected = model.encode(model.cut_keeping_other(tree, model.least_total(tree, max_nodes)))
    assert encode_tree(build_profile(source), max_nodes) == expected


def test_a_tree_is_written_root_first_and_last_child_first() -> None:
    source = [(plain("a"), 1), (plain("b", "c"), 300)]
    assert encode_tree(build_profile(source), 0) == b"\0\0\x02\x01b\0\x01\x01c\xac\x02\0\x01a\x01\0"


@given(stacks)
def test_a_tree_that_was_written_is_read_back(source: list) -> None:
    assert stacks_of_tree(encode_tree(build_profile(source), 0)) == named_sums(source)


def test_a_chain_of_20_000_nodes_is_written() -> None:
    names = tuple("ab" * 10_000)
    data = encode_tree(build_profile([(plain(*names), 5)]), 0)
    assert len(data) == 3 + 4 * 20_000
    assert stacks_of_tree(data) == {names: 5}


def test_empty_profile_encodes_to_no_bytes() -> None:
    assert encode_tree(empty_stack_profile(), 8192) == b""
