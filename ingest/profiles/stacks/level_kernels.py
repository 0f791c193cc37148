"""The kernel that scales and rounds the values of a tree without accumulating rounding errors."""

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32


@kernel
def rounded(parents: U32, values: I64, scale: float) -> I64:
    """Return ``values`` times ``scale`` as int64[N], rounded so that every subtree total is off by less than 1.

    The nodes are laid out as adjacent intervals in depth-first order, and only the interval boundaries are rounded.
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
