"""A weighted sum of profiles; rounding preserves the totals."""

from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.stacks.columns import StackProfile, empty_symbols
from ingest.profiles.stacks.projection_kernels import node_totals
from ingest.profiles.stacks.weighted_sum import merge_weighted, scaled
from tests.support.profiles.stack_model import build_profile, plain
from tests.support.storage.pushes import read_names

LARGE = 10**15


def of(**stacks: int) -> StackProfile:
    return build_profile([(plain(*path.split("__")), value) for path, value in stacks.items()])


@pytest.mark.parametrize(
    "weights", [(15.0, 15.0), (15e9, 60e9), (1e-3, 1e12)], ids=["alike", "as intervals differ", "far apart"]
)
def test_values_count_as_much_as_their_weights(weights: tuple[float, float]) -> None:
    first, second = of(main__a=3, main=LARGE), of(main__a=5, main__b=1)
    merged, unit = merge_weighted(iter(((first, weights[0]), (second, weights[1]))))
    found = {stack: value * unit for stack, value in read_names(merged).items()}
    expected = {
        ("main",): LARGE * weights[0], ("main", "a"): 3 * weights[0] + 5 * weights[1], ("main", "b"): weights[1],
    }  # fmt: skip
    assert found == {stack: pytest.approx(value, rel=1e-3) for stack, value in expected.items()}


def test_a_lone_profile_stays_as_it_is() -> None:
    profile = of(main=7)
    assert merge_weighted([(profile, 3.0)]) == (profile, 3.0)
    assert merge_weighted([])[0].node_self.tolist() == [0]


trees = st.lists(st.tuples(st.integers(0, 1000), st.integers(0, 10**6)), min_size=1, max_size=40)


@given(trees, st.floats(1e-6, 1e3))
def test_no_total_is_off_by_one(nodes: list[tuple[int, int]], scale: float) -> None:
    parents = np.array([parent % max(at, 1) for at, (parent, _) in enumerate(nodes)], np.uint32)
    values = np.array([value for _, value in nodes], np.int64)
    symbols = replace(empty_symbols(), node_parent=parents)
    found = scaled(StackProfile(symbols, values), scale).node_self
    assert np.all(np.abs(node_totals(parents, found) - node_totals(parents, values) * scale) < 1)
    assert np.all(found >= 0)
