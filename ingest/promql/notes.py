"""What whoever asked should know about a result, in Prometheus' words."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.series import Flags, Labels

#: Sentences that the name of a metric follows.
MIXED_TYPES: Final = "encountered a mix of histograms and floats for metric name"
MIXED_SCHEMAS: Final = "vector contains a mix of histograms with exponential and custom buckets schemas for metric name"
NOT_COUNTER: Final = "this native histogram metric is not a counter:"
NOT_GAUGE: Final = "this native histogram metric is not a gauge:"
IGNORED_IN_RANGE: Final = "ignored histograms in a range containing both floats and histograms for metric name"
#: One that the name of an operation follows.
RECONCILED: Final = "mismatched custom buckets were reconciled during"


class Notes:
    """The warnings and infos of one result, each once."""

    def __init__(self) -> None:
        self._warnings: dict[str, None] = {}
        self._infos: dict[str, None] = {}

    @property
    def warnings(self) -> Sequence[str]:
        """What makes the result wrong or incomplete."""
        return tuple(self._warnings)

    @property
    def infos(self) -> Sequence[str]:
        """What may have been meant otherwise."""
        return tuple(self._infos)

    def warn(self, sentence: str) -> None:
        """Add a warning."""
        self._warnings[f"PromQL warning: {sentence}"] = None

    def inform(self, sentence: str) -> None:
        """Add an info."""
        self._infos[f"PromQL info: {sentence}"] = None

    def repeat(self, infos: Sequence[str]) -> None:
        """Add the infos of an earlier result."""
        self._infos.update(dict.fromkeys(infos))

    def warn_of(self, sentence: str, labels: Sequence[Labels], cells: Flags) -> None:
        """Add a warning for each metric that has any of these cells, which are by series and step."""
        for name in _names(labels, cells):
            self.warn(_about(sentence, name))

    def inform_of(self, sentence: str, labels: Sequence[Labels], cells: Flags) -> None:
        """Add an info in the same way."""
        for name in _names(labels, cells):
            self.inform(_about(sentence, name))


def _names(labels: Sequence[Labels], cells: Flags) -> Iterator[str]:
    return (dict(labels[row]).get(METRIC_NAME_LABEL, "") for row in np.flatnonzero(cells.any(axis=1)).tolist())


def _about(sentence: str, name: str) -> str:
    return f'{sentence} "{name}"' if name else sentence.removesuffix(" for metric name").removesuffix(":")
