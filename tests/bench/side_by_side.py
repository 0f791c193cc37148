"""Shared code of the benchmarks that compare phlareweb with another server on the same machine."""

from __future__ import annotations

import json
import statistics
from collections.abc import Sequence
from dataclasses import dataclass

import psutil


@dataclass(frozen=True)
class Server:
    """A running server."""

    port: int
    pid: int | None  #: the root of its process tree, if known

    def processes(self) -> dict[str, list[int]]:
        """Return all process ids under the role ``all``, or nothing if they are not known."""
        if self.pid is None:
            return {}
        parent = psutil.Process(self.pid)
        return {"all": [self.pid, *(child.pid for child in parent.children(recursive=True))]}


class Report:
    """Prints figures as they come, and all of them as a table."""

    def __init__(self) -> None:
        self._rows: list[str] = []

    def add(self, name: str, unit: str, ours: float, other: float, goal: str = "", note: str = "") -> None:
        """Print one figure for both servers."""
        ratio = ours / other if other else float("inf")
        figure = {"name": name, "value": round(ours, 2), "unit": unit, "other": round(other, 2)}
        print(json.dumps({**figure, "ratio_to": round(ratio, 2), "goal": goal, "note": note}), flush=True)
        self._rows.append(
            f"| {name}, {unit} | {formatted(ours)} | {formatted(other)} | {ratio:.2f} | {goal.removeprefix('ratio ')} |"
        )

    def add_rounds(self, name: str, unit: str, ours: Sequence[float], other: Sequence[float], goal: str = "") -> None:
        """Print both servers' medians, and the range of their ratio over the rounds."""
        ratios = [one / another for one, another in zip(ours, other, strict=True) if another]
        note = f"ratios of {len(ratios)} rounds: {min(ratios):.2f} to {max(ratios):.2f}" if ratios else ""
        self.add(name, unit, statistics.median(ours), statistics.median(other), goal, note)

    def show(self) -> None:
        """Print the table."""
        print("\n| | phlareweb | other | ratio | goal |\n| --- | ---: | ---: | ---: | ---: |", *self._rows, sep="\n")


def formatted(value: float) -> str:
    """Format a figure with about three significant digits."""
    return f"{value:.0f}" if value >= 100 else f"{value:.3g}"
