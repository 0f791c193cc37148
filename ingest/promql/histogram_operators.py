"""Operators with a native histogram on either side."""

from typing import NamedTuple

import numpy as np

from ingest.metrics.histograms import GAUGE, Histograms
from ingest.promql import histogram_math as math
from ingest.promql.histogram_trimming import trimmed
from ingest.promql.notes import RECONCILED, Notes
from ingest.promql.series import F64, Flags, IndexedHistograms, Vector


class Operand(NamedTuple):
    """One operand of a binary operator. A vector has values by series and step; a scalar has values by step only."""

    values: F64
    histograms: IndexedHistograms | None = None

    def at(self, cells: Flags) -> F64:
        """Return the float values in these (series, step) cells."""
        return np.broadcast_to(self.values, cells.shape)[cells]


def with_histograms(
    floats: Vector, paired: Flags, operator: str, left: Operand, right: Operand, notes: Notes, *, as_number: bool
) -> Vector:
    """Apply an operator wherever at least one operand is a histogram, and merge the results into ``floats``.

    ``floats`` is the result for the (series, step) cells with two float operands. ``paired`` marks the cells in which
    both operands have a value. Most operators are undefined for histograms, and give no result in a cell that has a
    histogram.
    """
    lefts, rights = (Vector(floats.labels, side.values, paired, side.histograms) for side in (left, right))
    is_left, is_right = lefts.is_histogram, rights.is_histogram
    found = floats.where(~(is_left | is_right))
    for kinds, cells in (
        (("histogram", "float"), is_left & ~is_right),
        (("float", "histogram"), ~is_left & is_right),
        (("histogram", "histogram"), is_left & is_right),
    ):
        if not cells.any():
            continue
        match kinds[0], operator, kinds[1]:
            case "histogram", "*", "float":
                found = found.with_histograms(cells, math.multiplied(lefts.table_of(cells), right.at(cells)))
            case "histogram", "/", "float":
                found = found.with_histograms(cells, math.divided(lefts.table_of(cells), right.at(cells)))
            case "histogram", "</" | ">/", "float":
                found = found.with_histograms(cells, trimmed(lefts.table_of(cells), operator, right.at(cells)))
            case "float", "*", "histogram":
                found = found.with_histograms(cells, math.multiplied(rights.table_of(cells), left.at(cells)))
            case "histogram", "+" | "-", "histogram":
                found = _added(found, cells, operator, lefts.table_of(cells), rights.table_of(cells), notes)
            case "histogram", "==" | "!=", "histogram":
                table = lefts.table_of(cells)
                holds = math.are_equal(table, rights.table_of(cells)) == (operator == "==")
                found = _as_numbers(found, cells, holds) if as_number else found.with_histograms(cells, table, holds)
            case _:
                types = f" {operator} ".join(kinds)
                notes.inform(f'incompatible sample types encountered for binary operator "{operator}": {types}')
    return found


def _added(found: Vector, cells: Flags, operator: str, left: Histograms, right: Histograms, notes: Notes) -> Vector:
    rows, is_sum = np.arange(len(left)), operator == "+"
    sums = math.pairwise_sums(Histograms.joined([left, right]), rows, rows + len(left), 1.0 if is_sum else -1.0)
    if not sums.is_compatible.all():
        notes.warn(f"incompatible bucket layout encountered for binary operator {operator}")
    if sums.is_reconciled.any():
        notes.inform(f"{RECONCILED} {'addition' if is_sum else 'subtraction'}")
    table = sums.histograms if is_sum else sums.histograms.with_hints(GAUGE)
    return found.with_histograms(cells, table, sums.is_compatible)


def _as_numbers(found: Vector, cells: Flags, holds: Flags) -> Vector:
    values = found.values.copy()
    values[cells] = holds
    return Vector(found.labels, values, found.present | cells)
