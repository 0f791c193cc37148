"""Small charts that the server draws."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

#: Size of a chart, in units of its own.
WIDTH: Final = 120
HEIGHT: Final = 32


def line(values: Sequence[float | None], most: float) -> str:
    """Return a line from 0 to ``most`` as SVG has it, with a gap where there are no values."""
    step = WIDTH / max(1, len(values) - 1)
    commands, is_drawing = [], False
    for at, value in enumerate(values):
        if value is not None:
            height = HEIGHT - 1 - (HEIGHT - 2) * value / (most or 1)
            commands.append(f"{'L' if is_drawing else 'M'}{at * step:.1f} {height:.1f}")
            if not is_drawing and (at + 1 == len(values) or values[at + 1] is None):
                commands.append("h0")  # a value between two gaps is a dot
        is_drawing = value is not None
    return "".join(commands)
