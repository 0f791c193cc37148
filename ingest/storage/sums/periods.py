"""Computes the rows of a period's views from the sum blocks of its days.

A day has about one series per handler and release, and releases do not repeat. A plain merge of many days would
therefore be as slow to open as the days. Each of the two views sums over one of these factors. Rows still have one
hour each, because rows of whole days would be cut by the steps of charts.
"""

from collections.abc import Collection
from typing import Final

import numpy as np

from ingest.profiles.calls import CALL_LABELS
from ingest.profiles.labels.labels import fingerprint
from ingest.storage.parts.grouping import group_rows, sum_by
from ingest.storage.parts.sample_kernels import cell_totals
from ingest.storage.parts.series_table import group_series
from ingest.storage.rollups.groups import read_batches
from ingest.storage.sums.content import SampleSums, SummedContent, SumRows, sum_content
from ingest.storage.sums.labels import retained_labels
from ingest.storage.sums.reader import LABEL_INTEGRAL, SumBlock

#: A service often has several of these, beside the release label of its tenant.
_RELEASE_LABELS: Final = frozenset({"release", "version", "service_version"})


def view_omissions(release_label: str) -> tuple[frozenset[str], ...]:
    """Return the labels that each view sums over."""
    return _RELEASE_LABELS | {release_label}, CALL_LABELS


def summed_over(block: SumBlock, omitted: Collection[str], preferred: Collection[str]) -> SummedContent:
    """Return a block's rows without the ``omitted`` labels, and without others that would multiply the series.

    Rows that then agree in labels, start and duration are added up, which is also exact for integrals. Raises
    BlockDamagedError and NotSummableError.
    """
    table, every = block.series, np.arange(len(block.series))
    names = set(table.label_names()) - {LABEL_INTEGRAL}
    retained = retained_labels(names.difference(omitted), lambda name: table.column(name, every).codes + 1, preferred)
    labels, series_of = group_series(table, every, {*retained, LABEL_INTEGRAL})
    rows = block.rows(every, block.min_time_ns, block.max_time_ns + 1)
    series, duration_ns = series_of[rows.series], block.durations(rows.row_index)
    member, cell = group_rows((series, rows.time_ns - block.min_time_ns, duration_ns), len(rows))
    samples = SampleSums()
    for batch in read_batches(block):
        starts, counts = batch.offsets[:-1], np.diff(batch.offsets)
        samples.add(cell_totals(batch.node, batch.value, starts, counts, cell[batch.row_index]))
    summed = SumRows(series[member], rows.time_ns[member], duration_ns[member], sum_by((cell,), rows.profiles)[1])
    origin = fingerprint((("block", block.part_id),))
    content = sum_content(labels, summed, origin, block.symbols(), samples.of_cells(np.arange(len(member))))
    return SummedContent(content, frozenset(names - retained))
