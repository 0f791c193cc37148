"""Sums of sample values by stack node."""

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U32
from ingest.storage.parts.sample_kernels import add_rows, add_selected


class NodeSums:
    """One sum per node of a part.

    A service uses few of a fleet's nodes. A mask records which, so that the pages of the other sums are never mapped.
    """

    def __init__(self, node_count: int) -> None:
        self._sums = np.zeros(node_count, np.int64)
        self._is_used = np.zeros(node_count, np.bool_)

    def __len__(self) -> int:
        return len(self._sums)

    def add(self, node: I64, value: I64) -> None:
        np.add.at(self._sums, node, value)
        self._is_used[node] = True

    def add_rows(self, node: U32, value: I64, offset: I64, count: I64) -> None:
        """Add the samples of rows, given each row's first sample and number of samples."""
        add_rows(node, value, offset, count, self._sums, self._is_used)

    def add_selected(self, node: U32, value: I64, offset: I64, count: I64, mask: NDArray[np.bool_]) -> None:
        """Like :meth:`add_rows`, for the samples that ``mask`` selects."""
        add_selected(node, value, mask, offset, count, self._sums, self._is_used)

    def drain(self) -> tuple[I64, I64]:
        """Return the nodes with a non-zero sum in ascending order, and their sums. Reset all sums to zero."""
        nodes = np.flatnonzero(self._is_used)
        sums = self._sums[nodes]
        self._sums[nodes], self._is_used[nodes] = 0, False
        return nodes[sums != 0], sums[sums != 0]
