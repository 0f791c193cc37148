"""The order of series in blocks, and stretches of it: a read of one stretch passes over most row groups."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.metrics.samples import labels_of

#: Names the targets that are alike, in what Prometheus and OpenTelemetry send.
JOB_LABEL: Final = "job"

#: Metric, job and labels of a series.
Place = tuple[str, str, Labels]


def place_of(identity: bytes) -> Place:
    """Return by what blocks are ordered: the metric of a series, its job, and all its labels."""
    labels = labels_of(identity)
    return (*metric_and_job(labels), labels)


def metric_and_job(labels: Labels) -> tuple[str, str]:
    """Return the first two parts of a place."""
    values = dict(labels)
    return values.get(METRIC_NAME_LABEL, ""), values.get(JOB_LABEL, "")


class SeriesRange(NamedTuple):
    """The series behind one and up to another, given by their identities. An empty identity is an open end."""

    after: bytes = b""
    until: bytes = b""

    def rows(self, identities: Sequence[bytes]) -> I64:
        """Return which of these series, in any order, are in the stretch."""
        if self == ALL_SERIES:
            return np.arange(len(identities))
        after, until = (place_of(one) if one else None for one in self)
        places = map(place_of, identities)
        return np.flatnonzero([(not after or after < one) and (not until or one <= until) for one in places])


ALL_SERIES: Final = SeriesRange()
