"""Successive profiles of real processes, split into two releases: a small version of ``make bench ARGS=compare``."""

from __future__ import annotations

import random

import pytest

from ingest.insights.releases.analysis.comparison import compare
from ingest.insights.releases.analysis.significance import fisher_p_value
from ingest.profiles.comparison_side import Side
from tests.support.comparing.recorded_load import recorded_load

PODS, MINUTES = 5, 60


def changed(sides: tuple[Side, Side]) -> set[str]:
    return {one.function for one in compare(*sides, 0.01).findings if one.is_certain}


def test_equal_releases_under_a_changing_load_do_not_differ() -> None:
    rng, load = random.Random(1), recorded_load()
    assert [changed(load.releases(rng, PODS, MINUTES)) for _ in range(6)] == [set()] * 6


def test_regression_of_five_percentage_points_is_detected() -> None:
    rng, load = random.Random(1), recorded_load()
    slower = load.slower("dumps", 5)
    assert all("dumps" in changed(load.releases(rng, PODS, MINUTES, slower)) for _ in range(3))


def test_fishers_test_gives_the_p_values_of_the_tea_tasting_experiment() -> None:
    assert fisher_p_value((0, 4), (4, 4)) == pytest.approx(1 / 70)
    assert fisher_p_value((3, 4), (1, 4)) == pytest.approx(17 / 70)
