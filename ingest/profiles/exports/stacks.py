"""Expands a profile's tree into flat stacks of function names, for formats that have no tree.

These formats do not share common prefixes, so a profile of a few megabytes could expand to gigabytes. The size is
therefore computed first, and its memory is reserved. Exports above a limit are rejected.
"""

from dataclasses import dataclass

import numpy as np

from ingest.profiles.exports.stack_kernels import spell_stacks, spelled_size
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, U32, StackProfile
from ingest.profiles.stacks.projection import by_name, function_names
from ingest.scheduling.account import reserve_memory

#: Maximum number of frames across all stacks of an export.
MAX_FRAMES = 1 << 24
#: Maximum size of an export that repeats the names in every stack.
MAX_BYTES = 1 << 28
#: The pieces of an export, the whole, and its compressed form or the web server's copy.
_COPIES = 3
#: Memory of the Python objects for one stack or one drawn frame.
_BYTES_PER_ITEM = 300
#: Upper bound for a frame that is written as a number.
_BYTES_PER_FRAME = 8


@dataclass(frozen=True, slots=True)
class ExpandedStacks:
    """N stacks with one value each. Samples without frames have an empty stack."""

    names: list[str]
    offsets: I64  #: int64[N+1], where each stack begins in ``frames``
    frames: U32  #: uint32[M], index in ``names``, each stack from the root to the leaf
    values: I64  #: int64[N], not 0


def spell(profile: StackProfile) -> ExpandedStacks | Rejection:
    """Expand the stacks of ``profile``, or return a ``query_limit`` rejection above :data:`MAX_FRAMES` frames."""
    profile = by_name(profile)
    symbols, values = profile.symbols, profile.node_self
    ones = np.ones(len(symbols.function_name), np.int64)
    frame_count = int(spelled_size(symbols.node_parent, symbols.node_location, values, ones))
    if frame_count > MAX_FRAMES:
        return too_large(f"{frame_count} frames", f"{MAX_FRAMES}")
    reserve_export(_BYTES_PER_FRAME * frame_count, int(np.count_nonzero(values)))
    nodes, offsets, frames = spell_stacks(symbols.node_parent, symbols.node_location, values, frame_count)
    return ExpandedStacks(function_names(symbols), offsets, frames, values[nodes])


def reserve_export(size_bytes: int, items: int) -> None:
    """Wait for the memory to build an export of this size from ``items`` stacks or frames.

    Raises QueryCancelledError.
    """
    reserve_memory(_COPIES * size_bytes + _BYTES_PER_ITEM * items)


def too_large(size: str, most: str) -> Rejection:
    """Return the rejection for an export that is too large.

    ``size`` is the export's size, and ``most`` is the limit.
    """
    return Rejection(
        Reason.QUERY_LIMIT,
        f"The export would have {size}, and the limit is {most}. Narrow the query, or set max_nodes.",
    )
