"""A long query reports its progress; a short query has no overhead."""

from ingest.query_executor.progress import Progress, current, reporting_progress


def test_progress_is_reported_periodically() -> None:
    reported: list[tuple[int, int]] = []
    times = iter([0.0, 0.5, 1.0, 1.5, 2.5])
    with reporting_progress(Progress(lambda read, blocks: reported.append((read, blocks)), 1.0, lambda: next(times))):
        current().begin(20)
        for blocks in (1, 2, 4, 8):
            current().add(blocks)
    assert reported == [(3, 20), (15, 20)]


def test_each_read_resets_the_progress() -> None:
    reported: list[tuple[int, int]] = []
    progress = Progress(lambda read, blocks: reported.append((read, blocks)), 0, lambda: 0)
    for blocks in (1, 2):
        progress.begin(blocks)
        progress.add(1)
    assert reported == [(1, 1), (1, 2)]
