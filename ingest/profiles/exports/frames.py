"""The geometry of a flame graph's frames."""

from collections.abc import Iterator
from dataclasses import dataclass

from ingest.profiles.flamegraph.flamegraph import FlameGraph


@dataclass(frozen=True, slots=True)
class FrameBox:
    """The rectangle of one flame graph frame. Positions are in the unit of the profile's values, not in pixels."""

    name: str
    depth: int  #: 0 is the root
    start: int
    total: int
    own: int  #: self value


def frames(graph: FlameGraph) -> Iterator[FrameBox]:
    """Yield the frames level by level, each level from left to right."""
    for depth, level in enumerate(graph.levels):
        end = 0
        numbers = level.tolist()
        for offset, total, own, name in zip(numbers[0::4], numbers[1::4], numbers[2::4], numbers[3::4], strict=True):
            start = end + offset
            end = start + total
            yield FrameBox(graph.names[name], depth, start, total, own)
