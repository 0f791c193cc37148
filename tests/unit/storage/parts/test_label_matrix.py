"""A label matrix behaves like a list of dictionaries."""

import random

import numpy as np
import pytest

from ingest.storage.parts.label_matrix import LabelMatrix
from ingest.storage.rollups.schema import LABELS


@pytest.mark.parametrize("seed", range(10))
def test_united_sets_keep_empty_values_and_lose_the_removed_labels(seed):
    rng = random.Random(seed)
    names, values = ["method", "route", "version", "é"], ["", "GET", "/a", "1.0", "日本"]
    sets = [{name: rng.choice(values) for name in rng.sample(names, rng.randrange(5))} for _ in range(12)]
    pairs = [rng.choices(range(len(sets)), k=2) for _ in range(40)]
    expected = [sets[default] | sets[own] for own, default in pairs]

    matrix = LabelMatrix.of([tuple(sorted(one.items())) for one in sets]).united(*np.array(pairs).T)

    assert matrix.without({"route"}).maps(LABELS).to_pylist() == [
        sorted(pair for pair in one.items() if pair[0] != "route") for one in expected
    ]
    for name in ("route", "unknown"):
        assert matrix.texts(matrix.column(name)).to_pylist() == [one.get(name, "") for one in expected]
