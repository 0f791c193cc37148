"""Deduplicates repeated warnings, for example during a Redis outage. The first is shown, and repeats are
only counted.
"""

import re
from dataclasses import dataclass

#: The interval between summaries of a repeated warning.
WINDOW_SECONDS = 60.0
#: Maximum number of distinct warnings tracked. Further ones are always shown.
_MAX_SHAPES = 200
_MAX_SUMMARY_CHARS = 160
#: Matches a warning or error in the console format of :mod:`phlareweb.server.config.logs`. JSON logs are never
#: deduplicated.
_WARNING = re.compile(rb"[\d:.]+ (?:WARNING|ERROR) +(.+)", re.DOTALL)
_NUMBERS = re.compile(rb"\d+")


@dataclass(slots=True)
class _Occurrences:
    text: str
    since: float
    more: int = 0


class LogDeduplicator:
    """Detects repeated log lines, ignoring the numbers in them."""

    def __init__(self) -> None:
        self._seen: dict[bytes, _Occurrences] = {}

    def is_new(self, line: bytes, now: float) -> bool:
        """Return whether to show a line. Suppressed lines are counted."""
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
        """Return a summary for each repeated warning whose window has ended."""
        over = [shape for shape, seen in self._seen.items() if now - seen.since >= WINDOW_SECONDS]
        messages = []
        for shape in over:
            seen = self._seen[shape]
            if not seen.more:
                del self._seen[shape]
                continue
            messages.append(f"{seen.more} more in {now - seen.since:.0f} s like: {seen.text}")
            seen.since, seen.more = now, 0
        return messages
