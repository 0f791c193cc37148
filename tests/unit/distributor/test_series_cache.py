"""What is kept of a series belongs to one tenant and one version of its limits."""

from __future__ import annotations

from dataclasses import replace

from ingest.distributor import push
from ingest.distributor.push import SeriesCache
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Rejection
from tests.support.profiles.pprof_model import SERIES


def test_a_series_is_worked_out_once_and_again_when_limits_change() -> None:
    memory = SeriesCache()
    first = memory.series("alice", SERIES, DEFAULT_LIMITS)
    assert memory.series("alice", tuple(pair for pair in SERIES), DEFAULT_LIMITS) is first
    assert memory.series("bob", SERIES, DEFAULT_LIMITS) is not first
    strict = replace(DEFAULT_LIMITS, max_label_names_per_series=1)
    assert isinstance(memory.series("alice", SERIES, strict).labels, Rejection)


def test_no_more_than_a_bound_are_kept(monkeypatch) -> None:
    monkeypatch.setattr(push, "MAX_SERIES", 3)
    memory = SeriesCache()
    for number in range(10):
        memory.series("alice", (*SERIES, ("number", str(number))), DEFAULT_LIMITS)
        assert len(memory._known) <= 3
