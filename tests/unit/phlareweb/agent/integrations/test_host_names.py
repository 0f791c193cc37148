"""Requests are counted by a checksum of their Host header."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from types import SimpleNamespace

import pytest

from phlareweb.agent.integrations.host_names import MAX_HOST_NAMES, OTHER_HOSTS, HostCounter, host_digest


def counts_of(headers: Iterable[object]) -> Counter[str]:
    counts, counter = Counter[str](), HostCounter()
    profiler = SimpleNamespace(count_query=lambda _start_ns, tally: counts.update({tally[1]: tally[2]}))
    for header in headers:
        counter.count(profiler, header)
    return counts


def test_spellings_of_one_name_are_counted_together() -> None:
    headers = ["Shop.example", "shop.example:80", [(b"accept", b"*/*"), [b"host", b"shop.example:443"]]]
    assert counts_of(headers) == {host_digest("shop.example"): 3}


def test_missing_and_malformed_headers_have_no_name() -> None:
    assert counts_of([None, 7, [None, (b"host",)], [(b"host", [])], "x" * 1000]) == {OTHER_HOSTS: 5}


def test_sampling_keeps_the_shares_of_clients_that_take_turns() -> None:
    counts = counts_of(["a", "a", "a", "b"] * 10_000)
    assert counts == pytest.approx({host_digest("a"): 30_000, host_digest("b"): 10_000}, rel=0.02)


def test_the_number_of_names_is_bounded() -> None:
    assert len(counts_of(map(str, range(20_000)))) == MAX_HOST_NAMES + 1
