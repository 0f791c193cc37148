"""The kernel that guesses the language of a profile from its strings."""

import numpy as np

from ingest.jit.decorators import kernel
from ingest.jit.leaf import leaf
from ingest.profiles.stacks.columns import I64, U8

_DOT = 0x2E


@leaf
@kernel
def _count_matches(raw: U8, start: int, size: int, marks: U8, offsets: I64, at_end: bool, counts: I64) -> None:
    """Increment ``counts[m]`` for each pattern m that is a prefix of the string, or a suffix if ``at_end`` is set."""
    for mark in range(len(counts)):
        first = offsets[mark]
        length = offsets[mark + 1] - first
        if length > size:
            continue
        at = start + size - length if at_end else start
        index = 0
        while index < length and raw[at + index] == marks[first + index]:
            index += 1
        if index == length:
            counts[mark] += 1


@kernel
def likely_language(
    raw: U8,
    strings: I64,
    suffixes: U8,
    suffix_offsets: I64,
    suffix_languages: I64,
    prefixes: U8,
    prefix_offsets: I64,
    prefix_languages: I64,
) -> int:
    """Return the language whose suffixes and prefixes match the most strings, or -1 if none match.

    strings: int64[S, 2], offsets and lengths in ``raw``. Suffix ``m`` is ``suffixes[suffix_offsets[m]:suffix_offsets[m
    + 1]]``; it starts with a dot and has at most 6 bytes. Prefixes are laid out the same way. In a tie, the lowest
    language index wins.
    """
    suffix_counts = np.zeros(len(suffix_languages), np.int64)
    prefix_counts = np.zeros(len(prefix_languages), np.int64)
    begins = np.zeros(256, np.uint8)
    for mark in range(len(prefix_counts)):
        begins[prefixes[prefix_offsets[mark]]] = 1
    for row in range(len(strings)):
        start, size = strings[row, 0], strings[row, 1]
        if size < 3:
            continue
        if begins[raw[start]]:
            _count_matches(raw, start, size, prefixes, prefix_offsets, False, prefix_counts)
        for back in range(3, min(size, 6) + 1):
            if raw[start + size - back] == _DOT:
                _count_matches(raw, start, size, suffixes, suffix_offsets, True, suffix_counts)
                break
    votes = np.zeros(1 + max(suffix_languages.max(), prefix_languages.max()), np.int64)
    for mark in range(len(suffix_counts)):
        votes[suffix_languages[mark]] += suffix_counts[mark]
    for mark in range(len(prefix_counts)):
        votes[prefix_languages[mark]] += prefix_counts[mark]
    likely = int(np.argmax(votes))
    return likely if votes[likely] > 0 else -1


def warm_up() -> None:
    """Compile the kernel for the dtypes used in production."""
    raw = np.frombuffer(b"a.go", np.uint8)
    marks, offsets, languages = raw.copy(), np.array([0, 4]), np.zeros(1, np.int64)
    likely_language(raw, np.array([[0, 4]]), marks, offsets, languages, marks, offsets, languages)
