"""Compares the profiler's wall time by line with that of the reference."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from tests.support.waits.reference import NO_LINE, OWN_PREFIX, RUNNING


class WallSample(Protocol):
    @property
    def functions(self) -> Sequence[str]: ...
    @property
    def lines(self) -> Sequence[int]: ...
    @property
    def labels(self) -> Mapping[str, str]: ...
    @property
    def value(self) -> int: ...


def seconds_by_line(samples: Iterable[WallSample]) -> Counter[str]:
    """Sum samples of ``wall`` and ``backlog_wall`` by their innermost own line, as the table of lines does."""
    seconds: Counter[str] = Counter()
    for sample in samples:
        if "call_state" not in sample.labels:
            names = (name.rpartition(".")[2] for name in sample.functions)
            own = (
                f"{name}:{line}" for name, line in zip(names, sample.lines, strict=True) if name.startswith(OWN_PREFIX)
            )
            seconds[next(own, NO_LINE)] += sample.value / 1e9
    return seconds


def largest_error(measured: Mapping[str, float], expected: Mapping[str, float]) -> float:
    """Return the largest difference between the two shares of a line. Running time has no line in the reference."""
    waits = {line: seconds for line, seconds in expected.items() if line != RUNNING}
    measured_total, expected_total = sum(measured.values()) or 1, sum(waits.values())
    return max(
        abs(measured.get(line, 0) / measured_total - waits.get(line, 0) / expected_total)
        for line in {*measured, *waits}
    )
