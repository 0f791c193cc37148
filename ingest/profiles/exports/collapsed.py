"""Exports collapsed stacks for ``flamegraph.pl`` and similar tools: one ``root;...;leaf value`` line per stack.

The format has no escaping, so some names are changed: ``;`` becomes ``:``, control characters (including newlines)
become spaces, and surrounding whitespace is stripped. An empty name becomes ``[unknown]``, as does an empty stack.
Stacks that are equal after these changes are merged. All other names are written unchanged.
"""

from __future__ import annotations

import unicodedata

import numpy as np

from ingest.profiles.exports.stack_kernels import spelled_size
from ingest.profiles.exports.stacks import MAX_BYTES, too_large
from ingest.profiles.flamegraph.flamegraph_kernels import folded_lines
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.projection import by_name, function_names

#: The placeholder for a function without a name.
UNKNOWN = "[unknown]"


def collapsed_text(profile: StackProfile) -> bytes | Rejection:
    """Return the stacks as UTF-8, sorted bytewise, or b"" for an empty profile.

    Returns a ``query_limit`` rejection if the text would exceed :data:`MAX_BYTES`.
    """
    profile = by_name(profile)
    symbols, values = profile.symbols, profile.node_self
    names = [frame_name(name).encode() for name in function_names(symbols)]
    sizes = np.array([len(name) + 1 for name in names], np.int64)
    size = int(spelled_size(symbols.node_parent, symbols.node_location, values, sizes))
    if size > MAX_BYTES:
        return too_large(f"{size} bytes", f"{MAX_BYTES}")
    offsets = np.zeros(len(names) + 1, np.int64)
    np.cumsum([len(name) for name in names], out=offsets[1:])
    content = np.frombuffer(b"".join(names), np.uint8).copy()
    nodes, line_offsets, text = folded_lines(symbols.node_parent, symbols.node_location, values, offsets, content)
    whole = text.tobytes()
    bounds = line_offsets.tolist()
    sums: dict[bytes, int] = {}
    for start, end, value in zip(bounds, bounds[1:], values[nodes].tolist(), strict=False):
        stack = whole[start:end] or UNKNOWN.encode()
        sums[stack] = sums.get(stack, 0) + value
    return b"".join(b"%s %d\n" % line for line in sorted(sums.items()))


def frame_name(name: str) -> str:
    """Sanitize a function name for use in a collapsed stack."""
    clean = "".join(" " if unicodedata.category(char) in ("Cc", "Zl", "Zp") else char for char in name)
    return clean.replace(";", ":").strip() or UNKNOWN
