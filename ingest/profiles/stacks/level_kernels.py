"""The kernel that rounds the values of a tree without changing what its parts add up to."""

from __future__ import annotations

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32


@kernel
def rounded(parents: U32, values: I64, scale: float) -> I64:
    """Return int64[N], ``values`` times ``scale``, so that the sum over each subtree is less than one off.

    The nodes are laid side by side, each behind what its parent has before it, and only their ends are rounded.
    """
    totals = values.copy()
    for node in range(len(parents) - 1, 0, -1):
        totals[parents[node]] += totals[node]
    found = np.empty(len(parents), np.int64)
    free = np.zeros(len(parents), np.int64)  # where the next child of a node begins
    for node in range(len(parents)):
        start = np.int64(0)
        if node > 0:
            start = free[parents[node]]
            free[parents[node]] += totals[node]
        end = start + values[node]
        free[node] = end
        found[node] = np.int64(np.floor(end * scale + 0.5)) - np.int64(np.floor(start * scale + 0.5))
    return found


def warm_up() -> None:
    """Compile the kernel on a tree of two nodes."""
    rounded(np.zeros(2, np.uint32), np.ones(2, np.int64), 0.5)
