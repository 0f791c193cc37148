"""Warnings that many processes write again and again, such as while Redis is away: shown once, then counted."""

from __future__ import annotations

import re
from dataclasses import dataclass

#: How long a warning is counted before it is told how often it came.
WINDOW_SECONDS = 60.0
#: Warnings counted at once; beyond it all are shown.
_MAX_SHAPES = 200
_MAX_SUMMARY_CHARS = 160
#: A line for people, as :mod:`phlareweb.logs` writes it: its time says nothing of what it is. Machines get every line.
_WARNING = re.compile(rb"[\d:.]+ (?:WARNING|ERROR) +(.+)", re.DOTALL)
_NUMBERS = re.compile(rb"\d+")


@dataclass(slots=True)
class _Occurrences:
    text: str
    since: float
    more: int = 0


class LogDeduplicator:
    """Finds lines that are the same but for their numbers; the clock is a parameter."""

    def __init__(self) -> None:
        self._seen: dict[bytes, _Occurrences] = {}

    def is_new(self, line: bytes, now: float) -> bool:
        """Return whether to show a line; a hidden one is counted."""
        found = _WARNING.match(line)
        if found is None:
            return True
        shape = _NUMBERS.sub(b"", found[1])
        seen = self._seen.get(shape)
        if seen is not None:
            seen.more += 1
            return False
        if len(self._seen) < _MAX_SHAPES:
            self._seen[shape] = _Occurrences(found[1].decode("utf-8", "replace")[:_MAX_SUMMARY_CHARS], now)
        return True

    def summaries(self, now: float) -> list[str]:
        """Return a sentence for each warning that came again in the time that is over now."""
        over = [shape for shape, seen in self._seen.items() if now - seen.since >= WINDOW_SECONDS]
        sentences = []
        for shape in over:
            seen = self._seen[shape]
            if not seen.more:
                del self._seen[shape]
                continue
            sentences.append(f"{seen.more} more in {now - seen.since:.0f} s like: {seen.text}")
            seen.since, seen.more = now, 0
        return sentences
