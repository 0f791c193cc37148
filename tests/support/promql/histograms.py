"""Individual native histograms in the notation of Prometheus' test scripts: ``{{schema:0 count:3 sum:5 buckets:[1
2]}}``.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import zip_longest
from typing import Any

import numpy as np

from ingest.metrics.histograms import CUSTOM, GAUGE, HEAD_NUMBERS, KEY_BASE, NO_HINT, RESET, Histograms
from ingest.promql.series import Series, Vector

_HINTS = {"gauge": GAUGE, "reset": RESET, "not_reset": NO_HINT, "unknown": NO_HINT}


@dataclass(frozen=True)
class Histogram:
    """One histogram; see :mod:`ingest.metrics.histograms`."""

    schema: float = 0
    hint: float = NO_HINT
    threshold: float = 0
    zero: float = 0
    count: float = 0
    sum: float = 0
    buckets: dict[float, float] = field(default_factory=dict)  #: by key
    names_hint: bool = field(default=False, compare=False)

    @classmethod
    def parse(cls, text: str) -> Histogram:
        given = dict(re.findall(r"(\w+):(\[[^]]*\]|[^\s}]+)", text))

        def numbers(name: str) -> list[float]:
            return [float(one) for one in given.get(name, "").strip("[]").split()]

        schema, *head = (float(given.get(name, 0)) for name in ("schema", "z_bucket_w", "z_bucket", "count", "sum"))
        if schema == CUSTOM:
            counts = [0.0] * int(given.get("offset", 0)) + numbers("buckets")
            buckets = dict(zip_longest([*numbers("custom_values"), np.inf], counts, fillvalue=0.0))
        else:
            buckets = {
                float(sign * (KEY_BASE + index)): count
                for sign, side in ((-1, "n_"), (1, ""))
                for index, count in enumerate(numbers(f"{side}buckets"), int(given.get(f"{side}offset", 0)))
                if count
            }
        hint = given.get("counter_reset_hint")
        return cls(schema, _HINTS[hint or "unknown"], *head, buckets, hint is not None)  # type: ignore[call-arg]

    def plus(self, other: Histogram, sign: float) -> Histogram:
        """Return the sum or difference with a histogram that has the same bucket layout."""
        assert other.schema == self.schema or not other.buckets
        buckets = {
            key: self.buckets.get(key, 0) + sign * other.buckets.get(key, 0) for key in self.buckets | other.buckets
        }
        amounts = {name: getattr(self, name) + sign * getattr(other, name) for name in ("zero", "count", "sum")}
        return replace(
            self, buckets={key: one for key, one in buckets.items() if one or self.schema == CUSTOM}, **amounts
        )

    def is_like(self, wanted: Histogram, tolerance: float) -> bool:
        """Return whether this histogram equals the expected one. The reset hint is compared only if the expected
        histogram has one.
        """
        if self.buckets.keys() != wanted.buckets.keys() or (wanted.names_hint and self.hint != wanted.hint):
            return False
        found, expected = (
            [one.schema, one.threshold, one.zero, one.count, one.sum, *map(one.buckets.get, self.buckets)]
            for one in (self, wanted)
        )
        return bool(np.allclose(found, expected, rtol=tolerance, atol=0, equal_nan=True))


def table_of(histograms: Sequence[Histogram | str]) -> Histograms:
    """Convert histograms to their columnar form."""
    some = [Histogram.parse(one) if isinstance(one, str) else one for one in histograms]
    heads = [(one.schema, one.hint, one.threshold, one.zero, one.count, one.sum) for one in some]
    buckets = [bucket for one in some for bucket in sorted(one.buckets.items())]
    return Histograms(
        np.array(heads, np.float64).reshape(-1, HEAD_NUMBERS),
        np.cumsum([0, *(len(one.buckets) for one in some)]),
        np.array([key for key, _ in buckets], np.float64),
        np.array([count for _, count in buckets], np.float64),
    )


def listed(table: Histograms) -> list[Histogram]:
    """The inverse of :func:`table_of`."""
    ones = [table[row : row + 1] for row in range(len(table))]
    assert all((np.diff(one.keys) > 0).all() for one in ones)
    return [
        Histogram(*one.heads[0].tolist(), dict(zip(one.keys.tolist(), one.counts.tolist(), strict=True)))
        for one in ones
    ]


def values_of(found: Series | Vector) -> Any:
    """Return the values as an object array that holds floats and histograms."""
    values = found.values.astype(object)
    if (placed := found.histograms) is not None:
        values[placed.flags] = listed(placed.table[placed.rows[placed.flags]])
    return values
