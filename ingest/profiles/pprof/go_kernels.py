"""Kernels that repair the function names and stacks of Go profiles.

:func:`without_type_parameters` removes instantiation brackets from function names. :func:`repair_stacks` restores the
root frames of truncated stacks from other stacks of the same profile. The rules are Pyroscope's, see
:mod:`ingest.profiles.pprof.go`.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.jit.leaf import leaf
from ingest.profiles.pprof.digest_kernels import (
    SEED_HI,
    SEED_LO,
    absorb_hi,
    absorb_lo,
    digest_code,
    finish,
    seek_digest,
)
from ingest.profiles.stacks.columns import I64, U8, U64
from ingest.profiles.stacks.hash_kernels import empty_table, entry, row_at

#: Stacks that share this many root frames form a group. Only deeper stacks are considered.
GROUP_FRAMES = 24
#: Frames per window, and windows per group. The windows start 1 to 8 frames from the root.
WINDOW_FRAMES = 16
WINDOWS = GROUP_FRAMES - WINDOW_FRAMES
#: Maximum number of links followed from a truncated group to a complete group.
MAX_HOPS = 56

#: Stacks may have been truncated if the depth of the deepest stack is within this range (heap profiles) or at least
#: this value (CPU profiles).
HEAP_DEPTHS = (28, 32)
CPU_DEPTH = 60

_OPENING = np.frombuffer(b"[go.shape.", np.uint8).copy()
_CPU, _ALLOC, _INUSE = (np.frombuffer(name, np.uint8).copy() for name in (b"cpu", b"alloc_", b"inuse_"))
_OPEN, _CLOSE, _LETTER_G = 0x5B, 0x5D, 0x67


@leaf
@kernel
def _begins(raw: U8, position: int, end: int) -> bool:
    """Return whether a type parameter list, such as ``[go.shape.int]``, begins at ``position``."""
    if end - position < len(_OPENING):
        return False
    index = 0
    while index < len(_OPENING) and raw[position + index] == _OPENING[index]:
        index += 1
    return index == len(_OPENING)


@leaf
@kernel
def _behind_bracket(raw: U8, position: int, end: int) -> int:
    """Return the position after the bracket pair that opens at ``position``, or -1 if it is not closed."""
    depth = 0
    for index in range(position, end):
        if raw[index] == _OPEN:
            depth += 1
        elif raw[index] == _CLOSE:
            depth -= 1
            if depth == 0:
                return index + 1
    return -1


@kernel
def _copy_without(raw: U8, position: int, end: int, out: U8, target: int) -> int:
    """Copy a name to ``out[target:]`` without its type parameter lists. Return the end position.

    After an unclosed bracket the rest is copied unchanged, so that the running time stays linear.
    """
    while position < end:
        behind = -1
        if raw[position] == _OPEN and _begins(raw, position, end):
            behind = _behind_bracket(raw, position, end)
            if behind < 0:
                while position < end:
                    out[target] = raw[position]
                    target += 1
                    position += 1
                break
        if behind >= 0:
            position = behind
        else:
            out[target] = raw[position]
            target += 1
            position += 1
    return target


@leaf
@kernel
def _may_have_brackets(raw: U8) -> Any:
    """Return whether ``raw`` contains ``[g``, the start of a type parameter list.

    Most profiles do not. The loop uses unsigned indices and has no early exit, so that it is vectorised.
    """
    count = 0
    for index in range(np.uint64(1), np.uint64(len(raw))):
        count += (raw[index - np.uint64(1)] == _OPEN) & (raw[index] == _LETTER_G)
    return count > 0


@kernel
def without_type_parameters(raw: U8, strings: I64, functions: I64) -> Any:
    """Remove type parameter lists from function names and system names.

    The functions are updated in place to refer to new strings.

    Returns the bytes of the new strings (uint8) and their string table rows (int64[n, 2]), which the caller must append
    to the string table.
    """
    if not _may_have_brackets(raw):
        return np.empty(0, np.uint8), np.empty((0, 2), np.int64)
    renamed = np.zeros(len(strings), np.int64)  # 1 + index of the new name
    capacity = 0
    count = 0
    for row in range(len(functions)):
        for column in range(1, 3):
            name = functions[row, column]
            if renamed[name] == 0:
                renamed[name] = -1
                start, end = strings[name, 0], strings[name, 0] + strings[name, 1]
                for position in range(start, end):
                    if raw[position] == _OPEN and _begins(raw, position, end):
                        count += 1
                        renamed[name] = count
                        capacity += end - start
                        break
    out = np.empty(capacity, np.uint8)
    added = np.empty((count, 2), np.int64)
    target = 0
    for name in range(len(strings)):
        if renamed[name] > 0:
            start, end = strings[name, 0], strings[name, 0] + strings[name, 1]
            added[renamed[name] - 1, 0] = len(raw) + target
            begin = target
            target = _copy_without(raw, start, end, out, target)
            added[renamed[name] - 1, 1] = target - begin
    for row in range(len(functions)):
        for column in range(1, 3):
            number = renamed[functions[row, column]]
            if number > 0:
                functions[row, column] = len(strings) + number - 1
    return out[:target], added


@leaf
@kernel
def _begins_with(raw: U8, text: I64, prefix: Any) -> Any:
    """Return whether a string, given as offset and length, starts with ``prefix``."""
    index = 0
    while index < min(len(prefix), text[1]) and raw[text[0] + index] == prefix[index]:
        index += 1
    return index == len(prefix)


@kernel
def may_be_cut(raw: U8, strings: I64, types: I64, selected: I64, samples: I64) -> Any:
    """Return whether the Go runtime may have truncated stacks, judging by the sample types and the deepest stack."""
    deepest = 0
    for position in range(len(selected)):
        deepest = max(deepest, samples[selected[position] + 1, 0] - samples[selected[position], 0])
    is_cpu = False
    for row in range(len(types)):
        name = strings[types[row, 0]]
        if _begins_with(raw, name, _ALLOC) or _begins_with(raw, name, _INUSE):
            return HEAP_DEPTHS[0] <= deepest <= HEAP_DEPTHS[1]
        is_cpu |= name[1] == len(_CPU) and _begins_with(raw, name, _CPU)
    return is_cpu and deepest >= CPU_DEPTH


@leaf
@kernel
def _digest_frames(refs: I64, first: int, last: int, locations: U64) -> Any:
    """Return the digest of the frames ``refs[first:last]``, as two 64-bit halves."""
    hi, lo = SEED_HI, SEED_LO
    for index in range(first, last):
        hi = absorb_hi(hi, locations[refs[index], 0])
        lo = absorb_lo(lo, locations[refs[index], 1])
    return finish(hi), finish(lo)


@kernel
def _root_groups(selected: I64, samples: I64, refs: I64, locations: U64, seed: Any) -> Any:
    """Group the selected stacks by their root frames.

    Returns two arrays. The first (int64[n]) has the group of each stack, or -1 for a shallow stack. The second
    (int64[G]) has, for each group, the offset in ``refs`` at which its first stack ends.
    """
    groups = np.full(len(selected), -1, np.int64)
    ends = np.empty(len(selected), np.int64)
    lanes = np.empty((len(selected), 2), np.uint64)
    table = empty_table(len(selected))
    used = 0
    for position in range(len(selected)):
        first, last = samples[selected[position], 0], samples[selected[position] + 1, 0]
        if last - first <= GROUP_FRAMES:
            continue
        hi, lo = _digest_frames(refs, last - GROUP_FRAMES, last, locations)
        code = digest_code(hi, lo, seed)
        slot = seek_digest(table, lanes, hi, lo, code)
        if table[slot] == 0:
            lanes[used, 0] = hi
            lanes[used, 1] = lo
            ends[used] = last
            table[slot] = entry(code, used)
            used += 1
        groups[position] = row_at(table, slot)
    return groups, ends[:used]


@leaf
@kernel
def _same_frames(refs: I64, one: int, other: int, count: int, locations: U64) -> bool:
    """Return whether the stacks that end at offsets ``one`` and ``other`` of ``refs`` share ``count`` root frames."""
    for back in range(1, count + 1):
        for lane in range(2):
            if locations[refs[one - back], lane] != locations[refs[other - back], lane]:
                return False
    return True


@kernel
def _dependencies(ends: I64, refs: I64, locations: U64, seed: Any) -> Any:
    """Find the group of stacks from which each truncated group can recover its missing root frames.

    Returns two int64[G] arrays: the source group (-1 for none) and the number of missing frames. Groups are matched by
    windows, which are runs of consecutive frames near the root. If a window occurs in several groups, the source is the
    group in which the window is farthest from the root. A window is ignored as ambiguous if it is equally far from the
    root in groups with different root frames.
    """
    count = len(ends)
    table = empty_table(count * WINDOWS)
    lanes = np.empty((count * WINDOWS, 2), np.uint64)
    holder = np.empty(count * WINDOWS, np.int64)
    distance = np.empty(count * WINDOWS, np.int64)
    is_clear = np.empty(count * WINDOWS, np.uint8)
    used = 0
    for group in range(count):
        for depth in range(1, WINDOWS + 1):
            last = ends[group] - depth
            hi, lo = _digest_frames(refs, last - WINDOW_FRAMES, last, locations)
            code = digest_code(hi, lo, seed)
            slot = seek_digest(table, lanes, hi, lo, code)
            window = row_at(table, slot)
            if window < 0:
                window = used
                lanes[used, 0] = hi
                lanes[used, 1] = lo
                table[slot] = entry(code, used)
                used += 1
            elif distance[window] == depth and not _same_frames(
                refs, ends[group], ends[holder[window]], depth, locations
            ):
                is_clear[window] = 0
                continue
            elif distance[window] >= depth:
                continue
            holder[window] = group
            distance[window] = depth
            is_clear[window] = 1
    above = np.full(count, -1, np.int64)
    missing = np.zeros(count, np.int64)
    for group in range(count):
        hi, lo = _digest_frames(refs, ends[group] - WINDOW_FRAMES, ends[group], locations)
        slot = seek_digest(table, lanes, hi, lo, digest_code(hi, lo, seed))
        window = row_at(table, slot)
        if window < 0 or not is_clear[window]:
            continue
        # A group with the same root frames has no additional frames to offer.
        if not _same_frames(refs, ends[group], ends[holder[window]], WINDOW_FRAMES, locations):
            above[group] = holder[window]
            missing[group] = distance[window]
    return above, missing


@kernel
def repair_stacks(selected: I64, samples: I64, refs: I64, locations: U64, seed: Any) -> Any:
    """Add the missing frames to truncated stacks. Return (refs int64[R], offsets int64[n + 1]) for all samples.

    ``refs`` are location rows, and ``locations`` (uint64[L, 2]) their digests. ``offsets`` replaces the first column of
    ``samples``. A stack gains at most ``MAX_HOPS * WINDOWS`` frames.
    """
    groups, ends = _root_groups(selected, samples, refs, locations, seed)
    above, missing = _dependencies(ends, refs, locations, seed)
    added = np.zeros(len(ends), np.int64)
    for group in range(len(ends)):
        at, hops = group, 0
        while above[at] >= 0 and hops <= MAX_HOPS:
            added[group] += missing[at]
            at = above[at]
            hops += 1
        if hops > MAX_HOPS:
            added[group] = 0
    offsets = samples[:, 0].copy()
    gained = 0
    position = 0
    for sample in range(len(samples) - 1):
        if position < len(selected) and selected[position] == sample:
            if groups[position] >= 0:
                gained += added[groups[position]]
            position += 1
        offsets[sample + 1] += gained
    longer = np.empty(len(refs) + gained, np.int64)
    position = 0
    for sample in range(len(samples) - 1):
        target = offsets[sample]
        for index in range(samples[sample, 0], samples[sample + 1, 0]):
            longer[target] = refs[index]
            target += 1
        if position < len(selected) and selected[position] == sample:
            at = groups[position]
            while target < offsets[sample + 1]:
                last = ends[above[at]]
                for index in range(last - missing[at], last):
                    longer[target] = refs[index]
                    target += 1
                at = above[at]
            position += 1
    return longer, offsets


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    raw = np.frombuffer(b"f[go.shape.int]", np.uint8)
    without_type_parameters(raw, np.array([[0, 15]]), np.zeros((1, 5), np.int64))
    selected, refs = np.zeros(1, np.int64), np.zeros(30, np.int64)
    samples = np.array([[0, 0, 0], [30, 1, 0]])
    may_be_cut(raw, np.array([[0, 15]]), np.zeros((1, 2), np.int64), selected, samples)
    repair_stacks(selected, samples, refs, np.zeros((1, 2), np.uint64), np.uint64(1))
