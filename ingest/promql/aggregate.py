"""Aggregation operators such as ``sum by (job) (x)``.

The operators reuse the compiled kernels of the range functions. The values of one group at one step are passed to a
kernel as if they were the samples of one time window.
"""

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
    SizeCheck,
    Vector,
    some_of,
    with_label,
)

#: Maps the labels of a series to the labels of its group.
Grouping = Callable[[Labels], Labels]

_REDUCING: Final[Mapping[str, int]] = {
    "avg": kernels.AVG,
    "min": kernels.MIN,
    "max": kernels.MAX,
    "stdvar": kernels.STDVAR,
    "stddev": kernels.STDVAR,
}
#: Aggregations that can be computed page by page, and the operation that combines the partial results.
FOLDED: Final[Mapping[str, str]] = {"sum": "sum", "min": "min", "max": "max", "count": "sum", "group": "group"}
_MAX_COUNT: Final = 2**62
#: Building a label set takes as much memory as this many values.
_VALUES_PER_LABEL_SET: Final = 10
#: Aggregations that do no arithmetic, and so treat floats and histograms alike.
_OF_ANY_VALUE: Final = frozenset({"count", "group", "limit_ratio", "limitk"})


def grouping(names: Sequence[str], *, are_dropped: bool) -> Grouping:
    """Return the grouping function for ``by (names)``, or for ``without (names)`` if ``are_dropped`` is true."""
    if are_dropped:
        dropped = frozenset((*names, METRIC_NAME_LABEL))
        return lambda labels: tuple([pair for pair in labels if pair[0] not in dropped])
    retained = frozenset(names)
    return lambda labels: tuple([pair for pair in labels if pair[0] in retained])


class Members:
    """The values of a vector, rearranged so that each group's values at each step are contiguous."""

    def __init__(self, vector: Vector, group_of: Grouping) -> None:
        self.labels, groups = _groups(vector, group_of)
        self.groups = groups  #: group number of each row of the vector
        self.order = np.argsort(groups, kind="stable")  #: the vector's rows, sorted by group
        present = vector.present[self.order].T
        self.values: F64 = vector.values[self.order].T[present]
        self._present = present
        # The number of values before each (step, row) cell, and the first row of each group.
        before = np.concatenate(([0], np.cumsum(present)))
        starts = np.concatenate(([0], np.cumsum(np.bincount(groups, minlength=len(self.labels)))))
        cells = np.arange(present.shape[0]) * present.shape[1]
        self.low: I64 = before[cells[None, :] + starts[:-1, None]]
        self.high: I64 = before[cells[None, :] + starts[1:, None]]

    def result(self, values: F64) -> Vector:
        """Build a vector from the per-group ``values``.

        A group has a value only at steps where a member series has a value.
        """
        return Vector(self.labels, values, self.high > self.low)

    def rows(self, mask: Flags) -> Flags:
        """Convert a mask over ``values`` into a (row, step) mask over the original vector."""
        flags = np.zeros(self._present.shape, np.bool_)
        flags[self._present] = mask
        by_row = np.zeros(flags.T.shape, np.bool_)
        by_row[self.order] = flags.T
        return by_row


def aggregate(operation: str, parameter: Scalar | None, vector: Vector, group_of: Grouping, notes: Notes) -> Vector:
    """Apply an aggregation operator to a vector. Raises QueryError if the parameter is invalid."""
    if vector.histograms is None or operation in _OF_ANY_VALUE:
        return _aggregate(operation, parameter, vector, group_of)
    floats = _aggregate(operation, parameter, vector.floats(), group_of)
    if operation in ("sum", "avg"):
        return _with_totals(floats, vector, vector.histograms, group_of, notes, are_means=operation == "avg")
    if vector.is_histogram.any():
        notes.inform(f"ignored histogram in {operation} aggregation")
    return floats


def aggregate_pages(
    operation: str,
    parts: Iterable[Vector],
    group_of: Grouping,
    notes: Notes,
    stack: Callable[[Iterable[Vector]], Vector],
) -> Vector:
    """Aggregate one or more pages of series incrementally, so that only the per-group results stay in memory.

    A page that contains histograms is retained in full, because all members of a group must be known to decide whether
    their histograms can be added. ``stack`` is the function that concatenates vectors and enforces the size limits.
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
    """Add the sums or means of histograms to the float results.

    A group that has both floats and histograms at a step gets no result at that step.
    """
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


def _aggregate(operation: str, parameter: Scalar | None, vector: Vector, group_of: Grouping) -> Vector:
    if operation in ("topk", "bottomk", "limitk", "limit_ratio"):
        assert parameter is not None
        return _select_series(operation, parameter, vector, group_of)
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
    """A fast path for ``sum``, the most common aggregation, that does not sort the members first."""
    labels, groups = _groups(vector, group_of)
    shape = len(labels), vector.values.shape[1]
    sums, present = np.zeros(shape), np.zeros(shape, np.bool_)
    # The kernel is compiled for contiguous, writable arrays only, not for broadcast views.
    values, flags = np.require(vector.values, np.float64, ["C", "W"]), np.require(vector.present, np.bool_, ["C", "W"])
    kernels.sum_rows(values, flags, groups, sums, np.zeros(shape), present)
    return Vector(labels, sums, present)


def _groups(vector: Vector, group_of: Grouping) -> tuple[list[Labels], I64]:
    """Return the labels of each group, and the group number of each row."""
    numbers: dict[Labels, int] = {}
    groups = np.array([numbers.setdefault(group_of(labels), len(numbers)) for labels in vector.labels], np.int64)
    return list(numbers), groups


def _select_series(operation: str, parameter: Scalar, vector: Vector, group_of: Grouping) -> Vector:
    """Evaluate topk, bottomk, limitk or limit_ratio. The selected series retain their labels."""
    if np.isnan(parameter).any():
        raise QueryError("Ratio value is NaN" if operation == "limit_ratio" else "Parameter value is NaN")
    if operation == "limit_ratio":
        flags = [_falls_into(labels, parameter) for labels in vector.labels]
        mask = np.array(flags, np.bool_).reshape(vector.present.shape)
        present = vector.present & mask
        return vector.where(mask).selected(np.flatnonzero(present.any(axis=1)))
    members = Members(vector, group_of)
    counts = np.clip(parameter, 0, _MAX_COUNT).astype(np.int64)
    keys = {"topk": -members.values, "bottomk": members.values}.get(operation, np.zeros(len(members.values)))
    is_chosen = np.zeros(len(members.values), np.bool_)
    kernels.mark_smallest(keys, members.low, members.high, counts, is_chosen)
    chosen = members.rows(is_chosen)
    rows = np.flatnonzero(chosen.any(axis=1))
    if chosen.shape[1] == 1 and operation != "limitk":  # instant query: order by group, then by value
        there, first = np.flatnonzero(vector.present[:, 0]), np.zeros(len(members.labels), np.int64)
        first[members.groups[there[::-1]]] = there[::-1]
        by_value = vector.values[rows, 0] * (-1 if operation == "topk" else 1)
        rows = rows[np.lexsort((by_value, first[members.groups[rows]]))]
    return vector.where(chosen).selected(rows)


def _falls_into(labels: Labels, ratio: Scalar) -> Flags:
    """Return for each step whether ``limit_ratio`` selects a series. A negative ratio selects the complement."""
    digest = hashlib.blake2b("\0".join(part for pair in labels for part in pair).encode(), digest_size=8).digest()
    place = int.from_bytes(digest, "big") / 2**64
    return np.where(ratio >= 0, place < ratio, place >= 1 + ratio)


def count_values(name: str, vector: Vector, group_of: Grouping, check_size: SizeCheck) -> Vector:
    """Evaluate ``count_values``: count each group's members per value, and put the value in the label ``name``."""
    if not name or any("\ud800" <= character <= "\udfff" for character in name):
        raise QueryError(f"invalid label name {name!r}")
    found, value_of = np.unique(vector.values[vector.present], return_inverse=True)
    check_size(len(found), vector.present.shape[1])
    texts = [number_text(value) for value in found]
    if (placed := vector.histograms_at(vector.present)) is not None:
        _, firsts, distinct = np.unique(placed.table.digests(), return_index=True, return_inverse=True)
        value_of[placed.flags] = len(texts) + distinct
        texts += _histogram_texts(placed.table[firsts])
    rows, steps = np.nonzero(vector.present)
    labels: dict[Labels, int] = {}
    groups = [group_of(labels) for labels in vector.labels]
    pairs, pair_of = np.unique(np.stack([rows, value_of.ravel()]), axis=1, return_inverse=True)
    check_size(pairs.shape[1], _VALUES_PER_LABEL_SET)
    targets = [
        labels.setdefault(with_label(groups[row], name, texts[value]), len(labels)) for row, value in pairs.T.tolist()
    ]
    check_size(len(labels), vector.present.shape[1])
    counts = np.zeros((len(labels), vector.present.shape[1]))
    np.add.at(counts, (np.array(targets, np.intp)[pair_of.ravel()], steps), 1)
    return Vector(list(labels), counts, counts > 0)


def _histogram_texts(table: Histograms) -> list[str]:
    """Format histograms as Prometheus does in a label value."""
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
    """Format a number like Go's ``%g``."""
    return repr(value) if 0 < abs(value) < 1e-4 or 1e21 <= abs(value) < np.inf else number_text(value)


def number_text(value: float) -> str:
    """Format a number with the fewest digits that round-trip, and without an exponent."""
    text = repr(float(value))
    if "n" in text:
        return {"nan": "NaN", "inf": "+Inf", "-inf": "-Inf"}[text]
    return (f"{Decimal(text):f}" if "e" in text else text).removesuffix(".0")
