"""Uses profile timestamps to detect that several processes send gauge profiles to the same series.

The profiles of a single process arrive at regular intervals. If n processes share a series, the intervals are
irregular, but every n-th timestamp forms a regular sequence.
"""

from collections import defaultdict
from collections.abc import Mapping
from typing import Final

import numpy as np

from ingest.profiles.labels.labels import LABEL_SAMPLE_LABELS, LABEL_SERVICE_NAME, LABEL_SESSION_ID, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64, Labels
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from ingest.query_executor.messages import i64_column

_RESOLUTION_MS: Final = 10
#: Maximum number of processes that are detected by their periodicity. More processes are detected by their combined
#: rate, which is higher than that of any single agent.
_MAX_PROCESSES: Final = 32
_MIN_INTERVAL_MS: Final = 500
#: A pattern must repeat at least this often, and last at least this long.
_MIN_ROUNDS: Final = 6
_MIN_SPAN_MS: Final = 60_000
#: Gaps count as irregular if they deviate from their mean by this fraction. A periodic pattern must be
#: ``_MORE_REGULAR`` times more regular than the gaps.
_IRREGULAR: Final = 0.1
_MORE_REGULAR: Final = 5


def shared_series(querier: Querier, tenant: str, start_ms: int, end_ms: int) -> Mapping[str, frozenset[str]]:
    """Find the services in which several processes send to the same series.

    Returns a mapping from each such service to the label names of the shared series. Raises QueryRejectedError and
    UnavailableError.
    """
    anonymous = (Matcher(LABEL_SESSION_ID, "=", ""), Matcher(LABEL_SAMPLE_LABELS, "=", ""))
    types = whole(querier.profile_types((tenant,), start_ms, end_ms))
    found = {}
    # The sample types of one profile have the same timestamps.
    for profile_type in {gauge.name: gauge for gauge in types if gauge.is_gauge}.values():
        selection = Selection((tenant,), anonymous, profile_type, start_ms, end_ms)
        names = whole(querier.label_names(selection))
        steps: dict[Labels, list[I64]] = defaultdict(list)
        for points in whole(querier.profile_counts(selection, _RESOLUTION_MS, names)):
            steps[tuple(points.labels)].append(np.repeat(i64_column(points.step), i64_column(points.count)))
        for labels, each in steps.items():
            if has_several_senders(np.sort(np.concatenate(each)) * _RESOLUTION_MS):
                found[label_value(labels, LABEL_SERVICE_NAME)] = frozenset(dict(labels))
    return found


def has_several_senders(time_ms: I64) -> bool:
    """Return whether these ascending timestamps appear to come from several processes that each send periodically."""
    if len(time_ms) < 2 * _MIN_ROUNDS or time_ms[-1] - time_ms[0] < _MIN_SPAN_MS:
        return False
    gaps = np.diff(time_ms)
    if gaps.mean() < _MIN_INTERVAL_MS:
        return True
    irregularity = _deviation(gaps)
    return bool(irregularity >= _IRREGULAR * gaps.mean()) and any(
        _MORE_REGULAR * _deviation(time_ms[senders:] - time_ms[:-senders]) <= irregularity
        for senders in range(2, min(_MAX_PROCESSES, len(time_ms) // _MIN_ROUNDS) + 1)
    )


def _deviation(gaps: I64) -> float:
    return float(np.abs(gaps - np.median(gaps)).mean())
