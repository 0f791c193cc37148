"""Successive profiles of real processes, split into two releases: a small version of ``make bench ARGS=compare``."""

import random
from collections.abc import Iterable
from dataclasses import astuple
from itertools import combinations

import numpy as np
import pytest

from ingest.insights.releases.analysis.comparison import AlignedSides
from ingest.insights.releases.analysis.permutation_test import Ratios, p_values
from ingest.insights.releases.analysis.significance import fisher_p_value
from ingest.insights.releases.analysis.thresholds import MIN_SPREAD
from ingest.profiles.comparison_side import Side
from tests.support.comparing.recorded_load import recorded_load

PODS, MINUTES = 5, 60


def changed(sides: tuple[Side, Side]) -> set[str]:
    return {one.function for one in AlignedSides(*sides).compare(0.01).findings if one.is_certain}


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


def plain_p_values(left: Ratios, right: Ratios, least: np.ndarray, least_errors: float) -> np.ndarray:
    """The test as it is defined, one assignment at a time and without shortcuts."""
    top, bottom = (np.concatenate(pair) for pair in zip(astuple(left), astuple(right), strict=True))

    def estimate(rows: list[int]) -> tuple[np.ndarray, np.ndarray]:
        whole = bottom[rows].sum(axis=0)
        ratio = top[rows].sum(axis=0) / whole
        return ratio, ((top[rows] - ratio * bottom[rows]) ** 2).sum(axis=0) / whole**2 * len(rows) / (len(rows) - 1)

    def scores(chosen: Iterable[int]) -> np.ndarray:
        rows = list(chosen)
        before, after = estimate([row for row in range(len(top)) if row not in rows]), estimate(rows)
        difference = np.abs(after[0] - before[0])
        score = difference / (np.sqrt(before[1] + after[1]) + MIN_SPREAD * least)
        return score * ((difference >= least) & (score >= least_errors))

    actual = scores(range(len(left), len(top)))
    highest = np.array([scores(chosen).max() for chosen in combinations(range(len(top)), len(right))])
    return np.where(actual > 0, (highest[:, None] >= actual * (1 - 1e-9)).mean(axis=0), 1.0)


@pytest.mark.parametrize("seed", range(8))
def test_skipping_small_ratios_changes_no_p_value(seed: int) -> None:
    rng = np.random.default_rng(seed)
    shares, least_errors = 10 ** rng.uniform(-3, -1, 30), (0.0, 1.0, 2.0, 50.0)[seed % 4]

    def side(observations: int) -> Ratios:
        denominators = rng.uniform(1, 9, (observations, len(shares)))
        numerators = denominators * shares * rng.lognormal(rng.normal(0, 0.3, len(shares)), 0.4, denominators.shape)
        denominators[0, :10] = 0  # as when a function is all that its callers do
        return Ratios(numerators, denominators)

    left, right, least = side(5), side(4), np.full(len(shares), 0.01)

    expected = plain_p_values(left, right, least, least_errors)
    assert (expected < 1).any() == (least_errors < 50)
    assert p_values(left, right, least, least_errors, rng) == pytest.approx(expected)
