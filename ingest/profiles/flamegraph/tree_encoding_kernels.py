"""Kernel that writes the binary tree; its layout is in :mod:`ingest.profiles.flamegraph.tree_encoding`."""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U8, U32


@kernel
def _write_uvarint(out: U8, at: Any, value: Any) -> Any:
    while value >= 128:
        out[at] = (value & 127) | 128
        value >>= 7
        at += 1
    out[at] = value
    return at + 1


@kernel
def write_tree(order: U32, child_offsets: I64, names: U32, values: I64, name_offsets: I64, name_bytes: U8) -> U8:
    """Encode the nodes in ``order``, each as name length, name, value and child count.

    The root has no name. Numbers are unsigned LEB128 and must not be negative.
    """
    most = 30 * len(order)
    for node in order:
        most += name_offsets[names[node] + 1] - name_offsets[names[node]]
    out = np.empty(most, np.uint8)
    at = 0
    for node in order:
        start = name_offsets[names[node]]
        size = name_offsets[names[node] + 1] - start if node != 0 else 0
        at = _write_uvarint(out, at, size)
        for byte in range(size):
            out[at] = name_bytes[start + byte]
            at += 1
        at = _write_uvarint(out, at, values[node])
        at = _write_uvarint(out, at, child_offsets[node + 1] - child_offsets[node])
    return out[:at].copy()


def warm_up() -> None:
    """Compile every kernel of this file on a tree of two nodes."""
    order, names = np.array([0, 1], np.uint32), np.zeros(2, np.uint32)
    child_offsets, values, offsets = np.array([0, 1, 1], np.int64), np.ones(2, np.int64), np.array([0, 1], np.int64)
    write_tree(order, child_offsets, names, values, offsets, np.full(1, 97, np.uint8))
