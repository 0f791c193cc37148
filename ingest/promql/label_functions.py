"""The PromQL functions that rewrite labels or sort by them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from ingest.profiles.labels.relabel import RelabelRule
from ingest.promql.series import Labels, QueryError, Vector, with_label

_DIGITS: Final = re.compile(r"(\d+)")
_MAX_DIGITS: Final = 18


def label_replace(vector: Vector, target: str, replacement: str, source: str, regex: str) -> Vector:
    """Set ``target`` to the expanded ``replacement`` wherever ``regex`` matches the whole ``source`` label."""
    _check_name(target)
    try:
        rule = RelabelRule(
            source_labels=(source,), regex=regex, target_label=target.replace("$", "$$"), replacement=replacement
        )
    except ValueError as error:
        raise QueryError(f"invalid regular expression in label_replace(): {regex}") from error
    return vector.renamed(_relabelled(vector.labels, rule))


def _relabelled(labels: Iterable[Labels], rule: RelabelRule) -> Iterable[Labels]:
    for label_set in labels:
        changed = dict(label_set)
        rule.apply(changed)
        yield tuple(sorted(changed.items()))


def label_join(vector: Vector, target: str, separator: str, sources: Sequence[str]) -> Vector:
    """Set ``target`` to the values of the ``sources`` labels, joined by ``separator``."""
    _check_name(target)
    values = [dict(labels) for labels in vector.labels]
    joined = (separator.join(labels.get(name, "") for name in sources) for labels in values)
    return vector.renamed(with_label(labels, target, text) for labels, text in zip(vector.labels, joined, strict=True))


def _check_name(name: str) -> None:
    if not name or "\ufffd" in name or not name.isprintable():
        raise QueryError(f"invalid label name {name!r}")


def sorted_by_label(vector: Vector, names: Sequence[str], *, descending: bool) -> Vector:
    """Sort a vector by these labels in natural order, breaking ties by the full label set."""

    def key(row: int) -> tuple[object, ...]:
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
