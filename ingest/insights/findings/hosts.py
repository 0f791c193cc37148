"""Attributes a change to one host, pod or region, by its own growth. A host that was always slow explains nothing."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.calls.steps import LONG_RANGE_MS, totals_by_type
from ingest.insights.findings.call_series import measure_types
from ingest.insights.findings.thresholds import MAX_OTHER_HOSTS_GROWTH, MIN_BAD_CALLS
from ingest.profiles.labels.labels import label_value
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import Selection, whole
from phlareweb.common.calls.measures import Measure
from phlareweb.common.time_units import MS_PER_MINUTE

#: The first of these labels that accounts for a change is named.
_LABELS: Final = tuple(dict.fromkeys(("host", "pod", *INSTANCE_LABELS, "node", "zone", "region", "cluster")))


def read_grown_host(querier: Querier, before: Selection, after: Selection, measure: Measure) -> str:
    """Return the label and value to which a handler's change is confined, such as ``host web-2``, or an empty string.

    Long ranges are not searched, because roll-ups have no instances. Raises QueryRejectedError and UnavailableError.
    """
    if after.end_ms - before.start_ms > LONG_RANGE_MS:
        return ""
    types = measure_types(measure)
    sides = [whole(totals_by_type(querier, sel, types, MS_PER_MINUTE, _LABELS)) for sel in (before, after)]
    for label in _LABELS:
        values = sorted({label_value(labels, label) for side in sides for totals in side for labels in totals.groups})
        if len(values) > 1:
            earlier, later = (_by_value(side, label, values) for side in sides)
            if (host := grown_host(earlier, later, measure)) is not None and values[host]:
                return f"{label} {values[host]}"
    return ""


def grown_host(before: F64, after: F64, measure: Measure) -> int | None:
    """Return the host that grew while the others hardly did. Each side is float64[calls and totals, hosts, steps]."""
    usual_calls, usual_totals = before.sum(axis=2)
    if not (is_known := usual_calls >= MIN_BAD_CALLS).any():
        return None
    usual = usual_totals / np.maximum(usual_calls, 1)
    usual[~is_known] = np.median(usual[is_known])  # a new pod is expected to be like a typical one
    calls, totals = after
    expected = calls * usual[:, None]
    host = int((totals - expected).sum(axis=1).argmax())
    # Only simultaneous calls are compared: a pod that happened to run during an incident is not its cause.
    is_shared = (calls[host] > 0) & (calls.sum(axis=0) > calls[host])
    sums = np.array((calls, expected, totals - expected))[:, :, is_shared].sum(axis=2)
    own_calls, own_expected, own_growth = sums[:, host]
    other_calls, other_expected, other_growth = sums.sum(axis=1) - sums[:, host]
    if min(own_calls, other_calls) < 2 * MIN_BAD_CALLS or 2 * own_growth <= abs((totals - expected).sum()):
        return None
    # What the others would have grown by, had they shared its fate: in total, per call, and by the same factor.
    shared_fates = [own_growth, own_growth * other_calls / own_calls]
    if measure is Measure.DURATION and own_expected:
        shared_fates.append(own_growth * other_expected / own_expected)
    is_enough = measure is not Measure.FAILURES or min(shared_fates) >= 2 * MIN_BAD_CALLS
    return host if is_enough and other_growth <= MAX_OTHER_HOSTS_GROWTH * min(shared_fates) else None


def _by_value(side: Sequence[Totals], label: str, values: Sequence[str]) -> F64:
    row_of = {value: row for row, value in enumerate(values)}
    table = np.zeros((len(side), len(values), 1 + max(int(totals.step.max(initial=0)) for totals in side)))
    for sums, totals in zip(table, side, strict=True):
        rows = np.array([row_of[label_value(labels, label)] for labels in totals.groups], np.int64)
        np.add.at(sums, (rows[totals.group], totals.step), totals.total)
    return table
