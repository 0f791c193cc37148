"""Range query results in Prometheus' format."""

import msgspec
import numpy as np
import pytest

from ingest.api.prometheus.responses import instant, over_time
from ingest.promql.evaluate import Range
from ingest.promql.series import IndexedHistograms, Series, Vector
from tests.support.promql.histograms import table_of


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (2.0, "2"),
        (-0.0, "-0"),
        (0.1, "0.1"),
        (1e22, "1" + "0" * 22),
        (2.5e-7, "0.00000025"),
        (np.nan, "NaN"),
        (np.inf, "+Inf"),
        (-np.inf, "-Inf"),
    ],
)
def test_value_is_a_string_without_an_exponent(value: float, text: str) -> None:
    samples = Series([()], np.array([0, 2]), np.array([1000, 2500]), np.array([1.5, value]))
    assert points(instant(samples, 0)) == [[[1.0, "1.5"], [2.5, text]]]


def test_series_has_only_existing_points_and_empty_series_are_omitted() -> None:
    labels = [(("pod", pod),) for pod in "cab"]
    values = np.array([[1.0, 2.0, 3.0], [4.0, 5.0, 6.0], [7.0, 8.0, 9.0]])
    present = np.array([[True, False, True], [False, False, False], [True, True, True]])
    found = over_time(Vector(labels, values, present), Range(0, 1000, 500))
    assert [line["metric"] for line in found["result"]] == [{"pod": "b"}, {"pod": "c"}]
    assert points(found) == [[[0.0, "7"], [0.5, "8"], [1.0, "9"]], [[0.0, "1"], [1.0, "3"]]]


def test_instant_series_are_sorted_by_labels_or_keep_their_own_order() -> None:
    vector = Vector([(("pod", pod),) for pod in "cab"], np.ones((3, 1)), np.ones((3, 1), np.bool_))
    for are_ordered, pods in ((False, "abc"), (True, "cab")):
        found = instant(vector, 0, are_ordered=are_ordered)["result"]
        assert "".join(line["metric"]["pod"] for line in found) == pods


def points(found: dict[str, list[dict[str, object]]]) -> list[object]:
    return [msgspec.json.decode(msgspec.json.encode(line["values"])) for line in found["result"]]


def test_histograms_are_written_beside_the_floats_of_their_series() -> None:
    table = table_of(
        [
            "{{schema:1 count:4.5 sum:1e-7 z_bucket:2 z_bucket_w:1e-128 buckets:[0 1.5] n_buckets:[1]}}",
            "{{schema:-53 count:3 sum:NaN custom_values:[1 2] buckets:[1 0 2]}}",
            "{{}}",
        ]
    )
    around = [
        [1, "-1", "-0.7071067811865475", "1"],
        [3, "-1e-128", "1e-128", "2"],
        [0, "1", "1.414213562373095", "1.5"],
    ]
    texts = [
        {"count": "4.5", "sum": "1e-07", "buckets": around},
        {"count": "3", "sum": "NaN", "buckets": [[3, "-Inf", "1", "1"], [0, "2", "+Inf", "2"]]},
        {"count": "0", "sum": "0"},
    ]
    cells = np.array([[True, False], [True, True]])
    vector = Vector([(), (("a", "b"),)], np.ones((2, 2)), ~cells).with_histograms(cells, table)
    lines = [
        {"metric": {}, "values": [[1, "1"]], "histograms": [[0, texts[0]]]},
        {"metric": {"a": "b"}, "histograms": [[0, texts[1]], [1, texts[2]]]},
    ]
    samples = Series(
        vector.labels,
        np.array([0, 2, 4]),
        np.array([0, 1000] * 2),
        np.ones(4),
        IndexedHistograms.of(cells.ravel(), table),
    )
    once = Vector(vector.labels, np.ones((2, 1)), ~cells[:, :1]).with_histograms(cells[:, :1], table[:2])
    found = [over_time(vector, Range(0, 1000, 1000)), instant(samples, 1000), instant(once, 0)]
    assert [msgspec.json.decode(msgspec.json.encode(one["result"])) for one in found] == [
        lines,
        lines,
        [{"metric": {}, "histogram": [0, texts[0]]}, {"metric": {"a": "b"}, "histogram": [0, texts[1]]}],
    ]
