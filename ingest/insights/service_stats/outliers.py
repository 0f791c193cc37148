"""Finds the one host, pod or region that accounts for a slowdown."""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.calls.steps import LONG_RANGE_MS, PROFILE_MS, step_length_ms, totals_by_type
from ingest.insights.releases.analysis.permutation_test import Ratios
from ingest.insights.releases.analysis.significance import Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    COUNT_LEVEL,
    INTERVALS,
    MAX_MACHINE_FACTOR,
    MIN_DURATION_NS,
    MIN_OUTLIER_CALLS,
    MIN_OUTLIER_EFFECT,
    MIN_STEPS,
)
from ingest.profiles.labels.labels import label_value
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryResult, Selection
from phlareweb.common.profiles.call_types import CALL_DURATION, CALLS

#: Of labels that divide the calls in the same way, the first is named.
_LABELS: Final = tuple(dict.fromkeys(("host", "pod", *INSTANCE_LABELS, "node", "zone", "region", "cluster")))


class Outlier(NamedTuple):
    """A label value whose calls last longer than all others. The means cover the steps in which both had calls."""

    label: str
    value: str
    mean_ns: float
    others_ns: float
    excess_ns: float  #: what its calls last longer, in total


def read_outlier(querier: Querier, sel: Selection) -> QueryResult[Outlier | None]:
    """Return the outlier among the calls of one handler, if there is one.

    Long ranges are not searched, because roll-ups have no instances. Raises QueryRejectedError and UnavailableError.
    """
    log = QueryLog()
    if sel.end_ms - sel.start_ms > LONG_RANGE_MS:
        return log.result(None)
    step_ms = step_length_ms(sel, INTERVALS, PROFILE_MS)
    calls, durations = log.value(totals_by_type(querier, sel, (CALLS, CALL_DURATION), step_ms, _LABELS))
    steps = (sel.end_ms - sel.start_ms) // step_ms + 1
    candidates = (outlier for label in _LABELS for outlier in _outliers(label, calls, durations, steps))
    return log.result(max(candidates, key=lambda outlier: outlier.excess_ns, default=None))


def _outliers(label: str, calls: Totals, durations: Totals, steps: int) -> Iterator[Outlier]:
    values = sorted({label_value(labels, label) for labels in (*calls.groups, *durations.groups)})
    if len(values) < 2:
        return
    own_calls, own_ns = (_by_value(totals, label, values, steps) for totals in (calls, durations))
    other_calls, other_ns = own_calls.sum(axis=0) - own_calls, own_ns.sum(axis=0) - own_ns
    # Only simultaneous calls are compared: a pod that happened to run during an incident is not its cause.
    is_shared = (own_calls > 0) & (other_calls > 0)
    expected_ns = np.divide(other_ns, other_calls, out=np.zeros_like(other_ns), where=is_shared) * own_calls
    shared_calls, actual_ns = (own_calls * is_shared).sum(axis=1), (own_ns * is_shared).sum(axis=1)
    excess_ns = actual_ns - expected_ns.sum(axis=1)
    is_outlier = (actual_ns >= MAX_MACHINE_FACTOR * expected_ns.sum(axis=1)) & (is_shared.sum(axis=1) >= MIN_STEPS)
    is_outlier &= excess_ns >= np.maximum(MIN_DURATION_NS * shared_calls, MIN_OUTLIER_EFFECT * own_ns.sum())
    is_outlier &= np.minimum(shared_calls, (other_calls * is_shared).sum(axis=1)) >= MIN_OUTLIER_CALLS
    # As shares of each step, so that a slowdown of all hosts or a very long call adds no noise.
    own_share = np.divide(own_ns, own_ns + expected_ns, out=np.zeros_like(own_ns), where=expected_ns > 0)
    others, own = (
        Observed.of_steps(Ratios((share * is_shared).T, is_shared.T.astype(np.float64)))
        for share in (1 - own_share, own_share)
    )
    is_outlier &= significant_signs(others, own, np.where(is_outlier, 0.0, np.inf), level=COUNT_LEVEL) > 0
    for at in np.flatnonzero(is_outlier).tolist():
        if values[at]:
            others_ns = (other_ns[at] @ is_shared[at]) / (other_calls[at] @ is_shared[at])
            yield Outlier(
                label, values[at], float(actual_ns[at] / shared_calls[at]), float(others_ns), float(excess_ns[at])
            )


def _by_value(totals: Totals, label: str, values: Sequence[str], steps: int) -> F64:
    """Return float64[values, steps]."""
    row_of = {value: row for row, value in enumerate(values)}
    rows = np.array([row_of[label_value(labels, label)] for labels in totals.groups], np.int64)
    table = np.zeros((len(values), steps))
    np.add.at(table, (rows[totals.group], totals.step), totals.total)
    return table
