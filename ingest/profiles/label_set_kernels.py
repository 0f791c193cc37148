"""Kernels that encode and digest the label sets of a profile, see :mod:`ingest.profiles.labels.sample_labels`."""

from typing import Any

import numpy as np

from ingest.jit.byte_copy import copy_bytes
from ingest.jit.decorators import kernel
from ingest.jit.leaf import leaf
from ingest.profiles.pprof.digest_kernels import SEED_HI, SEED_LO, absorb_hi, absorb_lo, finish
from ingest.profiles.stacks.columns import I64, U8, U64

#: Indices into the summary of the label sets: the most labels in a set, the bytes of the longest value, and whether a
#: set has a name twice.
MAX_LABELS, LONGEST_VALUE, HAS_REPEATED_NAME = range(3)
SUMMARY_SIZE = 3
#: The most distinct label names per profile. They are sorted by insertion.
MAX_NAMES = 256

_TEXT, _SET = 0xFF, 0xFE
_UNSEEN, _RESERVED = -1, -2


@leaf
@kernel
def _order(raw: U8, strings: I64, left: int, right: int) -> Any:
    """Compare two strings. The result is negative if the left one sorts first, and 0 if they are equal."""
    for at in range(min(strings[left, 1], strings[right, 1])):
        difference = np.int64(raw[strings[left, 0] + at]) - np.int64(raw[strings[right, 0] + at])
        if difference != 0:
            return difference
    return strings[left, 1] - strings[right, 1]


@leaf
@kernel
def _rank_names(
    raw: U8, strings: I64, digests: U64, reserved: U64, samples: I64, labels: I64, members: I64, rank: I64, names: I64
) -> int:
    """Write the sorted label names to ``names``, and the position of each to ``rank``. Return their number, or -1."""
    count = 0
    for sample in members:
        for row in range(samples[sample, 2], samples[sample + 1, 2]):
            key = labels[row, 0]
            if labels[row, 1] == 0 or rank[key] != _UNSEEN:
                continue
            for index in range(len(reserved)):
                if digests[key, 0] == reserved[index, 0] and digests[key, 1] == reserved[index, 1]:
                    rank[key] = _RESERVED
            if rank[key] == _RESERVED:
                continue
            if count == len(names):
                return -1
            at = count
            while at > 0 and _order(raw, strings, key, names[at - 1]) < 0:
                names[at] = names[at - 1]
                rank[names[at]] = at
                at -= 1
            names[at], rank[key] = key, at
            count += 1
    return count


@leaf
@kernel
def _append_sets(samples: I64, labels: I64, members: I64, rank: I64, texts: I64, used: int, summary: I64) -> int:
    """Append -1 and the sorted names and values of each member's labels to ``texts``. Return the used length."""
    for sample in members:
        texts[used] = -1
        used += 1
        first = used
        for row in range(samples[sample, 2], samples[sample + 1, 2]):
            key = labels[row, 0]
            if labels[row, 1] == 0 or rank[key] == _RESERVED:
                continue
            at = used
            while at > first and rank[texts[at - 2]] > rank[key]:
                texts[at], texts[at + 1] = texts[at - 2], texts[at - 1]
                at -= 2
            summary[HAS_REPEATED_NAME] |= at > first and texts[at - 2] == key
            texts[at], texts[at + 1] = key, labels[row, 1]
            used += 2
        summary[MAX_LABELS] = max(summary[MAX_LABELS], (used - first) // 2)
    return used


@kernel
def encode_label_sets(
    raw: U8, strings: I64, digests: U64, reserved: U64, samples: I64, labels: I64, members: I64, prefix: I64,
    summary: I64,
) -> U8:  # fmt: skip
    """Encode the strings in ``prefix``, the label names, and the labels of each sample in ``members``, as label sets.

    Names are sorted, and those in ``reserved`` are omitted. ``summary`` (int64[SUMMARY_SIZE]) must be zeroed. The
    result is empty if the profile has more than ``MAX_NAMES`` names.
    """
    rank, names = np.full(len(strings), _UNSEEN, np.int64), np.empty(MAX_NAMES, np.int64)
    count = _rank_names(raw, strings, digests, reserved, samples, labels, members, rank, names)
    if count < 0:
        return np.empty(0, np.uint8)
    texts = np.empty(len(prefix) + 1 + count + len(members) + 2 * len(labels), np.int64)
    for index in range(len(prefix)):
        texts[index] = prefix[index]
    texts[len(prefix)] = -1
    for index in range(count):
        texts[len(prefix) + 1 + index] = names[index]
    used = _append_sets(samples, labels, members, rank, texts, len(prefix) + 1 + count, summary)
    for row in range(len(labels)):
        if rank[labels[row, 0]] >= 0:
            summary[LONGEST_VALUE] = max(summary[LONGEST_VALUE], strings[labels[row, 1], 1])
    size = used
    for index in range(used):
        size += strings[texts[index], 1] if texts[index] >= 0 else 0
    out = np.empty(size, np.uint8)
    at = 0
    for index in range(used):
        text = texts[index]
        out[at] = _TEXT if text >= 0 else _SET
        at += 1
        if text >= 0:
            copy_bytes(out, at, raw, strings[text, 0], strings[text, 1])
            at += strings[text, 1]
    return out


@leaf
@kernel
def digest_label_sets(encoded: U8, groups: U64) -> Any:
    """Return the two lanes of a digest over all label sets and their samples. It does not depend on their order.

    encoded: read-only. groups: one row per label set, whose last two columns are the digest of the set's samples.
    """
    sum_hi = sum_lo = np.uint64(0)
    at = 0
    for group in range(len(groups)):
        hi, lo, word = SEED_HI, SEED_LO, np.uint64(0)
        start = at
        while at < len(encoded) and encoded[at] != _SET:
            word = word << np.uint64(8) | np.uint64(encoded[at])
            at += 1
            if (at - start) & 7 == 0:
                hi, lo = absorb_hi(hi, word), absorb_lo(lo, word)
        size = np.uint64(at - start)
        sum_hi += finish(absorb_hi(absorb_hi(absorb_hi(hi, word), size), groups[group, -2]))
        sum_lo += finish(absorb_lo(absorb_lo(absorb_lo(lo, word), size), groups[group, -1]))
        at += 1
    return sum_hi, sum_lo


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    raw, table, digests = np.frombuffer(b"\xff", np.uint8), np.zeros((0, 2), np.int64), np.zeros((0, 2), np.uint64)
    column = np.zeros(0, np.int64)
    encode_label_sets(raw, table, digests, digests, table, table, column, column, np.zeros(SUMMARY_SIZE, np.int64))
    digest_label_sets(raw, digests)
