"""A destination becomes a service only if the name and the call counts fit."""

import numpy as np
import pytest

from ingest.insights.service_stats.destinations import Counts, HostClaim, Traffic, match_destinations
from phlareweb.agent.integrations.host_names import host_digest

NAME = "stock:8000"


def matches(sent: dict[str, Counts], *received: tuple[str, str, Counts]) -> dict[str, str]:
    claims = {HostClaim(service, host_digest(header)): counts for service, header, counts in received}
    return match_destinations(Traffic(sent, {}, claims))


@pytest.fixture(params=[1, 5, 40, 600])
def traffic(request: pytest.FixtureRequest) -> tuple[Counts, Counts, Counts]:
    """Calls by the caller's uploads, the same calls by the callee's, and unrelated calls at the same rate."""
    times, others = np.random.default_rng(request.param).uniform(0, 60, (2, 60 * request.param))
    sent, received, unrelated = (np.histogram(own, range(61))[0].astype(float) for own in (times, times + 0.1, others))
    return sent, received, unrelated


@pytest.mark.parametrize(
    ("destination", "header"),
    [(NAME, "Stock:8000"), (NAME, "stock"), ("[::1]:443", "[::1]"), ("a.b.:81", "a.b:81"), ("a.b.:81", "a.b.:81")],
)
def test_equal_counts_link_also_without_the_port_or_the_final_dot(traffic, destination: str, header: str) -> None:
    sent, received, _ = traffic
    assert matches({destination: sent}, ("inventory", header, received)) == {destination: "inventory"}


def test_clients_without_the_profiler_may_use_the_name_too(traffic) -> None:
    sent, received, unrelated = traffic
    assert matches({NAME: sent}, ("inventory", NAME, received + 3 * unrelated)) == {NAME: "inventory"}
    probes = "inventory", "10.0.0.7:8000", unrelated
    assert matches({NAME: sent}, ("inventory", NAME, received + unrelated / 2), probes) == {NAME: "inventory"}


def test_forged_headers_neither_create_nor_take_a_link(traffic) -> None:
    sent, received, unrelated = traffic
    burst = np.where(np.arange(60) == 55, sent.sum(), 0)
    for forged in (unrelated / 10, burst, 5 * unrelated, 100 * unrelated):
        blog = ("blog", NAME, forged), ("blog", "blog.example", unrelated)
        assert matches({NAME: sent}, *blog) == {NAME: ""}
        assert matches({NAME: sent}, ("inventory", NAME, received), *blog) == {NAME: "inventory"}


@pytest.mark.parametrize("per_minute", [2, 5, 40, 600])
def test_the_right_rate_links_only_with_the_right_timing(per_minute: int) -> None:
    rng, steady = np.random.default_rng(per_minute), np.full(60, float(per_minute))
    other_name = "blog", "blog.example", steady
    for lag in np.linspace(-0.2, 0.2, 25):
        times, guesses = (rng.uniform(-1, 61, rng.poisson(62 * per_minute)) for _ in range(2))
        sent, received, guessed = (np.histogram(own, range(61))[0] * 1.0 for own in (times, times + lag, guesses))
        for forged in (guessed, steady):
            assert not matches({NAME: sent}, ("blog", NAME, forged), other_name).get(NAME)
        assert matches({NAME: sent}, ("blog", NAME, received), other_name) == {NAME: "blog"}
    assert matches({NAME: steady}, ("blog", NAME, steady), other_name) == {NAME: "blog"}
    assert matches({NAME: steady}, ("blog", NAME, 1.1 * steady), other_name) == {}


def test_an_ambiguous_destination_stays_an_address(traffic) -> None:
    sent, received, _ = traffic
    assert matches({NAME: sent}, ("proxy", NAME, received), ("inventory", NAME, received)) == {NAME: ""}
    assert matches({NAME: sent}, ("a", NAME, 0.85 * received), ("b", NAME, 0.15 * received)) == {NAME: ""}
    assert matches({NAME: sent, "stock:9000": sent}, ("a", "stock", received)) == {NAME: "", "stock:9000": ""}


def test_calls_that_all_fail_leave_a_link_as_it_is(traffic) -> None:
    assert match_destinations(Traffic({NAME: traffic[0]}, {NAME: traffic[0]}, {})) == {}
