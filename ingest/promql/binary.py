"""Binary operators on scalars and vectors, including vector matching."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.histogram_operators import Operand, with_histograms
from ingest.promql.histogram_trimming import TRIMS
from ingest.promql.nodes import Matching
from ingest.promql.notes import Notes
from ingest.promql.series import (
    F64,
    Flags,
    Labels,
    QueryError,
    SizeCheck,
    Vector,
    empty_vector,
    only,
    stacked,
    without,
)

#: Floats represent all integers up to this one.
_MAX_EXACT: Final = 2**53 - 1


def _bitwise(operation: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    """Return an operation on floats that gives NaN unless both operands are exact integers that are not negative."""

    def apply(left: Any, right: Any) -> Any:
        sides = np.array(np.broadcast_arrays(left, right))
        is_valid = ((sides >= 0) & (sides <= _MAX_EXACT) & (np.trunc(sides) == sides)).all(axis=0)
        return np.where(is_valid, operation(*np.where(is_valid, sides, 0).astype(np.int64)), np.nan)

    return apply


ARITHMETIC: Final[Mapping[str, Callable[[Any, Any], Any]]] = {
    "+": np.add,
    "-": np.subtract,
    "*": np.multiply,
    "/": np.divide,
    "%": np.fmod,
    "^": np.power,
    "atan2": np.arctan2,
    "bitand": _bitwise(np.bitwise_and),
    "bitor": _bitwise(np.bitwise_or),
    "bitxor": _bitwise(np.bitwise_xor),
}
COMPARISONS: Final[Mapping[str, Callable[[Any, Any], Any]]] = {
    "==": np.equal,
    "!=": np.not_equal,
    ">": np.greater,
    "<": np.less,
    ">=": np.greater_equal,
    "<=": np.less_equal,
}
SETS: Final = frozenset({"and", "or", "unless"})


def _match_key(labels: Labels, matching: Matching) -> Labels:
    """Return the labels that two series must share in order to match."""
    return only(labels, matching.names) if matching.is_on else without(labels, (*matching.names, METRIC_NAME_LABEL))


def between_numbers(operator: str, left: F64, right: F64) -> F64:
    """Apply an operator to two scalars at each step. A comparison gives 0 or 1."""
    if operator in TRIMS:
        raise QueryError(f"the operator {operator} needs a native histogram on its left, not a scalar")
    with np.errstate(all="ignore"):
        result: F64 = ({**ARITHMETIC, **COMPARISONS}[operator](left, right)).astype(np.float64)
    return result


def with_number(operator: str, vector: Vector, number: F64, notes: Notes, *, is_left: bool, as_number: bool) -> Vector:
    """Apply an operator to a vector and a scalar. ``is_left`` means that the scalar is the left operand."""
    sides = Operand(vector.values, vector.histograms), Operand(number)
    left, right = sides[::-1] if is_left else sides
    return _result(vector, operator, left, right, notes, as_number)


def _result(named: Vector, operator: str, left: Operand, right: Operand, notes: Notes, as_number: bool) -> Vector:
    """Apply an operator to two operands whose series are already aligned.

    The vector ``named`` provides the result's labels. The result has a value only where ``named`` has one, by series
    and step. For a comparison without ``bool``, the result's values also come from ``named``.
    """
    if operator in TRIMS:
        return _trimmed(named, operator, left, right, notes)
    with np.errstate(all="ignore"):
        values = (ARITHMETIC.get(operator) or COMPARISONS[operator])(left.values, right.values)
    is_filter = operator in COMPARISONS and not as_number
    if is_filter:
        found = Vector(named.labels, named.values, named.present & values)
    else:
        found = Vector(named.labels, values.astype(np.float64, copy=False), named.present)
    if left.histograms or right.histograms:
        found = with_histograms(found, named.present, operator, left, right, notes, as_number=as_number)
    return found if is_filter else found.unnamed()


def _trimmed(named: Vector, operator: str, left: Operand, right: Operand, notes: Notes) -> Vector:
    """Like :func:`_result`, for the operators that have no result for two floats."""
    is_left, is_right = (replace(named, histograms=side.histograms).is_histogram for side in (left, right))
    if (named.present & ~is_left & ~is_right).any():
        notes.inform(f'incompatible sample types encountered for binary operator "{operator}": float {operator} float')
    nothing = Vector(named.labels, named.values, np.zeros_like(named.present))
    return with_histograms(nothing, named.present, operator, left, right, notes, as_number=False)


def _by_key(vector: Vector, matching: Matching) -> dict[Labels, list[int]]:
    found: dict[Labels, list[int]] = defaultdict(list)
    for row, labels in enumerate(vector.labels):
        found[_match_key(labels, matching)].append(row)
    return found


def of_sets(operator: str, left: Vector, right: Vector, matching: Matching) -> Vector:
    """Return ``left and right``, ``left or right`` or ``left unless right``."""
    if operator == "or":
        both = stacked([left, right.where(~_is_matched(right, left, matching))])
        return both.renamed(both.labels)
    is_matched = _is_matched(left, right, matching)
    return left.where(is_matched if operator == "and" else ~is_matched)


def _is_matched(vector: Vector, other: Vector, matching: Matching) -> Flags:
    """Return, for each series and step of ``vector``, whether ``other`` has a matching series at that step."""
    is_matched = np.zeros_like(vector.present)
    if not other.present.any():  # the common case in alerting rules
        return is_matched
    others = _by_key(other, matching)
    for key, rows in _by_key(vector, matching).items():
        if key in others:
            is_matched[rows] = other.present[others[key]].any(axis=0)
    return is_matched


def between_vectors(
    operator: str,
    left: Vector,
    right: Vector,
    matching: Matching,
    notes: Notes,
    check_size: SizeCheck,
    *,
    as_number: bool,
) -> Vector:
    """Apply an operator to the matching series of two vectors.

    Raises QueryError if the series match more often than the query allows, for example many-to-one without
    ``group_left`` or ``group_right``.
    """
    if matching.fill_left is not None or matching.fill_right is not None:
        left, right = _apply_fill_values(left, right, matching)
    one, other = (left, right) if matching.many == "right" else (right, left)
    side = "left" if matching.many == "right" else "right"
    ones, others = _by_key(one, matching), _by_key(other, matching)
    has_both = left.present.any(axis=0) & right.present.any(axis=0)  # duplicates matter only at these steps
    for key, rows in ones.items():
        if len(rows) > 1 and (one.present[rows].sum(axis=0)[has_both] > 1).any():
            raise QueryError(_duplicates(key, [one.labels[row] for row in rows], side))
    if not matching.many:
        for key, rows in others.items():
            if len(rows) > 1 and key in ones:
                has_match = one.present[ones[key]].any(axis=0)
                if (other.present[rows].sum(axis=0)[has_match] > 1).any():
                    raise QueryError(
                        "multiple matches for labels: many-to-one matching must be explicit (group_left/group_right)"
                    )
    check_size(sum(len(rows) * len(ones.get(key, ())) for key, rows in others.items()), left.present.shape[1])
    pairs = [(row, match) for key, rows in others.items() for match in ones.get(key, ()) for row in rows]
    if not pairs:
        return empty_vector(left.present.shape[1])
    other_rows, one_rows = np.array(pairs, np.intp).T
    present = other.present[other_rows] & one.present[one_rows]
    values = [
        Operand(vector.values[rows], vector.histograms and vector.histograms[rows])
        for vector, rows in ((other, other_rows), (one, one_rows))
    ]
    lefts, rights = values if side == "right" else values[::-1]
    labels = [_joined(other.labels[row], one.labels[match], matching) for row, match in pairs]
    found = _result(Vector(labels, lefts.values, present), operator, lefts, rights, notes, as_number)
    try:
        return found.renamed(found.labels)
    except QueryError as error:
        raise QueryError("multiple matches for labels: grouping labels must ensure unique matches") from error


def _joined(labels: Labels, of_one: Labels, matching: Matching) -> Labels:
    if not matching.many:
        return only(labels, matching.names) if matching.is_on else without(labels, matching.names)
    if not matching.included:
        return labels
    return tuple(sorted((*without(labels, matching.included), *only(of_one, matching.included))))


def _duplicates(key: Labels, found: Sequence[Labels], side: str) -> str:
    """Return the error message for duplicate series. It lists only two series, because there may be thousands."""
    return (
        f"found duplicate series for the match group {format_labels(key)} on the {side} hand-side of the operation: "
        f"[{', '.join(sorted(map(format_labels, found))[:2])}];many-to-many matching not allowed: "
        "matching labels must be unique on one side"
    )


def format_labels(labels: Labels) -> str:
    """Format labels in PromQL selector syntax."""
    return "{" + ", ".join(f'{name}="{value}"' for name, value in labels) + "}"


def _apply_fill_values(left: Vector, right: Vector, matching: Matching) -> tuple[Vector, Vector]:
    """Apply the query's fill values, and return both operands.

    A missing value in one operand is replaced by that operand's fill value wherever the other operand has a value.
    """
    return (
        _with_missing(left, right, matching, matching.fill_left),
        _with_missing(right, left, matching, matching.fill_right),
    )


def _with_missing(side: Vector, other: Vector, matching: Matching, fill: float | None) -> Vector:
    if fill is None:
        return side
    own = _by_key(side, matching)
    labels, present = [], []
    for key, rows in _by_key(other, matching).items():
        here = other.present[rows].any(axis=0)
        if key in own:
            here &= ~side.present[own[key]].any(axis=0)
        labels.append(key)
        present.append(here)
    if not labels:
        return side
    flags = np.stack(present)
    return stacked([side, Vector(labels, np.full(flags.shape, fill), flags)])
