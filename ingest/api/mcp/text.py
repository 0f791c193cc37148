"""Builds the text of a tool result within a size limit, and notes what was omitted.

The size is limited because text uses up a model's context window and costs money.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

#: Default, minimum and maximum size of a result. A model token is about four bytes.
DEFAULT_BYTES, MIN_BYTES, MAX_BYTES = 4000, 1000, 32_000
#: Longer names are shortened in the middle with ``CUT``. Tools accept the shortened form as an argument.
_NAME_CHARS = 200
CUT = "…"
#: Space reserved for the note about omitted lines.
_NOTE_BYTES = 120


@dataclass(slots=True)
class TextBuilder:
    """Collects the lines of a tool result."""

    link: str = ""  #: URL of the page that shows the same data
    lines: list[str] = field(default_factory=list)  #: most important first

    def add(self, *lines: str) -> None:
        """Append lines. If the result is too long, lines are dropped from the end."""
        self.lines.extend(lines)

    def text(self, max_bytes: int) -> str:
        """Return the result in at most ``max_bytes`` of UTF-8."""
        end = f"\nPage for people: {self.link}" if self.link else ""
        if len(end.encode()) > max_bytes // 2:
            end = ""  # the results are more useful to a model than a very long link
        whole = "\n".join(self.lines) + end
        if len(whole.encode()) <= max_bytes:
            return whole
        budget_bytes = max_bytes - len(end.encode()) - _NOTE_BYTES
        count = _fitting(self.lines, budget_bytes)
        more = f"max_bytes={min(MAX_BYTES, 2 * max_bytes)} shows more" if max_bytes < MAX_BYTES else "narrow the query"
        return "\n".join(self.lines[:count]) + f"\n({len(self.lines) - count} lines left out; {more}.)" + end


def _fitting(lines: Sequence[str], budget_bytes: int) -> int:
    """Return how many leading lines fit in ``budget_bytes``."""
    for number, line in enumerate(lines):
        budget_bytes -= len(line.encode()) + 1
        if budget_bytes < 0:
            return number
    return len(lines)


def one_line(text: str, most_chars: int = _NAME_CHARS) -> str:
    """Escape untrusted text and shorten it to one line, so that the text cannot add fake lines to a tool result."""
    clean = "".join(character if character.isprintable() else f"\\x{ord(character):02x}" for character in text)
    if len(clean) <= most_chars:
        return clean
    half = (most_chars - 1) // 2
    return f"{clean[:half]}{CUT}{clean[-half:]}"
