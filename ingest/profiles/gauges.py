"""Defines the value of a gauge (memory in use, goroutines, threads) over time.

1. A profile is valid from its timestamp until the next profile of its process. This interval is its *hold*.
2. The last profile before an outage gets a hold as long as that of the preceding profile. A hold is never much shorter
   than the profile's own duration. For an agent without a session id, a missed upload is an outage too, because the
   next profile may be that of another process with the same labels.
3. To get the value over a range, the values of all selected processes are summed and integrated over time. The integral
   is divided by the time during which at least one of these processes has a valid profile.

:func:`validity_ends` needs only the distinct timestamps of a process, and only :data:`NEIGHBOURS` timestamps on each
side of a profile. Ingesters, workers and roll-ups can therefore each apply that function to their own rows, given the
adjacent timestamps, and the result does not depend on where rows are stored. An archive's ``gauges`` view implements
the same rule in SQL.

Estimated intervals were wrong with replicas and late profiles; fetching all timestamps is too much for a month. Only
gauges store the session id, so restarts create no CPU series.
"""

from collections.abc import Callable
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.labels.labels import LABEL_SAMPLE_LABELS, fingerprint, label_value
from ingest.profiles.stacks.columns import I64, U64, Labels
from phlareweb.common.time_units import NS_PER_MINUTE, NS_PER_MS, NS_PER_SECOND

_MAX_NS: Final = 2**63 - 1

#: The longest gap after a profile during which the profile stays valid. It is long enough for hourly profiles, and
#: limits how far a query reads outside its range.
MAX_GAP_NS: Final = 75 * NS_PER_MINUTE
#: A gap is an outage if it is longer than this value and also longer than ``_OUTAGE_FACTOR`` times the shorter adjacent
#: gap. Shorter gaps are treated as lost pushes or a changed interval.
MIN_OUTAGE_NS: Final = 2 * NS_PER_MINUTE
_OUTAGE_FACTOR: Final = 4
#: An agent has missed an upload if a gap is longer than this value, and than this factor times both adjacent gaps.
#: A shorter gap may be a regular one between two additional uploads.
_MIN_MISSED_NS, _MISSED_FACTOR = 20 * NS_PER_SECOND, 1.5
#: How long a profile is valid if it has neither an adjacent profile nor a duration.
DEFAULT_HOLD_NS: Final = NS_PER_MINUTE
#: Durations outside this range are ignored, because some profilers report how long the snapshot took, and other
#: profilers report the age of the process.
_MIN_DURATION_NS: Final = NS_PER_SECOND
_MAX_DURATION_NS: Final = 2 * NS_PER_MINUTE
#: If a profile follows another profile within this fraction of the earlier profile's duration, it is assumed to come
#: from a different process with the same labels.
_OVERLAP: Final = 0.8
#: The longest gap within a burst of profiles, and the number of bursts that are no coincidence.
_BURST_GAP_NS: Final = 3 * NS_PER_SECOND
_MIN_BURSTS: Final = 3
#: Time allowed for a profile to be sent and stored.
_DELIVERY_NS: Final = 15 * NS_PER_SECOND

#: The number of timestamps on each side of a profile that determine how long the profile is valid.
NEIGHBOURS: Final = 2
#: Timestamps that affect a range are at most this far before its start and after its end.
LOOK_BACK_NS: Final = 2 * MAX_GAP_NS + MAX_GAP_NS // _OUTAGE_FACTOR
LOOK_AHEAD_NS: Final = MAX_GAP_NS + MAX_GAP_NS // _OUTAGE_FACTOR


def validity_ends(process: U64, time_ns: I64, duration_ns: I64, has_session: NDArray[np.bool_], now_ns: int = 0) -> I64:
    """Return the exclusive end of the interval in which each gauge profile is valid.

    The arrays have one entry per row, in any order. Rows with the same process and timestamp are one profile. If
    ``now_ns`` is given, the newest profile of a process is valid until ``now_ns``, unless the next profile is overdue.
    """
    distinct_process, distinct_ns, index = distinct_timestamps(process, time_ns)
    # Gap to the next timestamp, 0 where there is none. A difference that overflows is negative.
    gap = np.zeros(len(distinct_ns), np.int64)
    gap[:-1] = np.where(distinct_process[1:] == distinct_process[:-1], np.diff(distinct_ns), 0)
    gap[(gap < 0) | (gap > MAX_GAP_NS)] = 0
    longer = np.maximum(np.roll(gap, 1), np.roll(gap, -1))
    is_missed = (
        (gap > np.maximum(_MIN_MISSED_NS, _MISSED_FACTOR * longer)) & (longer > 0) & (longer <= _MAX_DURATION_NS)
    )
    adjacent = np.where(gap > 0, gap, MAX_GAP_NS)
    usual = np.minimum(np.roll(adjacent, 1), np.roll(adjacent, -1))
    gap[(gap > MIN_OUTAGE_NS) & (gap > _OUTAGE_FACTOR * usual)] = 0
    has_duration = (duration_ns >= _MIN_DURATION_NS) & (duration_ns <= _MAX_DURATION_NS)
    # Only a profile with a duration is known to come from an agent, which uploads at a fixed interval.
    hold = np.where(has_duration & ~has_session, _holds(np.where(is_missed, 0, gap))[index], _holds(gap)[index])
    hold = np.where(has_duration & (hold < _OVERLAP * duration_ns), duration_ns, hold)
    hold[hold == 0] = DEFAULT_HOLD_NS
    return _ends(time_ns, hold, _is_newest(distinct_process)[index], _DELIVERY_NS, now_ns)


def duration_ends(process: U64, time_ns: I64, duration_ns: I64, now_ns: int) -> I64:
    """Like :func:`validity_ends`, but for summed profile types, such as CPU time.

    Such a profile covers exactly its duration, or one nanosecond if it has none. Summed profiles do not record which
    labels came from samples, so ``process`` identifies a series instead of a process. The newest profile of a series is
    extended to ``now_ns``, but the next profile counts as overdue sooner than for a gauge. The reason is that the
    process's next profile may not contain this series.
    """
    distinct_process, _, index = distinct_timestamps(process, time_ns)
    is_newest = _is_newest(distinct_process)[index] & (duration_ns >= _MIN_DURATION_NS) & (duration_ns <= MAX_GAP_NS)
    return _ends(time_ns, np.maximum(duration_ns, 1), is_newest, duration_ns // 10, now_ns)


def has_merged_senders(process: U64, time_ns: I64, duration_ns: I64) -> bool:
    """Return whether the profiles of one process come in bursts, as those of several processes with equal labels do.

    Each profile then ends the hold of another sender's, so the value is too low. Profiles with a duration are added up
    correctly, because they overlap. Senders that are spread evenly over their interval look like one.
    """
    is_instant = duration_ns < NS_PER_MS
    process, time_ns, _ = distinct_timestamps(process[is_instant], time_ns[is_instant])
    gap = np.where(process[1:] == process[:-1], np.diff(time_ns), 0)
    ends_burst = (gap[:-1] > 0) & (gap[:-1] <= _BURST_GAP_NS) & (gap[1:] > _OUTAGE_FACTOR * _BURST_GAP_NS)
    _, bursts = np.unique(process[1:-1][ends_burst], return_counts=True)
    return bool(bursts.max(initial=0) >= _MIN_BURSTS)


def is_settled(time_ns: int, now_ns: int) -> bool:
    """Return whether the validity intervals of the gauge profiles up to ``time_ns`` are final.

    A final interval no longer depends on the current time.
    """
    return time_ns <= settled_until_ns(now_ns)


def settled_until_ns(now_ns: int) -> int:
    """Return the latest time that :func:`is_settled`."""
    return now_ns - 2 * MAX_GAP_NS - _DELIVERY_NS


def distinct_timestamps(process: U64, time_ns: I64) -> tuple[U64, I64, I64]:
    """Return the sorted distinct (process, timestamp) pairs, and the index of each input entry's pair."""
    order = np.lexsort((time_ns, process))
    process, time_ns = process[order], time_ns[order]
    is_first = np.ones(len(order), np.bool_)
    is_first[1:] = (process[1:] != process[:-1]) | (time_ns[1:] != time_ns[:-1])
    index = np.empty(len(order), np.int64)
    index[order] = np.cumsum(is_first) - 1
    return process[is_first], time_ns[is_first], index


def process_of(labels: Labels) -> int:
    """Return the id of the process that sent a series: the fingerprint of its labels without the sample labels."""
    of_samples = {LABEL_SAMPLE_LABELS, *sample_label_names(label_value(labels, LABEL_SAMPLE_LABELS))}
    return fingerprint(tuple(pair for pair in labels if pair[0] not in of_samples))


def sample_label_names(value: str) -> list[str]:
    """Return the names in a value of ``__sample_labels__``."""
    return value.split(",") if value else []


def with_unmarked_samples(process: U64, time_ns: I64, series: I64, labels_of: Callable[[int], Labels]) -> U64:
    """Return the process of each row, corrected for old series.

    Old series were stored before the label ``__sample_labels__`` existed. An old series A belongs to the same process
    as series B if A has all the labels of B, and every timestamp of A also occurs in B.
    """
    by_time = np.sort(time_ns)
    if not np.any(by_time[1:] == by_time[:-1]):
        return process
    order = np.argsort(series, kind="stable")
    numbers, first = np.unique(series[order], return_index=True)
    labelled = zip(map(labels_of, numbers.tolist()), np.split(order, first[1:]), strict=True)
    rows_of = {labels: rows for labels, rows in labelled if not label_value(labels, LABEL_SAMPLE_LABELS)}
    name_sets = sorted({frozenset(dict(labels)) for labels in rows_of}, key=lambda names: (len(names), sorted(names)))
    corrected = process.copy()
    for labels, rows in rows_of.items():
        for names in name_sets:
            if len(names) >= len(labels):
                break
            others = rows_of.get(tuple(pair for pair in labels if pair[0] in names))
            if others is not None and np.isin(time_ns[rows], time_ns[others]).all():
                corrected[rows] = process[others[0]]
                break
    return corrected


def _holds(gap: I64) -> I64:
    """Return each profile's gap or, where that is 0, the preceding one."""
    return np.where(gap > 0, gap, np.roll(gap, 1))


def _is_newest(process: U64) -> NDArray[np.bool_]:
    """Mark the last entry of each process. ``process`` is sorted."""
    return np.append(process[1:] != process[:-1], True)[: len(process)]


def _ends(time_ns: I64, length_ns: I64, is_newest: NDArray[np.bool_], delivery_ns: I64 | int, now_ns: int) -> I64:
    """Return the end of each profile's interval, which is normally ``time_ns + length_ns``.

    The newest profile of a process is extended to ``now_ns``, unless the next profile is overdue. An agent sends a
    profile at the end of the profile's interval, so the next profile is due ``length_ns`` after the newest profile
    ends.
    """
    end_ns: I64 = np.minimum(time_ns, _MAX_NS - length_ns) + length_ns
    if not now_ns:
        return end_ns
    is_pending = is_newest & (end_ns < now_ns) & (end_ns > now_ns - delivery_ns - length_ns)
    return np.where(is_pending, now_ns, end_ns)
