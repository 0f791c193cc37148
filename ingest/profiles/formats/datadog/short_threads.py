"""Adds the CPU time of short-lived threads that the sampler missed, using the totals that the agent reports.

Only the ddtrace-based versions of ``phlareweb.agent`` report these totals, so this module is needed only for programs
that still use such a version.

The time after a thread's last sample is not sampled, and most threads that live for less than the sampling period are
never sampled. So each sampled thread is scaled to its true time, and the time of unsampled threads is distributed among
the short-lived threads that were sampled. For example, a sampled thread that lived for a fifth of a period also
represents four similar threads that were missed.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import numpy as np

from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.stacks.columns import I64
from ingest.time_units import NS_PER_US

_TYPES: Final = ("cpu-time", "wall-time", "wall-samples")
_THREAD: Final = "thread name"


def with_short_threads(decoded: DecodedProfile, values: I64, threads: Mapping[str, tuple[int, int]]) -> I64:
    """Return ``values``, int64[samples, types], scaled to include all CPU time of ``threads``.

    ``threads`` maps a thread name to its CPU time and lifetime in microseconds.
    """
    types = [decoded.string(kind) for kind in decoded.types[:, 0].tolist()]
    if not threads or not set(_TYPES) <= set(types):
        return values
    cpu, wall, count = (types.index(name) for name in _TYPES)
    thread = _thread_of_samples(decoded, {name: index for index, name in enumerate(threads)})
    rows = np.flatnonzero((thread >= 0) & (values[:, cpu] > 0))
    thread = thread[rows]

    took, lived = (np.array(list(threads.values()), np.float64) * NS_PER_US).T
    sampled = np.bincount(thread, values[rows, cpu], len(threads))
    period = values[:, wall].sum() / max(1, values[:, count].sum())
    true = np.where(sampled > 0, took, 0.0)
    stands_for = true * np.maximum(0.0, period / np.maximum(lived, 1.0) - 1)
    if stands_for.any():
        true += (took.sum() - true.sum()) * stands_for / stands_for.sum()

    values = values.copy()
    values[rows, cpu] = np.rint(values[rows, cpu] / sampled[thread] * true[thread])
    return values


def _thread_of_samples(decoded: DecodedProfile, threads: Mapping[str, int]) -> I64:
    """Return the index in ``threads`` of each sample's thread, or -1 if the thread is not listed."""
    labels, inverse = np.unique(decoded.labels, axis=0, return_inverse=True)
    named = [threads.get(decoded.string(text), -1) if decoded.string(key) == _THREAD else -1 for key, text in labels]
    sample = np.repeat(np.arange(decoded.sample_count), np.diff(decoded.samples[:, 2]))
    found = np.full(decoded.sample_count, -1)
    np.maximum.at(found, sample, np.array(named, np.int64)[inverse.reshape(-1)])
    return found
