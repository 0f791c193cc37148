"""A band of values selects exactly the profiles, or spans, that a heatmap counts in that band."""

from dataclasses import replace
from pathlib import Path

import numpy as np

from ingest.profiles.sample_filter import Band, ExemplarKind, SampleFilter
from ingest.querier.types import Selection
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from tests.support.profiles.stack_model import plain
from tests.support.querying.gauges import HEAP, querier_for
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, MemorySources
from tests.support.querying.selections import selection
from tests.support.storage.pushes import ALWAYS, Group, Sample, push, read_names, samples

HOUR = selection(NOW_MS - HOUR_MS, NOW_MS)


def within(sel: Selection, least: int, most: int, counted: ExemplarKind = ExemplarKind.INDIVIDUAL) -> Selection:
    return replace(sel, choice=SampleFilter(band=Band(least, most, counted)))


def ago(minutes: int) -> int:
    return (NOW_MS - 60_000 * minutes) * 10**6


def filled(sources: MemorySources) -> MemorySources:
    for value in range(1, 41):
        for owner in "ab":
            sources.add(owner, Group(samples(**{f"of_{value}": (value, value)}), value, ago(value)))
    return sources


def test_each_bucket_of_a_heatmap_merges_the_profiles_it_counts() -> None:
    querier = filled(MemorySources()).querier()
    heatmap = querier.heatmap(HOUR, HOUR_MS, (), None, ExemplarKind.INDIVIDUAL, exemplars=False).value
    [slot] = heatmap.series[0].slots
    for least, above, count in zip(heatmap.floors, [*heatmap.floors[1:], 41], slot.counts, strict=True):
        merged = querier.merge_by_name(within(HOUR, least, above - 1), None)
        assert read_names(merged.value) == {(f"of_{value}",): value for value in range(least, above)}
        assert merged.profiles == count
    assert querier.merge_stacktraces(within(HOUR, 41, 99), 0).value.total == 0


def test_a_span_counts_by_what_it_has_in_each_profile() -> None:
    def sample(name: str, value: int, span: int) -> Sample:
        return Sample(plain(name), (value, value), span)

    sources = MemorySources()
    first = sample("a", 3, 1), sample("b", 4, 1), sample("a", 2, 2), sample("of_none", 7, 0)
    sources.add("a", Group(first, 1, ago(3)), Group((sample("c", 1, 1), sample("d", 8, 2)), 2, ago(2)))
    sources.add("a", Group((sample("e", 9, 3),), 3, ago(1)), Group(samples(without_spans=(7, 7)), 4, ago(4)))
    merged = sources.querier().merge_by_name(within(HOUR, 7, 8, ExemplarKind.SPAN), None)
    assert (read_names(merged.value), merged.profiles) == ({("a",): 3, ("b",): 4, ("d",): 8}, 2)


def test_spans_of_some_rows_of_a_block_are_chosen_as_those_of_its_head(tmp_path: Path) -> None:
    part_id = "01J0000000000000000000PART"
    head = Head(part_id, "team-a", "ingester-1", 0)
    for number in range(1, 7):
        own = tuple(
            Sample(plain(f"{name}{number}"), (number, 0), span) for name, span in zip("abc", (1, 1, 2), strict=True)
        )
        head.append(push(Group(own, number, number)))
    write_block(head.snapshot().content(), BlockIdentity(part_id, "team-a", "ingester-1", 0), tmp_path)
    for part in (head.snapshot(), Block.open(tmp_path / part_id)):
        rows = part.rows(part.select_series(()), *ALWAYS)
        even = rows.row_index[np.flatnonzero(rows.time_ns % 2 == 0)]
        merged = part.merge(even, True, SampleFilter(band=Band(4, 6, ExemplarKind.SPAN)))
        assert read_names(merged) == {("a2",): 2, ("b2",): 2, ("c4",): 4, ("c6",): 6}


def test_spike_of_memory_in_use_keeps_its_height() -> None:
    sources = MemorySources()
    labels = (("__name__", "memory"), ("service_name", "shop"))
    for minute in range(1, 31):
        held = {"spike": (900,)} if minute in (7, 20) else {"usual": (100,)}
        sources.add("a", Group(samples(**held), minute, ago(minute), labels, HEAP))
    querier, sel = querier_for(sources, 3600)
    merged = querier.merge_by_name(within(sel, 500, 1000), None)
    assert (read_names(merged.value), merged.profiles) == ({("spike",): 900}, 2)
    assert querier.merge_stacktraces(within(sel, 1000, 2000), 0).value.total == 0
