"""Whoever waits for a long question is told how far it is, a short one costs nothing."""

from __future__ import annotations

from ingest.reading.progress import Progress, current, reporting_progress


def test_it_is_told_now_and_then() -> None:
    told: list[tuple[int, int]] = []
    times = iter([0.0, 0.5, 1.0, 1.5, 2.5])
    with reporting_progress(Progress(lambda read, blocks: told.append((read, blocks)), 1.0, lambda: next(times))):
        current().begin(20)
        for blocks in (1, 2, 4, 8):
            current().add(blocks)
    assert told == [(3, 20), (15, 20)]


def test_each_reading_begins_anew() -> None:
    told: list[tuple[int, int]] = []
    progress = Progress(lambda read, blocks: told.append((read, blocks)), 0, lambda: 0)
    for blocks in (1, 2):
        progress.begin(blocks)
        progress.add(1)
    assert told == [(1, 1), (1, 2)]
