"""The PromQL functions that rewrite labels or sort by them."""

import re
from collections.abc import Callable, Sequence
from typing import Final

from ingest.profiles.labels.relabel import MAX_VALUE_CHARS, RelabelRule
from ingest.promql.series import Labels, QueryError, Vector
from ingest.scheduling.account import reserve_memory
from ingest.scheduling.cancellation import check_wanted

_DIGITS: Final = re.compile(r"(\d+)")
_MAX_DIGITS: Final = 18
#: Limit for all label values of a result of ``label_replace`` or ``label_join``.
_MAX_LABEL_CHARS: Final = 100_000_000
#: A label value is in the result, and in up to three copies of the response.
_BYTES_PER_LABEL_CHAR: Final = 4


def label_replace(vector: Vector, target: str, replacement: str, source: str, regex: str) -> Vector:
    """Set ``target`` to the expanded ``replacement`` wherever ``regex`` matches the whole ``source`` label."""
    _check_name(target)
    try:
        rule = RelabelRule(
            source_labels=(source,), regex=regex, target_label=target.replace("$", "$$"), replacement=replacement
        )
    except ValueError as error:
        raise QueryError(f"invalid regular expression in label_replace(): {regex}") from error
    return _relabelled(vector, target, rule.apply)


def label_join(vector: Vector, target: str, separator: str, sources: Sequence[str]) -> Vector:
    """Set ``target`` to the values of the ``sources`` labels, joined by ``separator``."""
    _check_name(target)

    def join(labels: dict[str, str]) -> None:
        values = [labels.get(name, "") for name in sources]
        if sum(map(len, values)) + len(separator) * (len(values) - 1) > MAX_VALUE_CHARS:
            raise QueryError(f"label_join() would make a label value of more than {MAX_VALUE_CHARS} characters")
        labels[target] = separator.join(values)
        if not labels[target]:
            del labels[target]

    return _relabelled(vector, target, join)


def _relabelled(vector: Vector, target: str, change: Callable[[dict[str, str]], object]) -> Vector:
    """Return the vector after ``change`` has set the label ``target`` of each series."""
    label_sets: list[Labels] = []
    chars = 0
    for label_set in vector.labels:
        check_wanted()
        labels = dict(label_set)
        change(labels)
        label_sets.append(tuple(sorted(labels.items())))
        chars += sum(map(len, labels.values()))
        if chars > _MAX_LABEL_CHARS:
            raise QueryError(
                f"with {target}, the labels of the result have more than {_MAX_LABEL_CHARS} characters; choose fewer "
                "series or shorter values"
            )
    reserve_memory(_BYTES_PER_LABEL_CHAR * chars)
    return vector.renamed(label_sets)


def _check_name(name: str) -> None:
    if not name or "\ufffd" in name or not name.isprintable():
        raise QueryError(f"invalid label name {name!r}")


def sorted_by_label(vector: Vector, names: Sequence[str], *, descending: bool) -> Vector:
    """Sort a vector by these labels in natural order, breaking ties by the full label set."""
    existing = {name for labels in vector.labels for name, _ in labels}
    names = [name for name in dict.fromkeys(names) if name in existing]  # the others cannot change the order

    def key(row: int) -> tuple[object, ...]:
        check_wanted()
        labels = dict(vector.labels[row])
        return (*(_natural(labels.get(name, "")) for name in names), vector.labels[row])

    return vector.selected(sorted(range(len(vector.labels)), key=key, reverse=descending))


def _natural(text: str) -> tuple[tuple[int, int, str], ...]:
    """Return a key that orders "a2" before "a10"."""
    return tuple(
        (0, int(part), "") if part.isdecimal() and len(part) <= _MAX_DIGITS else (1, 0, part)
        for part in _DIGITS.split(text)
        if part
    )
