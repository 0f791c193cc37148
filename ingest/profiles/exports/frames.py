"""The geometry and colours of a flame graph's frames."""

from __future__ import annotations

import colorsys
import re
import zlib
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


#: Easily distinguishable hues, the same as in the web UI.
_HUES = (24, 34, 47, 70, 95, 140, 163, 180, 194, 211, 230, 246, 265, 290, 305, 330)
_FILE = re.compile(r"((?:[^ ]*/)?)([^/ ]+?\.(?:py|rb|php|jsx?|tsx?))\b")


def frames(graph: FlameGraph) -> Iterator[FrameBox]:
    """Yield the frames level by level, each level from left to right."""
    for depth, level in enumerate(graph.levels):
        end = 0
        numbers = level.tolist()
        for offset, total, own, name in zip(numbers[0::4], numbers[1::4], numbers[2::4], numbers[3::4], strict=True):
            start = end + offset
            end = start + total
            yield FrameBox(graph.names[name], depth, start, total, own)


def colour(name: str) -> str:
    """Return a frame's fill colour as ``#rrggbb``. Functions of one file, package or namespace share a colour."""
    hue = _HUES[zlib.crc32(package_of(name).encode("utf-8", "replace")) % len(_HUES)]
    red, green, blue = colorsys.hls_to_rgb(hue / 360, 0.72, 0.62)
    return f"#{round(255 * red):02x}{round(255 * green):02x}{round(255 * blue):02x}"


def package_of(name: str) -> str:
    """Guess a function's package from its name: a directory, file, module or namespace, depending on the language."""
    file = _FILE.match(name)
    if file is not None:
        return file.group(1) or file.group(2)
    dot = name.find(".", name.rfind("/") + 1)
    if dot > 0:
        return name[:dot]
    colons = name.find("::")
    return name[:colons] if colons > 0 else name
