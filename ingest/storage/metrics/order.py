"""The sort order of series in metrics blocks, and ranges of series in that order.

A reader that needs only one range can skip most row groups.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.metrics.samples import labels_of

#: The label that groups similar targets in Prometheus and OpenTelemetry data.
JOB_LABEL: Final = "job"

#: The sort key of a series: metric, job and labels.
Place = tuple[str, str, Labels]


def place_of(identity: bytes) -> Place:
    """Return the sort key of a series in a block: its metric name, its job and all its labels."""
    labels = labels_of(identity)
    return (*metric_and_job(labels), labels)


def metric_and_job(labels: Labels) -> tuple[str, str]:
    """Return the metric name and job of a series. A missing label gives an empty string."""
    values = dict(labels)
    return values.get(METRIC_NAME_LABEL, ""), values.get(JOB_LABEL, "")


class SeriesRange(NamedTuple):
    """A range of series in the sort order of blocks, from ``after`` (exclusive) to ``until`` (inclusive).

    Both bounds are series identities. An empty bound leaves that end of the range open.
    """

    after: bytes = b""
    until: bytes = b""

    def rows(self, identities: Sequence[bytes]) -> I64:
        """Return the indexes of the ``identities`` that are in this range. ``identities`` need not be sorted."""
        if self == ALL_SERIES:
            return np.arange(len(identities))
        after, until = (place_of(bound) if bound else None for bound in self)
        places = map(place_of, identities)
        return np.flatnonzero([(not after or after < place) and (not until or place <= until) for place in places])


ALL_SERIES: Final = SeriesRange()
