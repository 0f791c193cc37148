"""Reads the Prometheus project's test scripts: series to load, queries, and expected results."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np

from ingest.metrics.histograms import CUSTOM
from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher, parse_selector
from ingest.promql.evaluate import Range
from ingest.promql.series import STALE, Labels, Series
from tests.support.promql.histograms import Histogram, table_of

_EVAL = re.compile(r"(eval|eval_fail)\s+(?:instant at (\S+)|range from (\S+) to (\S+) step (\S+))\s+(.*)")
_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h|d|w|y)")
_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000, "y": 31_536_000_000}
_NUMBER = r"[+-]?(?:\d+\.?\d*(?:[eE][+-]?\d+)?|\.\d+(?:[eE][+-]?\d+)?|[iI]nf|[nN]a[nN])"
_REPEATED = re.compile(rf"(_|stale|{_NUMBER})(?:([+-])({_NUMBER}))?(?:x(\d+))?")
_NATIVE = re.compile(r"(\{\{.*?\}\})(?:([+-])(\{\{.*?\}\}))?(?:x(\d+))?")

Point = float | Histogram


def milliseconds(text: str) -> int:
    """Return a duration; a bare number is in seconds."""
    parts = _DURATION.findall(text)
    return round(sum(float(size) * _MS[unit] for size, unit in parts) if parts else 1000 * float(text))


def points(text: str) -> list[Point | None]:
    """Parse the values of a series line. A missing sample is None."""
    found: list[Point | None] = []
    for match in re.finditer(rf"{_NATIVE.pattern}|\S+", text):
        token, (first, sign, change, times) = match[0], match.groups()
        if first:
            found.append(last := Histogram.parse(first))
            for _ in range(int(times or 0)):
                found.append(last := last.plus(Histogram.parse(change), float(f"{sign}1")) if change else last)
            continue
        parts = _REPEATED.fullmatch(token)
        assert parts is not None, token
        first, sign, change, times = parts.groups()
        count = int(times or 0) + (first != "_" or not times)
        if first == "_":
            found += [None] * count
        elif first == "stale":
            found += [float(np.uint64(STALE).view(np.float64))] * count
        else:
            step = float(change or 0) * (-1 if sign == "-" else 1)
            found += [float(first) + index * step if step else float(first) for index in range(count)]
    return found


def labelled(line: str) -> tuple[Labels, str]:
    """Split a line into the labels of a series and what follows them."""
    end, is_quoted = 0, False
    for end, character in enumerate(line):
        if character == '"' and line[end - 1] != "\\":
            is_quoted = not is_quoted
        if not is_quoted and (character == "}" or (character in " \t" and "{" not in line[:end])):
            break
    name = line[: end + 1].strip()
    if name.startswith("{") and not line[: end + 1].strip("{} \t"):
        return (), line[end + 1 :]
    matchers = parse_selector(name)
    assert isinstance(matchers, tuple), (line, matchers)
    return tuple(sorted((one.name, one.value) for one in matchers if one.value)), line[end + 1 :]


@dataclass
class LoadedSeries:
    """The series of a script, as a source for queries."""

    series: dict[Labels, dict[int, Point]] = field(default_factory=dict)

    def load(self, step_ms: int, lines: Sequence[str], *, with_native: bool = False) -> None:
        """Add series. ``with_native`` also adds the custom-bucket native equivalents of classic histograms."""
        classic: dict[tuple[Labels, int], dict[str, float]] = {}
        for line in lines:
            labels, text = labelled(line)
            added = {index * step_ms: value for index, value in enumerate(points(text)) if value is not None}
            self.series.setdefault(labels, {}).update(added)
            others = dict(labels)
            name, _, part = others.get(METRIC_NAME_LABEL, "").rpartition("_")
            part = others.pop("le", "") if part == "bucket" else part
            if with_native and (part in ("sum", "count") or is_number(part)):
                whole = tuple(sorted({**others, METRIC_NAME_LABEL: name}.items()))
                for time_ms, value in added.items():
                    if isinstance(value, float):
                        classic.setdefault((whole, time_ms), {})[part] = value
        for (labels, time_ms), parts in classic.items():
            total, count = parts.pop("sum", 0.0), parts.pop("count", None)
            below = dict(sorted((float(bound), value) for bound, value in parts.items()))
            count = below.setdefault(np.inf, max(below.values(), default=0.0) if count is None else count)
            buckets = dict(zip(below, np.diff([0, *below.values()]).tolist(), strict=True))
            self.series.setdefault(labels, {})[time_ms] = Histogram(CUSTOM, count=count, sum=total, buckets=buckets)

    def select(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        """Return the matching series; see :class:`ingest.promql.series.SeriesSource`."""

        def is_meant(labels: Labels) -> bool:
            values = dict(labels)
            return any(all(one.matches(values.get(one.name, "")) for one in group) for group in alternatives)

        found = {
            labels: sorted((time_ms, value) for time_ms, value in of_it.items() if start_ms < time_ms <= end_ms)
            for labels, of_it in sorted(self.series.items())
            if is_meant(labels)
        }

        def columns(kind: type) -> tuple[Any, Any, list[Any]]:
            rows = [[point for point in row if isinstance(point[1], kind)] for row in found.values()]
            times_ms = np.array([time_ms for row in rows for time_ms, _ in row], np.int64)
            return np.cumsum([0, *map(len, rows)]), times_ms, [value for row in rows for _, value in row]

        offsets, times_ms, values = columns(float)
        floats = Series(list(found), offsets, times_ms, np.array(values, np.float64))
        offsets, times_ms, values = columns(Histogram)
        return floats.with_histograms(list(found), offsets, times_ms, table_of(values)) if values else floats


@dataclass(frozen=True)
class Case:
    """One query and its expected result."""

    place: str  #: file and line
    query: str
    when: Range
    lines: tuple[str, ...]  #: the script lines with the expected result

    @property
    def fails(self) -> bool:
        """Whether the query is expected to fail."""
        return any(line.startswith("expect fail") for line in self.lines)

    @property
    def is_ordered(self) -> bool:
        """Whether the order of series matters."""
        return "expect ordered" in self.lines

    @property
    def answer(self) -> tuple[str, ...]:
        """The lines with values."""
        return tuple(line for line in self.lines if not line.startswith("expect"))

    @property
    def text(self) -> str | None:
        """The expected string, or None if the result is not a string."""
        return next((line[15:-1] for line in self.lines if line.startswith("expect string")), None)

    @property
    def is_of_samples(self) -> bool:
        """Whether the result is a range vector."""
        return any(line.startswith("expect range vector") for line in self.lines)

    @property
    def times(self) -> Sequence[int]:
        """The timestamps of the values, in milliseconds."""
        found = next((line.split() for line in self.lines if line.startswith("expect range vector")), None)
        if found is None:
            return [int(time) for time in self.when.steps]
        start, end, step = (milliseconds(found[place]) for place in (4, 6, 8))
        return range(start, end + 1, step)


def is_number(line: str) -> bool:
    """Return whether a result is a scalar."""
    return re.fullmatch(_NUMBER, line) is not None


def cases(path: Path) -> Iterator[tuple[Case, LoadedSeries]]:
    """Yield each query of a script with the series that are loaded at that point."""
    loaded = LoadedSeries()
    for number, head, lines in _blocks(path.read_text("utf-8").splitlines()):
        words = head.split()
        if words[0] == "clear":
            loaded = LoadedSeries()
        elif words[0].startswith("load"):
            loaded.load(milliseconds(words[1]), lines, with_native=words[0] == "load_with_nhcb")
        else:
            found = _EVAL.fullmatch(head)
            assert found is not None, head
            command, at, start, end, step, query = found.groups()
            when = Range(milliseconds(at), milliseconds(at)) if at else Range(*map(milliseconds, (start, end, step)))
            expected = ("expect fail", *lines) if command == "eval_fail" else tuple(lines)
            yield Case(f"{path.name}:{number}", query, when, expected), loaded


def _blocks(lines: Sequence[str]) -> Iterator[tuple[int, str, list[str]]]:
    """Yield each command with its line number and the lines below it."""
    head, at, below = "", 0, []
    for number, line in enumerate(lines, 1):
        text = line.strip()
        if not text or text.startswith("#"):
            if not text and head:
                yield at, head, below
                head = ""
            continue
        if re.match(r"(load|load_with_nhcb|clear|eval|eval_fail)\b", text):
            if head:
                yield at, head, below
            head, at, below = re.sub(r"\s+#.*$", "", text) if text.startswith("clear") else text, number, []
        else:
            below.append(text)
    if head:
        yield at, head, below
