"""Sharing reads between the rules of a run reduces reads without changing results."""

import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import numpy as np
import pytest

from ingest.alerting.rules.shared_reads import SharedReads
from ingest.metrics.histograms import HEAD_NUMBERS, Histograms
from ingest.profiles.labels.selector import Matcher, parse_selector, select_labels, selector_text
from ingest.promql.series import IndexedHistograms, Series, TooManySamplesError
from ingest.scheduling.account import QueryAccount, reserve_memory
from ingest.scheduling.cancellation import reading_while
from ingest.scheduling.memory_pool import MemoryPool
from tests.support.waiting import HANG_SECONDS

LABELS = [
    (("__name__", name), ("job", f"j{number % 4}"), *((("pod", f"p{number}"),) if number else ()))
    for name in ("a", "computed")
    for number in range(8)
]


@dataclass
class Source:
    """A source in which series number n has n samples."""

    most_series: int = 99
    queried: list[str] = field(default_factory=list)

    def select(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        self.queried.append(selector_text(alternatives[0]))
        rows = [row for row, labels in enumerate(LABELS) if any(select_labels(one, labels) for one in alternatives)]
        if len(rows) > self.most_series:
            raise TooManySamplesError("too many")
        values = np.repeat(rows, rows).astype(np.float64) if rows else np.zeros(0)
        times_ms = np.array([end_ms - back for row in rows for back in reversed(range(row))], np.int64)
        return Series([LABELS[row] for row in rows], np.cumsum([0, *rows]), times_ms, values)


def check(reads: SharedReads, *selectors: str, tenant: str = "shop", end_ms: int = 9) -> None:
    for text in selectors:
        found, alone = (one.select([parse_selector(text)], 0, end_ms) for one in (reads.of(tenant), Source()))
        assert found.labels == alone.labels
        for column in ("offsets", "times_ms", "values"):
            assert getattr(found, column).tolist() == getattr(alone, column).tolist()


def recorded(time_ms: int) -> Series:
    """Return a sample of a series that the source has, and one of a new series."""
    labels = [LABELS[1], (("__name__", "a"), ("job", "new"))]
    return Series(labels, np.arange(3), np.full(2, time_ms), np.array([7.0, 8.0]))


def test_selectors_of_one_metric_share_a_single_read_once_the_family_is_known() -> None:
    families = {}
    for reads_taken in (['{__name__="a", job="j0"}', '{__name__="a"}'], ['{__name__="a"}']):
        source = Source()
        reads = SharedReads(lambda _, source=source: source, (), families)
        check(reads, 'a{job="j0"}', 'a{job="j0"}', 'a{job="j0",pod=""}', 'a{job="j1"}', 'a{job="j2"}', 'a{job="none"}')
        check(reads, 'a{job!="j3",pod=~"p[0-5]|"}', 'a{pod!~"p1"}', 'a{zone=""}', "a")
        assert source.queried == reads_taken


def test_sparse_selector_family_is_read_per_selector(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ingest.alerting.rules.shared_reads._READ_SAMPLES", 50)
    source, families = Source(), {}
    for _ in range(2):
        check(SharedReads(lambda _: source, (), families), 'a{pod="p1"}', 'a{pod="p2"}')
    assert source.queried[2:] == ['{__name__="a", pod="p1"}', '{__name__="a", pod="p2"}']


def test_other_tenant_other_range_or_a_failed_write_causes_a_new_read() -> None:
    source = Source()
    reads = SharedReads(lambda _: source, (), {})
    check(reads, "a")
    check(reads, "a", tenant="other")
    check(reads, "a", end_ms=8)
    reads.wrote("shop", recorded(9), is_stored=False)
    check(reads, "a")
    check(reads, "a", tenant="other")
    assert len(source.queried) == 4


def test_recorded_samples_are_merged_into_earlier_shared_reads() -> None:
    source = Source()
    reads = SharedReads(lambda _: source, (), {})
    check(reads, 'a{job="j1"}', 'a{job="j2"}')
    reads.wrote("other", recorded(4), is_stored=True)
    for time_ms in (0, 5, 5, 10):
        reads.wrote("shop", recorded(time_ms), is_stored=True)

    check(reads, 'a{job="j2"}')
    found = reads.of("shop").select([parse_selector('a{job=~"j1|new",pod!="p5"}')], 0, 9)
    assert (found.labels, found.offsets.tolist()) == (recorded(0).labels, [0, 2, 3])
    assert (found.times_ms.tolist(), found.values.tolist()) == ([5, 9, 5], [7, 1, 8])
    assert len(source.queried) == 2


def test_small_metrics_share_one_read_from_the_second_run_and_fall_back_over_the_limit() -> None:
    families, requested = {}, []
    for most_series in (99, 99, 8):
        source = Source(most_series)
        check(SharedReads(lambda _, source=source: source, (), families), "a", "computed", "none", 'a{job="j1"}')
        requested.append([text.removeprefix("{__name__").removesuffix("}") for text in source.queried])
    alone, together = ['="a"', '="computed"', '="none"'], ['=~"a|computed|none"']
    assert requested == [alone, together, together + alone]


def test_computed_metric_is_queried_per_rule() -> None:
    source = Source()
    selectors = ["computed", *(f'computed{{job="j{number}"}}' for number in range(4))]
    check(SharedReads(lambda _: source, {"computed"}, {}), *selectors, *selectors)
    assert source.queried == [selector_text(parse_selector(text)) for text in selectors]


def test_a_metric_that_is_too_large_to_share_fails_no_rule_and_is_not_tried_again() -> None:
    source, families = Source(most_series=2), {}
    for _ in range(2):
        check(SharedReads(lambda _: source, (), families), *(f'a{{job="j{number}"}}' for number in range(4)))
    assert source.queried.count('{__name__="a"}') == 1
    with pytest.raises(TooManySamplesError):
        check(SharedReads(lambda _: source, (), families), "a")


def test_reads_over_the_budget_are_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ingest.alerting.rules.shared_reads.MAX_CACHED_SAMPLES", 300)
    source = Source()
    reads = SharedReads(lambda _: source, (), {})
    for end_ms in (1, 2, 2, 1):
        check(reads, "a", end_ms=end_ms)
    assert len(source.queried) == 3


def test_series_that_are_taken_from_a_shared_read_keep_their_histograms() -> None:
    heads = np.repeat(np.arange(3.0), HEAD_NUMBERS).reshape(3, HEAD_NUMBERS)
    table = Histograms(heads, np.zeros(4, np.int64), np.zeros(0), np.zeros(0))
    placed = IndexedHistograms.of(np.array([True, False, True, True]), table)
    read = Series(LABELS[:3], np.array([0, 1, 2, 4]), np.arange(4), np.full(4, np.nan), placed)

    taken = read.selected(np.array([1, 2])).histograms
    assert (taken.flags.tolist(), taken.table.heads[:, 0].tolist()) == ([False, True, True], [1, 2])
    assert read.selected(np.array([1])).histograms is None


def test_a_rule_that_waits_for_memory_does_not_block_the_rule_that_has_it() -> None:
    pool_bytes, is_waiting, gives_up = 1 << 30, threading.Event(), threading.Event()

    class LargeSource(Source):
        def select(self, *selection) -> Series:
            reserve_memory(pool_bytes)
            return super().select(*selection)

    pool, source = MemoryPool(pool_bytes), LargeSource()
    reads = SharedReads(lambda _: source, (), {})

    def is_wanted() -> bool:
        is_waiting.set()
        return not gives_up.is_set()

    def second_rule() -> None:
        with QueryAccount("", pool), reading_while(is_wanted):
            check(reads, "a")

    with ThreadPoolExecutor(2) as threads:
        try:
            with QueryAccount("", pool):
                reserve_memory(pool_bytes)
                second = threads.submit(second_rule)
                assert is_waiting.wait(HANG_SECONDS)
                threads.submit(check, reads, "a").result(HANG_SECONDS)  # on a thread, so that a deadlock fails the test
            second.result(HANG_SECONDS)
        finally:
            gives_up.set()
    assert len(source.queried) == 1
