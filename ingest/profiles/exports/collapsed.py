"""Exports collapsed stacks for ``flamegraph.pl`` and similar tools: one ``root;...;leaf value`` line per stack.

The format has no escaping, so some names are changed: ``;`` becomes ``:``, control characters (including newlines)
become spaces, and surrounding whitespace is stripped. An empty name becomes ``[unknown]``, as does an empty stack.
Stacks that are equal after these changes are merged. All other names are written unchanged.
"""

import io
import re
from itertools import pairwise

import numpy as np

from ingest.profiles.exports.stack_kernels import spelled_size
from ingest.profiles.exports.stacks import MAX_BYTES, reserve_export, too_large
from ingest.profiles.flamegraph.flamegraph_kernels import folded_lines
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.projection import by_name, function_names
from ingest.scheduling.cancellation import check_wanted

#: The placeholder for a function without a name.
UNKNOWN = "[unknown]"
#: Control characters, and the separators of lines and paragraphs.
_CONTROL = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029]")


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
    reserve_export(size, int(np.count_nonzero(values)))
    offsets = np.zeros(len(names) + 1, np.int64)
    np.cumsum([len(name) for name in names], out=offsets[1:])
    content = np.frombuffer(b"".join(names), np.uint8).copy()
    nodes, line_offsets, text = folded_lines(symbols.node_parent, symbols.node_location, values, offsets, content)
    sums: dict[bytes, int] = {}
    with text.data as whole:
        for (start, end), value in zip(pairwise(line_offsets.tolist()), values[nodes].tolist(), strict=True):
            check_wanted()
            stack = bytes(whole[start:end]) or UNKNOWN.encode()
            sums[stack] = sums.get(stack, 0) + value
    del text  # so that at most two copies exist at once
    output = io.BytesIO()
    for stack in sorted(sums):
        check_wanted()
        output.write(b"%s %d\n" % (stack, sums[stack]))
    return output.getvalue()


def frame_name(name: str) -> str:
    """Sanitize a function name for use in a collapsed stack."""
    return _CONTROL.sub(" ", name).replace(";", ":").strip() or UNKNOWN
