"""A series cache entry belongs to one tenant and one version of the tenant's limits."""

from dataclasses import replace

import pytest

from ingest.distributor import push
from ingest.distributor.push import SeriesCache
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Rejection
from tests.support.profiles.pprof_model import SERIES


def test_series_is_computed_once_and_again_when_limits_change() -> None:
    memory = SeriesCache()
    first = memory.series("alice", SERIES, DEFAULT_LIMITS)
    assert memory.series("alice", tuple(pair for pair in SERIES), DEFAULT_LIMITS) is first
    assert memory.series("bob", SERIES, DEFAULT_LIMITS) is not first
    strict = replace(DEFAULT_LIMITS, max_label_names_per_series=1)
    assert isinstance(memory.series("alice", SERIES, strict).labels, Rejection)


@pytest.mark.parametrize(("value_chars", "max_entries"), [(1, 3), (2_000, 1)])
def test_series_cache_is_bounded_in_bytes(monkeypatch, value_chars: int, max_entries: int) -> None:
    monkeypatch.setattr(push, "MAX_CACHED_BYTES", 12_000)
    memory = SeriesCache()
    for number in range(10):
        memory.series("alice", (*SERIES, ("number", str(number) * value_chars)), DEFAULT_LIMITS)
        assert 0 < len(memory._known) <= max_entries
