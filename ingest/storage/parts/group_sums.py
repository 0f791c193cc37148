"""Sums rows by sample labels and time step in one pass.

This gives the same sums as :mod:`ingest.storage.parts.split_rows`, without building a row for every sample group.
"""

from collections.abc import Collection, Sequence
from typing import NamedTuple

import numpy as np

from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.files.errors import StorageError
from ingest.storage.parts.grouping import distinct, group_rows, sum_by
from ingest.storage.parts.labelled_series import LabelledSeries, possible_label_sets
from ingest.storage.parts.part import Part, Rows
from ingest.storage.parts.sample_kernels import class_totals, label_set_totals
from ingest.storage.parts.series_table import Series, group_rows_by
from ingest.storage.parts.totals import Totals


class GroupSums(NamedTuple):
    """Columns with one entry per label group and step that has profiles."""

    groups: list[Labels]
    group: I64  #: index into ``groups``
    step: I64
    total: I64
    profiles: I64


def sum_rows(table: Series, rows: Rows, step: I64, names: Collection[str]) -> GroupSums:
    """Sum whole rows by the labels in ``names`` and by the ``step`` of each row."""
    groups, group = group_rows_by(table, rows.series, names)
    return GroupSums(groups, *sum_by((group, step), rows.total, rows.profiles))


def sum_sample_groups(
    part: Part, rows: Rows, step: I64, names: Collection[str], matchers: Sequence[Matcher]
) -> GroupSums:
    """Like :func:`sum_rows`, for the matching sample groups of at least one row. Raises StorageError."""
    series, of_row = distinct(rows.series)
    # Senders that agree in all labels of the query are interchangeable, so one of them represents the others.
    relevant = {*names, *(matcher.name for matcher in matchers)}.intersection(part.series.label_names(series))
    member, kind = group_rows([part.series.column(name, series).codes + 1 for name in relevant], len(series))
    row_of_cell, cell = group_rows((kind[of_row], step), len(rows))
    stored = part.sample_groups(rows.row_index)
    is_wanted = possible_label_sets(part, series, stored.label_set, matchers)
    found = []
    for run in part.runs(rows.row_index, False, False):
        sums, is_valid = label_set_totals(
            run.value, run.offset, run.count, run.at, cell, stored.offsets, stored.label_set, stored.size, is_wanted
        )
        if not is_valid:
            raise StorageError("the groups of a row have more samples than the row")
        found.append(sums)
    cell, label_set, total, profiles = np.concatenate(found, axis=1)
    row = row_of_cell[cell]
    table, pair = LabelledSeries.of_groups(part, series[member][kind[of_row[row]]], label_set)
    if len(matching := table.select(matchers)) < len(table):
        at = np.isin(pair, matching)
        row, pair, total, profiles = row[at], pair[at], total[at], profiles[at]
    groups, group = group_rows_by(table, pair, names)
    return GroupSums(groups, *sum_by((group, step[row]), total, profiles))


def sum_leaves(
    part: Part, rows: Rows, step: I64, names: Collection[str], matchers: Sequence[Matcher]
) -> tuple[Totals, int]:
    """Like :func:`sum_sample_groups`, by leaf. Also return the number of profiles.

    No sender of ``rows`` may have a label that ``matchers`` name.
    """
    assert part.label_sets is not None
    row_of_cell, cell = group_rows((group_rows_by(part.series, rows.series, names)[1], step), len(rows))
    stored = part.sample_groups(rows.row_index)
    wanted = np.flatnonzero(possible_label_sets(part, distinct(rows.series)[0], stored.label_set, matchers))
    class_of = np.full(len(part.label_sets), -1, np.int64)
    member, class_of[wanted] = group_rows(
        [part.label_sets.column(name, wanted).codes + 1 for name in names], len(wanted)
    )
    found, profiles = [], 0
    for run in part.runs(rows.row_index, False, False):
        sums, count = class_totals(
            run.node, run.value, run.offset, run.count, run.at, cell, stored.offsets, stored.label_set, stored.size,
            class_of,
        )  # fmt: skip
        if count < 0:
            raise StorageError("the groups of a row have more samples than the row")
        found.append(sums)
        profiles += count
    cell, label_class, node, total = np.concatenate(found, axis=1)
    row = row_of_cell[cell]
    table, pair = LabelledSeries.of_groups(part, rows.series[row], wanted[member][label_class])
    return Totals.of_nodes(*group_rows_by(table, pair, names), step[row], part, node, total), profiles
