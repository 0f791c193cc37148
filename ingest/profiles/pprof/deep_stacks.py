"""Shortens stacks that exceed the depth limit.

The middle of such a stack, which is nearly always a recursion, becomes one frame. Both ends stay, so the self time
remains with the function that used it, and the total with the entry point.
"""

from dataclasses import replace
from typing import Final

import numpy as np

from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.digest_kernels import digest_strings
from ingest.profiles.stacks.columns import I64, U64

TRUNCATED_FRAME: Final = "[truncated]"
#: Enough for the work at the bottom of a recursion. Converters spend this many steps on each deep stack.
_MAX_AT_LEAF: Final = 64


def retained_frames(max_depth: int) -> tuple[int, int]:
    """Return how many frames of a deep stack stay at its leaf and at its root. The mark between them is one more."""
    at_leaf = min(max_depth // 2, _MAX_AT_LEAF)
    return at_leaf, max_depth - 1 - at_leaf


def without_middles(decoded: DecodedProfile, string_digests: U64, max_depth: int) -> tuple[DecodedProfile, U64, int]:
    """Shorten the deep stacks of a validated profile. Return it, its string digests and the number of such stacks."""
    offsets = decoded.samples[:, 0]
    depths = np.diff(offsets)
    is_deep = depths > max_depth
    if not is_deep.any():
        return decoded, string_digests, 0
    decoded, string_digests, mark = _with_mark(decoded, string_digests)
    at_leaf, at_root = retained_frames(max_depth)
    # Stacks are stored leaf first. The first frame of the middle becomes the mark, and the rest is removed.
    marks = offsets[:-1][is_deep] + at_leaf
    edges = np.zeros(len(decoded.refs) + 1, np.int8)
    edges[marks + 1] += 1
    edges[offsets[1:][is_deep] - at_root] -= 1
    decoded.refs[marks] = mark
    refs = decoded.refs[np.cumsum(edges[:-1], dtype=np.int8) == 0]
    offsets[1:] = np.cumsum(np.minimum(depths, max_depth))
    return replace(decoded, refs=refs), string_digests, len(marks)


def _with_mark(decoded: DecodedProfile, string_digests: U64) -> tuple[DecodedProfile, U64, int]:
    """Add the location of :data:`TRUNCATED_FRAME`. Return the profile, its string digests and the location's id."""
    name = np.frombuffer(TRUNCATED_FRAME.encode(), np.uint8)
    raw = np.concatenate((decoded.raw, name))
    raw.flags.writeable = False
    string = np.array([[len(decoded.raw), len(name)]], np.int64)
    digest = np.empty((1, 2), np.uint64)
    digest_strings(raw, string, digest)
    function_id = _unused_id(decoded.functions[:, 0], decoded.lines[:, 0])
    location_id = _unused_id(decoded.locations[:-1, 0], decoded.refs)
    line = len(decoded.lines)
    marked = replace(
        decoded,
        raw=raw,
        strings=np.vstack((decoded.strings, string)),
        functions=np.vstack((decoded.functions, [function_id, len(decoded.strings), 0, 0, 0])),
        lines=np.vstack((decoded.lines, [function_id, 0])),
        locations=np.vstack((decoded.locations[:-1], [location_id, 0, 0, 0, line], [0, 0, 0, 0, line + 1])),
    )
    return marked, np.concatenate((string_digests, digest)), location_id


def _unused_id(defined: I64, referenced: I64) -> int:
    """Return an id that nothing refers to, so that a reference to a missing record stays one."""
    used = np.union1d(defined, referenced)
    return int(np.setdiff1d(np.arange(1, len(used) + 2), used)[0])
