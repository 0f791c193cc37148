"""Unpacks the byte planes of a record body into words, and validates the column invariants in the same call.

``widths`` are the lengths of all columns in order, see :class:`~ingest.profiles.record.record_columns.Counts`.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.jit.leaf import leaf
from ingest.profiles.stacks.columns import U8, U32, U64

#: Error messages, indexed by the result of :func:`unpack_words`. Index 0 means no error.
FAULTS = (
    "",
    "string offsets do not rise from 0 to the end of the strings",
    "line offsets do not rise from 0 to the last line",
    "a string index is out of range",
    "a mapping index is out of range",
    "a function index is out of range",
    "a location index is out of range",
    "a location's is_folded flag is neither 0 nor 1",
    "string 0 is not empty",
    "mapping 0 is not the unknown mapping",
    "node 0 is not the root",
    "a node comes before its parent",
    "a sample's node index is out of range",
    "the sizes of the groups do not add up to the column lengths",
    "a group has span ids for only some of its samples",
    "the samples of a group are not in the order of their nodes",
)


@kernel
def _rises(offsets: Any, total: Any) -> bool:
    fallen = offsets[0] != 0 or offsets[-1] != total
    for i in range(1, len(offsets)):
        fallen |= offsets[i] < offsets[i - 1]
    return not fallen


@kernel
def _below(indexes: Any, bound: Any) -> Any:
    highest = np.int64(-1)
    for index in indexes:
        highest = max(highest, np.int64(index))
    return highest < bound


@kernel
def _group_fault(sample_node: U32, group_counts: U32, widths: Any) -> int:
    """Validate the groups and return an index into ``FAULTS``. Stack profile records have values but no groups."""
    first, references, values, spans = np.int64(0), np.int64(0), np.int64(0), np.int64(0)
    partly = fallen = False
    for at in range(0, len(group_counts), 4):
        labels, types = np.int64(group_counts[at]), np.int64(group_counts[at + 1])
        samples, with_span = np.int64(group_counts[at + 2]), np.int64(group_counts[at + 3])
        if first + samples > len(sample_node):
            return 13
        references += 2 * (labels + types + 1)
        values += types * samples
        spans += with_span
        partly |= with_span != 0 and with_span != samples
        for i in range(first + 1, first + samples):
            fallen |= sample_node[i] < sample_node[i - 1]
        first += samples
    if first != len(sample_node) or references != widths[25] or spans != widths[9]:
        return 13
    if len(group_counts) > 0 and values != widths[8]:
        return 13
    if partly:
        return 14
    return 15 if fallen else 0


@leaf
@kernel
def unpack_words(body: U8, widths: Any, words: U64, halves: U32) -> int:
    """Fill ``words`` and ``halves`` with the 8-byte and 4-byte columns. Return an index into ``FAULTS``, 0 if valid."""
    count = len(words)
    a, b, c, d = body[:count], body[count:], body[2 * count :], body[3 * count :]
    e, f, g, h = body[4 * count :], body[5 * count :], body[6 * count :], body[7 * count :]
    for i in range(count):
        low = np.uint32(a[i]) | np.uint32(b[i]) << 8 | np.uint32(c[i]) << 16 | np.uint32(d[i]) << 24
        high = np.uint32(e[i]) | np.uint32(f[i]) << 8 | np.uint32(g[i]) << 16 | np.uint32(h[i]) << 24
        words[i] = np.uint64(low) | np.uint64(high) << np.uint64(32)
    body, count = body[8 * count :], len(halves)
    a, b, c, d = body[:count], body[count:], body[2 * count :], body[3 * count :]
    for i in range(count):
        halves[i] = np.uint32(a[i]) | np.uint32(b[i]) << 8 | np.uint32(c[i]) << 16 | np.uint32(d[i]) << 24

    strings, locations, functions, lines, mappings = widths[0] - 1, widths[1] - 1, widths[2], widths[3], widths[4]
    nodes, string_bytes = widths[20], widths[26]
    offsets = words.view(np.int64)
    if not _rises(offsets[: strings + 1], string_bytes):
        return 1
    if not _rises(offsets[strings + 1 : strings + locations + 2], lines):
        return 2
    at = 3 * functions + 2 * mappings
    mapping_flags = halves[at : at + mappings]
    if not _below(halves[:at], strings):
        return 3
    at += mappings
    if not _below(halves[at : at + locations], mappings):
        return 4
    at += locations
    if not _below(halves[at : at + lines], functions):
        return 5
    at += lines
    parent, location, sample_node = halves[at : at + nodes], halves[at + nodes :], halves[at + 2 * nodes :]
    if not _below(location[1:nodes], locations):
        return 6
    if not _below(body[4 * count + string_bytes :][:locations], 2):
        return 7
    if offsets[1] != 0:
        return 8
    first = strings + locations + 2 + functions + lines
    files = 3 * functions
    if (
        words[first] | words[first + mappings] | words[first + 2 * mappings]
        or halves[files] | halves[files + mappings] | mapping_flags[0]
    ):
        return 9
    if parent[0] | location[0]:
        return 10
    early = False
    for i in range(1, nodes):
        early |= parent[i] >= i
    if early:
        return 11
    sample_node = sample_node[: widths[22]]
    if not _below(sample_node, nodes):
        return 12
    return _group_fault(sample_node, halves[len(halves) - widths[25] - widths[24] - widths[23] :][: widths[23]], widths)


def warm_up() -> None:
    """Compile the kernels by running them on the body of an empty profile."""
    widths = (2, 1, 0, 0, 1, 1, 1, 0, 0, 0, 0, 0) + (0, 0, 0, 1, 1, 1, 0, 0, 1, 1, 0, 0, 0, 0) + (0,) * 4
    unpack_words(np.zeros(8 * 6 + 4 * 5, np.uint8), widths, np.zeros(6, np.uint64), np.zeros(5, np.uint32))
