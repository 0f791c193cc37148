"""Splits a line into its costly expressions."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from phlareweb.agent import schemas
from phlareweb.agent.decoding.line_tables import ColumnRange
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.source_files import SourceFile

#: About ten samples.
_MIN_LINE_NS: Final = 100_000_000
_MIN_SHARE: Final = 0.05
_MAX_EXPRESSIONS: Final = 5
#: Only the largest lines are split, and only so many are tracked until the end.
_MAX_SAVED_LINES, _MAX_LINES = 100, 10_000

#: A file and a line number.
LineKey = tuple[str, int]


class Expression(NamedTuple):
    """A part of a line. Its share is without the listed expressions inside it, which its text has as ``…``."""

    text: str
    share: float  #: of the line's CPU time and waiting


class ExpressionTimes:
    """The times of all processes of a run, by line and columns."""

    def __init__(self) -> None:
        self._lines: defaultdict[LineKey, Counter[ColumnRange]] = defaultdict(Counter)

    def add(self, profiles: Iterable[ProcessProfile]) -> None:
        """Add the profiles that have expressions, and ignore the others."""
        for profile in profiles:
            for (stack, _), (time_ns, *_) in profile.samples.items() if profile.schema == schemas.EXPRESSIONS else ():
                (_, file, line), (_, _, start), (_, _, end) = stack
                self._lines[file, line][ColumnRange(start, end)] += time_ns
        if len(self._lines) > _MAX_LINES:
            self._lines = defaultdict(Counter, self._largest(self._lines, _MAX_LINES // 2))

    def split_lines(self, source_file: Callable[[str], SourceFile | None]) -> dict[LineKey, list[Expression]]:
        """Return the expressions of the largest lines that have samples in more than one part."""
        with_several = {key: times for key, times in self._lines.items() if len(times) > 1}
        found = {}
        for (path, line), times in self._largest(with_several, _MAX_SAVED_LINES):
            if times.total() >= _MIN_LINE_NS and (file := source_file(path)) is not None:
                text = file.line(line)
                comprehensions = file.comprehensions_in(line) if " for " in text else []
                expressions = split_line(text, times, comprehensions)
                if any(expression.text != text.strip() for expression in expressions):
                    found[path, line] = expressions
        return found

    @staticmethod
    def _largest(
        lines: Mapping[LineKey, Counter[ColumnRange]], limit: int
    ) -> list[tuple[LineKey, Counter[ColumnRange]]]:
        return sorted(lines.items(), key=lambda item: -item[1].total())[:limit]


def split_line(text: str, times: Counter[ColumnRange], comprehensions: Sequence[tuple[int, int]]) -> list[Expression]:
    """Return the costly expressions of a line, the largest first.

    An inlined comprehension is many cheap instructions, so each of ``comprehensions`` counts as one expression.
    """
    merged: Counter[ColumnRange] = Counter()
    wholes = sorted(map(ColumnRange._make, comprehensions), key=lambda whole: whole.start - whole.end)
    for columns, time_ns in times.items():
        merged[next((whole for whole in wholes if whole.contains(columns)), columns)] += time_ns
    costly, encoded = _costly(merged), text.encode()
    worded = (Expression(_text_of(encoded, columns, costly), merged[columns] / merged.total()) for columns in costly)
    return [expression for expression in worded if expression.text]


def _costly(times: Counter[ColumnRange]) -> list[ColumnRange]:
    min_ns = max(_MIN_SHARE * times.total(), 1)
    return [columns for columns, time_ns in times.most_common(_MAX_EXPRESSIONS) if time_ns >= min_ns]


def _text_of(line: bytes, columns: ColumnRange, listed: Sequence[ColumnRange]) -> str:
    parts, position = [], columns.start
    for inner in sorted(listed, key=lambda inner: (inner.start, -inner.end)):
        if inner != columns and columns.contains(inner) and inner.start >= position:
            parts.append(line[position : inner.start])
            position = inner.end
    parts.append(line[position : columns.end])
    if columns.end > len(line) >= position:  # it continues on the next line
        parts.append(b"")
    return "…".join(part.decode(errors="replace") for part in parts).strip()
