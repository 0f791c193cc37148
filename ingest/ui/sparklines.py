"""Server-rendered SVG sparklines."""

from collections.abc import Sequence
from typing import Final

#: Size of a sparkline in SVG user units.
WIDTH: Final = 120
HEIGHT: Final = 32
VIEW_BOX: Final = f"0 0 {WIDTH} {HEIGHT}"


def line(values: Sequence[float | None], most: float) -> str:
    """Return SVG path data for ``values``. ``most`` is the value at the top of the chart. None values leave a gap."""
    step = WIDTH / max(1, len(values) - 1)
    commands, is_drawing = [], False
    for at, value in enumerate(values):
        if value is not None:
            height = HEIGHT - 1 - (HEIGHT - 2) * value / (most or 1)
            commands.append(f"{'L' if is_drawing else 'M'}{at * step:.1f} {height:.1f}")
            if not is_drawing and (at + 1 == len(values) or values[at + 1] is None):
                commands.append("h0")  # draw an isolated value as a dot
        is_drawing = value is not None
    return "".join(commands)
