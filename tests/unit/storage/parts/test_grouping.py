"""Grouping gives the same result by lookup table, by shifted lookup table and by sorting."""

import numpy as np
import pytest

from ingest.storage.parts.grouping import distinct, union


@pytest.mark.parametrize("count", [0, 1, 200])
@pytest.mark.parametrize(("least", "most"), [(0, 50), (10**12, 10**12 + 50), (5, 10**12), (2**63 - 9, 2**63 - 1)])
def test_distinct_keys_are_sorted_and_indexed(count, least, most):
    keys = np.random.default_rng(1).integers(least, most, count, endpoint=True)
    expected = sorted(set(keys.tolist()))

    found, index = distinct(keys)

    assert found.tolist() == union(keys[:70], keys[70:]).tolist() == expected
    assert found[index].tolist() == keys.tolist()
