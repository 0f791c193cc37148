"""Lists series, label names and label values, a batch at a time, so that a listing can end early."""

from collections.abc import Collection
from typing import Final

import numpy as np

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.stacks.columns import I64, Labels
from ingest.query_executor.messages import LabelCardinality, ReadOp, ReadReply, ReadRequest, encode_labels
from ingest.query_executor.series_limit import check_series, check_values
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.parts.grouping import sum_by
from ingest.storage.parts.part import Part
from ingest.storage.parts.series_table import Series, group_rows_by, group_series

#: Series per batch. Python objects are built for at most this many between two checks of the limits.
BATCH_SERIES: Final = 1 << 15
#: To count values, this multiple of ``min_values`` of a service's label sets is decoded in each part.
_EXAMINED_FACTOR: Final = 4


class Listing:
    """The result of a PROJECT, LABEL_NAMES or LABEL_VALUES request. Not thread-safe."""

    def __init__(self, request: ReadRequest) -> None:
        self._request = request
        self._series: set[Labels] = set()
        self._strings: set[str] = set()

    @property
    def names(self) -> Collection[str] | None:
        """The labels that the result depends on, or None for all labels."""
        return self._request.labels or None

    @property
    def is_full(self) -> bool:
        """Whether the listing has reached the request's ``limit``."""
        return 0 < self._request.limit <= len(self._series) + len(self._strings)

    def add(self, table: Series, series: I64) -> None:
        """List these series. Raises TooManySeriesError and QueryCancelledError."""
        request = self._request
        size = min(max(request.limit or BATCH_SERIES, BATCH_SERIES // 4), BATCH_SERIES)
        for start in range(0, len(series), size):
            if self.is_full:
                return
            check_wanted()
            batch = series[start : start + size]
            if request.op is ReadOp.LABEL_NAMES:
                self._strings.update(table.label_names(batch))
            elif request.op is ReadOp.LABEL_VALUES:
                self._strings.update(table.label_values(request.labels[0], batch))
                check_values(request, self._strings)
            else:
                self._series.update(group_series(table, batch, request.labels or table.label_names(batch))[0])
                check_series(request, self._series)

    def reply(self) -> ReadReply:
        limit = self._request.limit or None
        series = list(map(encode_labels, sorted(self._series)[:limit]))
        return ReadReply(series=series, strings=sorted(self._strings)[:limit])


def cardinalities(part: Part, series: I64, min_values: int) -> list[LabelCardinality]:
    """Return the sample labels that have at least ``min_values`` values within one service of these series."""
    label_sets = part.label_sets
    if label_sets is None or len(label_sets) < min_values or not len(series):
        return []
    senders, label_set = part.series_label_sets(series)
    services, service = group_rows_by(part.series, senders, [LABEL_SERVICE_NAME])
    service, label_set, _ = sum_by((service, label_set), label_set)
    bounds = np.searchsorted(service, np.arange(len(services) + 1))
    counts = []
    for number in np.flatnonzero(np.diff(bounds) >= min_values).tolist():
        check_wanted()
        examined = label_set[bounds[number] : bounds[number + 1]][: _EXAMINED_FACTOR * min_values]
        for name in label_sets.label_names(examined):
            if (values := len(label_sets.column(name, examined).distinct_codes())) >= min_values:
                counts.append(LabelCardinality(label_value(services[number], LABEL_SERVICE_NAME), name, values))
    return counts
