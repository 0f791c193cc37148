"""The colours of a flame graph's frames."""

from __future__ import annotations

import colorsys
import re
import zlib

#: Easily distinguishable hues, the same as in the web UI.
_HUES = (24, 34, 47, 70, 95, 140, 163, 180, 194, 211, 230, 246, 265, 290, 305, 330)
_FILE = re.compile(r"((?:[^ ]*/)?)([^/ ]+?\.(?:py|rb|php|jsx?|tsx?))\b")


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
