"""Parses folded stacks: one stack per line, from root to leaf, with frames separated by semicolons.

In the *groups* format each line ends with a count; in the *lines* format each line counts once. Frame names are used
verbatim. As in the FlameGraph scripts, the parser ignores trailing semicolons, whitespace around a line, and whitespace
before the count.
"""

import io
import re
from collections.abc import Callable, Iterator
from functools import cache

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.stack_tree import StackTree

_SHOWN_BYTES = 100
#: Maximum number of digits of an int64.
_MAX_DIGITS = 19
_BEFORE_COUNT = b" \t;"

#: Matches an integer, which may be written as a float (``12.0``).
_WHOLE = re.compile(rb"([0-9]{1,19})(?:\.0*)?")
_FRACTION = re.compile(rb"[0-9]*\.[0-9]+")
#: Matches a count that is directly followed by a name. Numbers with a unit and hexadecimal numbers do not match.
_RUN_ON = re.compile(
    rb"[ \t][0-9]+(?=[a-z_<\[{(/\\])(?!x[0-9a-f]|(?:[num]?s|min|h|[kmg]i?b?|th|st|nd|rd)\b)", re.IGNORECASE
)


def read_groups(data: bytes, tree: StackTree, factor: int) -> None:
    """Add each line's count, multiplied by ``factor``, to its stack. Raises ConversionError if a line has no count."""
    node_of = _node_finder(tree)
    for number, stack, count in counted_lines(data):
        if count is None:
            raise malformed(f"line {number} has no count; if no line has one, send format=lines")
        tree.add(node_of(stack), count * factor)


def read_lines(data: bytes, tree: StackTree, factor: int) -> None:
    """Add ``factor`` to the stack of each line."""
    node_of = _node_finder(tree)
    for _, line in lines_of(data):
        tree.add(node_of(line), factor)


def lines_of(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the 1-based line number and the stripped text of each non-blank line."""
    for number, line in enumerate(io.BytesIO(data), 1):
        stripped = line.strip()
        if stripped:
            yield number, stripped


def counted_lines(data: bytes, comment: bytes = b"") -> Iterator[tuple[int, bytes, int | None]]:
    """Yield (line number, stack, count) for each line that does not start with ``comment``.

    The count is None for a single-word line. Raises ConversionError if a line with several words does not end in a
    count, or if the newlines between stacks are missing.
    """
    if b"\n" not in data:
        _check_missing_newlines(data)
    for number, line in lines_of(data):
        if comment and line.startswith(comment):
            continue
        stack, blank, count = line.rpartition(b" ")
        if blank and count.isdigit() and len(count) <= _MAX_DIGITS:
            yield number, stack.rstrip(_BEFORE_COUNT), int(count)
        elif line.isdigit() and len(line) <= _MAX_DIGITS:
            yield number, b"", int(line)
        elif len(line.split(None, 1)) == 1:
            yield number, line, None
        else:
            yield number, *_split_count(number, line)


def _split_count(number: int, line: bytes) -> tuple[bytes, int]:
    """Split a line into its stack and its count. This slow path accepts any whitespace, and counts such as ``12.0``."""
    stack, count = line.rsplit(None, 1)
    whole = _WHOLE.fullmatch(count)
    if not whole:
        shown = count[:_SHOWN_BYTES].decode("utf-8", "replace")
        hint = ": counts must be whole numbers; round the value, or choose a smaller unit"
        raise malformed(
            f"line {number} ends in {shown!r}, which is not a count{hint if _FRACTION.fullmatch(count) else ''}"
        )
    return stack.rstrip(_BEFORE_COUNT), int(whole[1])


def _check_missing_newlines(line: bytes) -> None:
    found = _RUN_ON.search(line)
    # If there are semicolons on only one side, the number is part of a frame name.
    if found and (b";" in line[: found.start()]) == (b";" in line[found.end() :]):
        raise malformed(
            f"line breaks are missing: {found[0].strip().decode()!r} is followed by another stack; with "
            "curl, use --data-binary instead of -d"
        )


def _node_finder(tree: StackTree) -> Callable[[bytes], int]:
    """Return a function that gives the tree node of a stack. It has caches, because files repeat stacks and frames."""
    frame_of = cache(tree.frame)
    return cache(lambda stack: tree.stack(map(frame_of, stack.decode().split(";"))))
