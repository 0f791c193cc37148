"""Folded stacks: a line a stack, from the root to the leaf, frames joined by semicolons.

*Groups* end with a count; *lines* are counted by how often they occur. Names are taken as written. What belongs to none
is what FlameGraph's scripts take for none either: blanks around a line and before its count, semicolons at its end.
"""

from __future__ import annotations

import io
import re
from collections.abc import Iterator

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.stack_tree import ROOT, StackTree

_SHOWN_BYTES = 100
#: Most digits of an int64.
_MAX_DIGITS = 19
_BEFORE_COUNT = b" \t;"

#: A whole number, also as programs write it that count in fractions.
_WHOLE = re.compile(rb"([0-9]{1,19})(?:\.0*)?")
_FRACTION = re.compile(rb"[0-9]*\.[0-9]+")
#: A count that a name follows at once. A number with a unit or in base 16 is none.
_RUN_ON = re.compile(
    rb"[ \t][0-9]+(?=[a-z_<\[{(/\\])(?!x[0-9a-f]|(?:[num]?s|min|h|[kmg]i?b?|th|st|nd|rd)\b)", re.IGNORECASE
)


def read_groups(data: bytes, tree: StackTree, factor: int) -> None:
    """Add each line's count times ``factor`` to its stack; lines of one word are skipped.

    Refuses a line that ends in anything but a count, and text of nothing but single words.
    """
    nodes: dict[bytes, int] = {}
    skipped = 0
    for number, stack, count in counted_lines(data):
        if count is None:
            skipped = number
        else:
            tree.add(_node(tree, stack, nodes), count * factor)
    if skipped and not nodes:
        raise malformed(f"no line ends in a count, and line {skipped} is a single word")


def read_lines(data: bytes, tree: StackTree, factor: int) -> None:
    """Add ``factor`` to the stack of each line."""
    nodes: dict[bytes, int] = {}
    for _, line in lines_of(data):
        tree.add(_node(tree, line, nodes), factor)


def lines_of(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield each line that is not blank, without the blanks around it, and its number from 1."""
    for number, line in enumerate(io.BytesIO(data), 1):
        stripped = line.strip()
        if stripped:
            yield number, stripped


def counted_lines(data: bytes, comment: bytes = b"") -> Iterator[tuple[int, bytes, int | None]]:
    """Yield number, stack and count of each line that does not begin with ``comment``; a single word has no count.

    Refuses a line that ends in something else, and stacks that follow each other without an end of line.
    """
    if b"\n" not in data:
        _refuse_run_on(data)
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
            yield number, *_counted(number, line)


def _counted(number: int, line: bytes) -> tuple[bytes, int]:
    """Return stack and count of a line where another blank is between them, or more than digits is in the count."""
    stack, count = line.rsplit(None, 1)
    whole = _WHOLE.fullmatch(count)
    if not whole:
        shown = count[:_SHOWN_BYTES].decode("utf-8", "replace")
        hint = ": stacks are counted in whole numbers; round it, or choose a smaller unit"
        raise malformed(
            f"line {number} ends in {shown!r}, which is not a count{hint if _FRACTION.fullmatch(count) else ''}"
        )
    return stack.rstrip(_BEFORE_COUNT), int(whole[1])


def _refuse_run_on(line: bytes) -> None:
    found = _RUN_ON.search(line)
    # A number inside a name has the stack on one side of it only.
    if found and (b";" in line[: found.start()]) == (b";" in line[found.end() :]):
        raise malformed(
            f"the ends of the lines are missing: {found[0].strip().decode()!r} is followed by another stack; "
            "curl sends them with --data-binary, not with -d"
        )


def _node(tree: StackTree, stack: bytes, nodes: dict[bytes, int]) -> int:
    """Return the node of a stack; ``nodes`` are those of stacks that were met before, because files repeat them."""
    node = nodes.get(stack)
    if node is None:
        node = ROOT
        for name in stack.decode().split(";"):
            node = tree.child(node, tree.frame(name))
        nodes[stack] = node
    return node
