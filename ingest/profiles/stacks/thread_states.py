"""Reads profiles of the type ``THREAD_STATES``, whose leaf is a thread's state, called from its innermost frame."""

from collections import defaultdict
from collections.abc import Mapping

import numpy as np

from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.site_nodes import node_sites
from phlareweb.common.profiles.call_sites import CallSite

#: Nanoseconds by innermost frame and by state.
StateTimes = Mapping[CallSite, Mapping[str, float]]


def state_times(states: StackProfile, divisor: float = 1.0) -> StateTimes:
    """Sum a profile by frame and state, and divide the sums by ``divisor``."""
    symbols, leaves = states.symbols, np.flatnonzero(states.node_self)
    frames = node_sites(symbols, symbols.node_parent[leaves].astype(np.int64))
    times: dict[CallSite, dict[str, float]] = defaultdict(lambda: defaultdict(float))
    for frame, state, value in zip(frames, node_sites(symbols, leaves), states.node_self[leaves].tolist(), strict=True):
        times[frame][state.function] += value / divisor
    return {frame: dict(by_state) for frame, by_state in times.items()}
