"""Answers as text for a model: never larger than was asked for, and they say what was left out."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

#: Bytes of an answer unless more or fewer are asked for, and the bounds of that. A token is some four bytes.
DEFAULT_BYTES, LEAST_BYTES, MOST_BYTES = 4000, 1000, 32_000
#: Characters of a name that are shown. What is cut from its middle leaves a mark, which stands for it in a question.
_NAME_CHARS = 200
CUT = "…"
#: Bytes of the sentence about what was left out.
_NOTE_BYTES = 120


@dataclass(slots=True)
class TextBuilder:
    """An answer while it is put together."""

    link: str = ""  #: of the page that shows a person the same
    lines: list[str] = field(default_factory=list)  #: what matters most first

    def add(self, *lines: str) -> None:
        """Add lines, each of which may be left out with all that follow it."""
        self.lines.extend(lines)

    def text(self, max_bytes: int) -> str:
        """Return the answer in at most ``max_bytes`` of UTF-8."""
        end = f"\nPage for people: {self.link}" if self.link else ""
        if len(end.encode()) > max_bytes // 2:
            end = ""  # a selector of this length says less to a model than what it found
        whole = "\n".join(self.lines) + end
        if len(whole.encode()) <= max_bytes:
            return whole
        room = max_bytes - len(end.encode()) - _NOTE_BYTES
        kept = _fitting(self.lines, room)
        more = (
            f"max_bytes={min(MOST_BYTES, 2 * max_bytes)} shows more" if max_bytes < MOST_BYTES else "narrow the query"
        )
        return "\n".join(self.lines[:kept]) + f"\n({len(self.lines) - kept} lines left out; {more}.)" + end


def _fitting(lines: Sequence[str], room: int) -> int:
    """Return the number of lines that fit into so many bytes."""
    for number, line in enumerate(lines):
        room -= len(line.encode()) + 1
        if room < 0:
            return number
    return len(lines)


def shown(text: str, most_chars: int = _NAME_CHARS) -> str:
    """Return a text of somebody else on one line: it cannot pass for a line of the answer."""
    clean = "".join(one if one.isprintable() else f"\\x{ord(one):02x}" for one in text)
    if len(clean) <= most_chars:
        return clean
    half = (most_chars - 1) // 2
    return f"{clean[:half]}{CUT}{clean[-half:]}"
