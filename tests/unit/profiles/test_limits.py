"""Limits of a tenant and of several."""

import dataclasses
from dataclasses import fields

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.limits import DEFAULT_LIMITS, MIB, Limits, strictest
from phlareweb.common.time_units import NS_PER_HOUR, NS_PER_MINUTE


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("max_label_names_per_series", 30),
        ("max_label_name_length", 1024),
        ("max_label_value_length", 2048),
        ("max_sessions_per_series", 0),
        ("max_profile_stacktrace_samples", 100_000),
        ("max_profile_stacktrace_depth", 1000),
        ("max_profile_stacktrace_sample_labels", 100),
        ("max_profile_symbol_value_length", 65_535),
        ("reject_older_than_ns", NS_PER_HOUR),
        ("reject_newer_than_ns", 10 * NS_PER_MINUTE),
        ("ingestion_body_limit_bytes", 256 * MIB),
        ("max_flamegraph_nodes_default", 8192),
        ("max_flamegraph_nodes_max", 1_048_576),
    ],
)
def test_a_default_is_that_of_pyroscope(name: str, value: int) -> None:
    assert getattr(DEFAULT_LIMITS, name) == value


def test_limits_cannot_be_changed_in_place() -> None:
    with pytest.raises(dataclasses.FrozenInstanceError):
        DEFAULT_LIMITS.max_label_name_length = 1  # type: ignore[misc]


def test_default_distributor_window_fits_the_ingester_window() -> None:
    """The distributor may accept a tenant's profiles at both the oldest and the newest end of its window."""
    spread_ns = DEFAULT_LIMITS.reject_older_than_ns + DEFAULT_LIMITS.reject_newer_than_ns
    assert DEFAULT_LIMITS.out_of_order_window_ns > spread_ns


def test_the_decompression_ratio_is_between_what_pprof_reaches_and_what_deflate_can() -> None:
    assert 100 < DEFAULT_LIMITS.max_decompression_ratio < 1032


NUMBERS = [one.name for one in fields(Limits) if isinstance(getattr(Limits(), one.name), int)]

limits = st.builds(Limits, max_query_length_ns=st.integers(0, 5), max_query_lookback_ns=st.integers(0, 5))


@given(st.lists(limits, min_size=1, max_size=4))
def test_strictest_takes_the_smallest_positive_value_of_each_limit(given_limits: list[Limits]) -> None:
    found = strictest(given_limits)
    for name in NUMBERS:
        values = sorted(getattr(one, name) for one in given_limits)
        positive = [value for value in values if value > 0]
        assert getattr(found, name) == (positive[0] if positive else 0)


def test_strictest_of_one_tenant_is_its_own_limits() -> None:
    own = Limits(max_query_length_ns=0)
    assert strictest([own]) is own


def test_empty_tenant_list_has_no_limits() -> None:
    with pytest.raises(ValueError, match="at least one"):
        strictest([])
