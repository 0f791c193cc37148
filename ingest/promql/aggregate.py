"""Aggregations such as ``sum by (job) (x)``: the members of a group at one step are a window for the kernels."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Final

import numpy as np

from ingest.metrics.histograms import COUNT, SUM, Histograms
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql import histogram_math
from ingest.promql import window_kernels as kernels
from ingest.promql.notes import MIXED_SCHEMAS, RECONCILED, Notes
from ingest.promql.series import (
    F64,
    I64,
    Flags,
    IndexedHistograms,
    Labels,
    QueryError,
    Scalar,
    Vector,
    some_of,
    with_label,
)

#: A label set without metric name -> that of its group.
Grouping = Callable[[Labels], Labels]

_REDUCING: Final[Mapping[str, int]] = {
    "avg": kernels.AVG,
    "min": kernels.MIN,
    "max": kernels.MAX,
    "stdvar": kernels.STDVAR,
    "stddev": kernels.STDVAR,
}
#: Aggregations that can be had from those of parts of their series, and by which one.
FOLDED: Final[Mapping[str, str]] = {"sum": "sum", "min": "min", "max": "max", "count": "sum", "group": "group"}
_MOST: Final = 2**62
#: Aggregations that do not compute with values.
_OF_ANY_VALUE: Final = frozenset({"count", "count_values", "group", "limit_ratio", "limitk"})


def grouping(names: Sequence[str], *, are_dropped: bool) -> Grouping:
    """Return the grouping of labels for ``by`` or ``without``."""
    if are_dropped:
        dropped = frozenset((*names, METRIC_NAME_LABEL))
        return lambda labels: tuple([pair for pair in labels if pair[0] not in dropped])
    kept = frozenset(names)
    return lambda labels: tuple([pair for pair in labels if pair[0] in kept])


class Members:
    """The values of a vector, those of one group at one step beside each other."""

    def __init__(self, vector: Vector, group_of: Grouping) -> None:
        self.labels, groups = _groups(vector, group_of)
        self.groups = groups  #: number of the group of each row of the vector
        self.order = np.argsort(groups, kind="stable")  #: rows of the vector by group
        present = vector.present[self.order].T
        self.values: F64 = vector.values[self.order].T[present]
        self._present = present
        # How many values come before each cell of (step, row), and where in a step each group begins.
        before = np.concatenate(([0], np.cumsum(present)))
        starts = np.concatenate(([0], np.cumsum(np.bincount(groups, minlength=len(self.labels)))))
        cells = np.arange(present.shape[0]) * present.shape[1]
        self.low: I64 = before[cells[None, :] + starts[:-1, None]]
        self.high: I64 = before[cells[None, :] + starts[1:, None]]

    def result(self, values: F64) -> Vector:
        """Return one value for each group and step that has members."""
        return Vector(self.labels, values, self.high > self.low)

    def rows(self, kept: Flags) -> Flags:
        """Return by row and step of the vector what is said of each value."""
        flags = np.zeros(self._present.shape, np.bool_)
        flags[self._present] = kept
        by_row = np.zeros(flags.T.shape, np.bool_)
        by_row[self.order] = flags.T
        return by_row


def aggregate(
    operation: str, parameter: Scalar | str | None, vector: Vector, group_of: Grouping, notes: Notes
) -> Vector:
    """Return the aggregation of a vector. Raises QueryError for a parameter that makes no sense."""
    if vector.histograms is None or operation in _OF_ANY_VALUE:
        return _aggregate(operation, parameter, vector, group_of)
    floats = _aggregate(operation, parameter, vector.floats(), group_of)
    if operation in ("sum", "avg"):
        return _with_totals(floats, vector, vector.histograms, group_of, notes, are_means=operation == "avg")
    if vector.is_histogram.any():
        notes.inform(f"ignored histogram in {operation} aggregation")
    return floats


def folded(
    operation: str,
    parts: Iterable[Vector],
    group_of: Grouping,
    notes: Notes,
    stack: Callable[[Iterable[Vector]], Vector],
) -> Vector:
    """Return the aggregation of one part or more. Of each only its groups are kept, unless it has histograms.

    Whether those can be added up depends on all members of a group. ``stack`` refuses to keep too much.
    """
    found: Vector | None = None
    for part in parts:
        is_done = part.histograms is None or operation in _OF_ANY_VALUE
        own = _aggregate(operation, None, part, group_of) if is_done else part
        if found is None:
            found = own
        elif (found := stack([found, own])).histograms is None:
            found = _aggregate(FOLDED[operation], None, found, group_of)
    assert found is not None
    return found if found.histograms is None else aggregate(operation, None, found, group_of, notes)


def _with_totals(
    floats: Vector, vector: Vector, placed: IndexedHistograms, group_of: Grouping, notes: Notes, *, are_means: bool
) -> Vector:
    """Return the results for floats with those for histograms. A group that has both at a step has none."""
    members = Members(Vector(vector.labels, placed.rows.astype(np.float64), vector.is_histogram), group_of)
    has_histograms = members.high > members.low
    cells = has_histograms & ~floats.present
    terms, low, high = members.values.astype(np.int64), members.low[cells], members.high[cells]
    sums = histogram_math.totals(placed.table, terms, low, high, are_means=are_means)
    if (has_histograms & floats.present).any():
        notes.warn("encountered a mix of histograms and floats for aggregation")
    if not sums.is_compatible.all():
        notes.warn_of(
            MIXED_SCHEMAS, vector.labels, vector.is_histogram & some_of(cells, ~sums.is_compatible)[members.groups]
        )
    if sums.is_reconciled.any():
        notes.inform(f"{RECONCILED} aggregation")
    return floats.where(~has_histograms).with_histograms(cells, sums.histograms, sums.is_compatible)


def _aggregate(operation: str, parameter: Scalar | str | None, vector: Vector, group_of: Grouping) -> Vector:
    if operation == "count_values":
        assert isinstance(parameter, str)
        return _count_values(parameter, vector, group_of)
    assert not isinstance(parameter, str)
    if operation in ("topk", "bottomk", "limitk", "limit_ratio"):
        assert parameter is not None
        return _chosen(operation, parameter, vector, group_of)
    if operation == "sum":
        return _sums(vector, group_of)
    members = Members(vector, group_of)
    result = np.zeros(members.low.shape)
    if operation == "quantile":
        assert parameter is not None
        kernels.quantiles(members.values, members.low, members.high, parameter, result)
    elif operation in _REDUCING:
        kernels.reduce_windows(_REDUCING[operation], members.values, members.low, members.high, result)
        result = np.sqrt(result) if operation == "stddev" else result
    elif operation in ("count", "group"):
        result = (members.high - members.low).astype(np.float64) if operation == "count" else result + 1
    else:
        raise QueryError(f"unknown aggregation {operation}")
    return members.result(result)


def _sums(vector: Vector, group_of: Grouping) -> Vector:
    """Return the most usual aggregation, without putting its members in order first."""
    labels, groups = _groups(vector, group_of)
    shape = len(labels), vector.values.shape[1]
    sums, present = np.zeros(shape), np.zeros(shape, np.bool_)
    # The kernel is compiled for arrays of its own kind alone, not for views that repeat a row.
    values, flags = np.require(vector.values, np.float64, ["C", "W"]), np.require(vector.present, np.bool_, ["C", "W"])
    kernels.sum_rows(values, flags, groups, sums, np.zeros(shape), present)
    return Vector(labels, sums, present)


def _groups(vector: Vector, group_of: Grouping) -> tuple[list[Labels], I64]:
    """Return the labels of the groups, and the number of the group of each row."""
    numbers: dict[Labels, int] = {}
    groups = np.array([numbers.setdefault(group_of(one), len(numbers)) for one in vector.labels], np.int64)
    return list(numbers), groups


def _chosen(operation: str, parameter: Scalar, vector: Vector, group_of: Grouping) -> Vector:
    """Return some members of each group, under their own names."""
    if np.isnan(parameter).any():
        raise QueryError("Ratio value is NaN" if operation == "limit_ratio" else "Parameter value is NaN")
    if operation == "limit_ratio":
        kept = np.array([_falls_into(one, parameter) for one in vector.labels]).reshape(vector.present.shape)
        present = vector.present & kept
        return vector.where(kept).selected(np.flatnonzero(present.any(axis=1)))
    members = Members(vector, group_of)
    counts = np.clip(parameter, 0, _MOST).astype(np.int64)
    keys = {"topk": -members.values, "bottomk": members.values}.get(operation, np.zeros(len(members.values)))
    kept_members = np.zeros(len(members.values), np.bool_)
    kernels.keep_first(keys, members.low, members.high, counts, kept_members)
    chosen = members.rows(kept_members)
    rows = np.flatnonzero(chosen.any(axis=1))
    if chosen.shape[1] == 1 and operation != "limitk":  # one group after the other, each by value
        there, first = np.flatnonzero(vector.present[:, 0]), np.zeros(len(members.labels), np.int64)
        first[members.groups[there[::-1]]] = there[::-1]
        by_value = vector.values[rows, 0] * (-1 if operation == "topk" else 1)
        rows = rows[np.lexsort((by_value, first[members.groups[rows]]))]
    return vector.where(chosen).selected(rows)


def _falls_into(labels: Labels, ratio: Scalar) -> Flags:
    """Return for each step whether a series belongs to this part of all; a negative ratio selects the others."""
    digest = hashlib.blake2b("\0".join(part for pair in labels for part in pair).encode(), digest_size=8).digest()
    place = int.from_bytes(digest, "big") / 2**64
    return np.where(ratio >= 0, place < ratio, place >= 1 + ratio)


def _count_values(name: str, vector: Vector, group_of: Grouping) -> Vector:
    """Return the number of members of each group with the same value, which becomes a label."""
    if not name or any("\ud800" <= character <= "\udfff" for character in name):
        raise QueryError(f"invalid label name {name!r}")
    found, value_of = np.unique(vector.values[vector.present], return_inverse=True)
    texts = [number_text(value) for value in found]
    if (placed := vector.histograms_at(vector.present)) is not None:
        _, firsts, distinct = np.unique(placed.table.digests(), return_index=True, return_inverse=True)
        value_of[placed.flags] = len(texts) + distinct
        texts += _histogram_texts(placed.table[firsts])
    rows, steps = np.nonzero(vector.present)
    labels: dict[Labels, int] = {}
    groups = [group_of(one) for one in vector.labels]
    pairs, pair_of = np.unique(np.stack([rows, value_of.ravel()]), axis=1, return_inverse=True)
    targets = [
        labels.setdefault(with_label(groups[row], name, texts[value]), len(labels)) for row, value in pairs.T.tolist()
    ]
    counts = np.zeros((len(labels), vector.present.shape[1]))
    np.add.at(counts, (np.array(targets, np.intp)[pair_of.ravel()], steps), 1)
    return Vector(list(labels), counts, counts > 0)


def _histogram_texts(table: Histograms) -> list[str]:
    """Return histograms as Prometheus has them in a label."""
    texts = [
        [f"count:{_short(count)}", f"sum:{_short(total)}"] for count, total in table.heads[:, [COUNT, SUM]].tolist()
    ]
    is_custom = table.is_custom.tolist()
    for row, lower, upper, count in zip(*(column.tolist() for column in table.buckets()), strict=True):
        begin = "[" if (lower == -np.inf if is_custom[row] else lower <= 0) else "("
        end = "]" if is_custom[row] or upper >= 0 else ")"
        texts[row].append(f"{begin}{_short(lower)},{_short(upper)}{end}:{_short(count)}")
    return ["{" + ", ".join(parts) + "}" for parts in texts]


def _short(value: float) -> str:
    """Return a number as Go's ``%g`` does."""
    return repr(value) if 0 < abs(value) < 1e-4 or 1e21 <= abs(value) < np.inf else number_text(value)


def number_text(value: float) -> str:
    """Return a number in as few digits as tell it from others, without an exponent."""
    text = repr(float(value))
    if "n" in text:
        return {"nan": "NaN", "inf": "+Inf", "-inf": "-Inf"}[text]
    return (f"{Decimal(text):f}" if "e" in text else text).removesuffix(".0")
