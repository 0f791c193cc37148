"""Sums retain the labels that pages need or that cost little, and their number of series is bounded."""

from itertools import product

import pytest

from ingest.storage.parts.label_matrix import LabelMatrix
from ingest.storage.sums import labels


def dropped() -> set[str]:
    series = [
        {
            "route": str(route),
            "pod": pod,
            "build": build,
            "team": "a",
            "status": "500" if (route, pod) == (0, "x") else "",
        }
        for route, pod, build in product(range(20), "xyz", "12")
    ]
    matrix = LabelMatrix.of([tuple(own.items()) for own in series])
    return set(matrix.names) - labels.retained_labels(matrix.names, matrix.column, preferred=["build"])


def test_only_a_label_that_multiplies_the_series_is_dropped() -> None:
    assert dropped() == {"pod"}


def test_too_many_routes_are_dropped_before_the_release(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(labels, "MAX_SERIES", 39)
    assert dropped() == {"pod", "route", "status"}
