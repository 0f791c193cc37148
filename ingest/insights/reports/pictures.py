"""Layout of static, responsive charts and flame graphs. Horizontal positions are percentages; heights are pixels."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.service_stats.usage import Steps
from ingest.profiles.exports.flame_svg import ROW_PIXELS, frame_svg
from ingest.profiles.exports.frames import FrameBox, frames
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from phlareweb.common.flame_page.colours import colour
from phlareweb.common.text.units import share

#: Minimum fraction of the total width for a frame to be drawn, and to be labelled.
_MIN_DRAWN, _MIN_NAMED = 0.004, 0.04
_MAX_ROWS: Final = 24
#: Rows shown below a marked function when the graph is cropped.
_ROWS_BELOW: Final = 6
_ROUND_FACTORS: Final = (1, 1.5, 2, 3, 4, 5, 6, 8, 10)
_BARS: Final = "▁▂▃▄▅▆▇█"
_MAX_BARS: Final = 14


@dataclass(frozen=True, slots=True)
class FlameGraphPicture:
    """A flame graph with the root on top."""

    caption: str
    frames: Sequence[FrameBox]  #: their depths count from the first row that is drawn
    total: int
    marks: Mapping[str, str]  #: ``grew`` or ``shrank`` by function. If there are any, the other frames are pale.
    rows_above: int  #: number of rows cropped at the top
    rows_below: int

    @property
    def height(self) -> int:
        """The height in pixels."""
        return ROW_PIXELS * (max((frame.depth for frame in self.frames), default=0) + 1)

    @property
    def svg(self) -> str:
        """The frames as SVG elements, with all text escaped."""
        return "".join(map(self._element, self.frames))

    def _element(self, frame: FrameBox) -> str:
        is_root = not frame.depth and not self.rows_above
        mark = "same" if is_root else self.marks.get(frame.name, "same")
        tooltip = f"{frame.name}: {share(frame.total, self.total)}"
        label = frame.name if frame.total >= _MIN_NAMED * self.total else ""
        return frame_svg(frame, self.total, tooltip, label, colour(frame.name), f"box-{mark}")


def flames(graph: FlameGraph, caption: str, marks: Mapping[str, str], shown: Callable[[str], str]) -> FlameGraphPicture:
    """Lay out a flame graph. A graph that is too deep is cropped to the rows around its widest highlighted frame."""
    drawn = [frame for frame in frames(graph) if frame.total > 0 and frame.total >= _MIN_DRAWN * graph.total]
    rows = max((frame.depth + 1 for frame in drawn), default=0)
    widest = max(
        (frame for frame in drawn if frame.depth and frame.name in marks), key=lambda frame: frame.total, default=None
    )
    # Without a marked frame, start where the stacks begin to diverge.
    trunk = max((frame.depth for frame in drawn if frame.total >= (1 - _MIN_NAMED) * graph.total), default=0)
    wanted = trunk if widest is None else widest.depth + _ROWS_BELOW + 1 - _MAX_ROWS
    first = max(0, min(wanted, rows - _MAX_ROWS))
    visible = [
        replace(frame, name=shown(frame.name), depth=frame.depth - first)
        for frame in drawn
        if first <= frame.depth < first + _MAX_ROWS
    ]
    shown_marks = {shown(name): mark for name, mark in marks.items()}
    return FlameGraphPicture(caption, visible, graph.total, shown_marks, first, max(0, rows - first - _MAX_ROWS))


class Tick(NamedTuple):
    """A labelled position on the time axis."""

    x: str
    text: str
    is_late: bool  #: in the right half, so the label goes on its left


def tick(part: float, text: str) -> Tick:
    """Return an axis tick. ``part`` is the tick's position as a fraction of the chart's width."""
    return Tick(_percent(part), text, part > 0.5)


@dataclass(frozen=True, slots=True)
class Chart:
    """A step chart whose value axis runs from 0 to a round number. It can also show the previous period."""

    line: Steps
    before: Steps | None = None
    caption: str = ""
    ticks: Sequence[Tick] = ()
    marks: Sequence[Tick] = ()  #: release markers

    @property
    def top(self) -> float:
        """The upper end of the value axis: the smallest round number that no value exceeds."""
        highest = float(np.nanmax([0.0, *self.line, *(() if self.before is None else self.before)]))
        power = 10.0 ** math.floor(math.log10(highest)) if highest > 0 else 0.0
        return next((factor * power for factor in _ROUND_FACTORS if factor * power >= highest), highest)

    @property
    def steps(self) -> int:
        """The chart's width in SVG user units, which equals the number of time steps.

        The height is always 100 units.
        """
        return len(self.line)

    @property
    def area(self) -> str:
        """The chart's values as a closed SVG path."""
        return f"M0 100{_stairs(self.line, self.top)}V100Z"

    @property
    def outline_before(self) -> str:
        """The SVG path for the previous period, or an empty string if the chart has no previous period."""
        return "" if self.before is None else "M0 " + _stairs(self.before, self.top).removeprefix("V")

    @property
    def bars(self) -> str:
        """The chart's values as Unicode block characters, for formats without images."""
        parts = np.array([part.mean() for part in np.array_split(np.nan_to_num(self.line), min(self.steps, _MAX_BARS))])
        return "".join(_BARS[round(height)] for height in (len(_BARS) - 1) * parts / (parts.max() or 1.0))


def _stairs(line: Steps, top: float) -> str:
    heights = np.rint(100 - 98 * np.nan_to_num(line) / (top or 1.0)).astype(np.int64)
    return "".join(f"V{height}h1" for height in heights.tolist())


def _percent(part: float) -> str:
    return f"{100 * part:.2f}%"
