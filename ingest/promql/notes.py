"""Warnings and informational messages about a query result, with the same wording as in Prometheus."""

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.series import Flags, Labels

#: Messages that are followed by a metric name.
MIXED_TYPES: Final = "encountered a mix of histograms and floats for metric name"
MIXED_SCHEMAS: Final = "vector contains a mix of histograms with exponential and custom buckets schemas for metric name"
NOT_COUNTER: Final = "this native histogram metric is not a counter:"
NOT_GAUGE: Final = "this native histogram metric is not a gauge:"
IGNORED_IN_RANGE: Final = "ignored histograms in a range containing both floats and histograms for metric name"
#: A message that is followed by the name of an operation.
RECONCILED: Final = "mismatched custom buckets were reconciled during"


class Notes:
    """Collects the warnings and informational messages of one query result, without duplicates."""

    def __init__(self) -> None:
        self._warnings: dict[str, None] = {}
        self._infos: dict[str, None] = {}

    @property
    def warnings(self) -> Sequence[str]:
        """Messages about problems that make the query result wrong or incomplete."""
        return tuple(self._warnings)

    @property
    def infos(self) -> Sequence[str]:
        """Messages that point out where the query may not do what the user intended."""
        return tuple(self._infos)

    def warn(self, message: str) -> None:
        self._warnings[f"PromQL warning: {message}"] = None

    def inform(self, message: str) -> None:
        self._infos[f"PromQL info: {message}"] = None

    def repeat(self, infos: Sequence[str]) -> None:
        """Add the informational messages of an earlier result."""
        self._infos.update(dict.fromkeys(infos))

    def warn_of(self, message: str, labels: Sequence[Labels], cells: Flags) -> None:
        """Add a warning for each metric that has at least one true cell in the (series, step) mask ``cells``."""
        for name in _names(labels, cells):
            self.warn(_about(message, name))

    def inform_of(self, message: str, labels: Sequence[Labels], cells: Flags) -> None:
        """Like :meth:`warn_of`, but add informational messages instead of warnings."""
        for name in _names(labels, cells):
            self.inform(_about(message, name))


def _names(labels: Sequence[Labels], cells: Flags) -> Iterator[str]:
    return (dict(labels[row]).get(METRIC_NAME_LABEL, "") for row in np.flatnonzero(cells.any(axis=1)).tolist())


def _about(message: str, name: str) -> str:
    return f'{message} "{name}"' if name else message.removesuffix(" for metric name").removesuffix(":")
