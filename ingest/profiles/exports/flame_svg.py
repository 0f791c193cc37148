"""Exports a flame graph as a standalone SVG, with a tooltip per frame and no scripts.

As in the web UI and in Grafana, the root is at the top and a frame's self value is on its left. Reports embed the same
frames, whose horizontal positions are therefore percentages.
"""

import re

from ingest.profiles.exports.caption import Caption
from ingest.profiles.exports.frames import FrameBox, frames
from ingest.profiles.exports.stacks import reserve_export, too_large
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.reasons import Rejection
from ingest.scheduling.cancellation import check_wanted
from phlareweb.common.flame_page.colours import colour
from phlareweb.common.text.units import quantity, share

_WIDTH = 1200
_MARGIN = 10
_HEADER = 52
ROW_PIXELS = 18
_CHARACTER = 6.7  #: width of a character of the font, in pixels
#: Frames narrower than this many pixels would be invisible, and are omitted.
_MIN_WIDTH = 0.3
#: Size of a frame's markup without its name.
_BOX_BYTES = 200
_MAX_BYTES = 1 << 26
#: One character beyond ASCII, such as the ellipsis, widens all characters of a Python string.
_BYTES_PER_CHARACTER = 4

#: Characters that XML 1.0 does not allow, even escaped.
_FORBIDDEN = re.compile("[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def flame_svg(graph: FlameGraph, caption: Caption) -> str | Rejection:
    """Return the SVG document, or a ``query_limit`` rejection if it would be too large. All text is escaped."""
    unit = caption.profile_type.sample_unit
    height = _HEADER + ROW_PIXELS * len(graph.levels) + _MARGIN
    inner = _WIDTH - 2 * _MARGIN
    whole = graph.total
    visible = [frame for frame in frames(graph) if whole and frame.total * inner / whole >= _MIN_WIDTH]
    name_bytes = {name: len(_text(name).encode()) for name in {frame.name for frame in visible}}
    size_bytes = sum(_BOX_BYTES + name_bytes[frame.name] for frame in visible)
    if size_bytes > _MAX_BYTES:
        return too_large(f"{size_bytes} bytes", f"{_MAX_BYTES}")
    reserve_export(_BYTES_PER_CHARACTER * size_bytes, len(visible))
    boxes = "".join(_exported_frame(frame, inner, whole, unit) for frame in visible)
    subtitle = f"{caption.time_range}, {quantity(whole, unit) if whole else 'no data'}"
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" height="{height}" '
        f'viewBox="0 0 {_WIDTH} {height}" font-family="ui-monospace, DejaVu Sans Mono, monospace" font-size="11">\n'
        f"<title>{_text(caption.title)}</title>\n"
        '<rect width="100%" height="100%" fill="#ffffff"/>\n'
        f'<text x="{_MARGIN}" y="21" font-size="14">{_text(_cut(caption.title, inner, 8.5))}</text>\n'
        f'<text x="{_MARGIN}" y="40" fill="#5a626e">{_text(subtitle)}</text>\n'
        f'<svg x="{_MARGIN}" y="{_HEADER}" width="{inner}">\n{boxes}</svg>\n</svg>\n'
    )


def frame_svg(frame: FrameBox, whole: int, tooltip: str, label: str, fill: str = "", css_class: str = "") -> str:
    """Return the element of one frame, which clips its label. ``tooltip`` and ``label`` are escaped."""
    class_attribute, fill_attribute = css_class and f' class="{css_class}"', fill and f' fill="{fill}"'
    text = label and f'<text x="3" y="12.5">{_text(label)}</text>'
    return (
        f'<svg x="{frame.start / whole:.3%}" y="{ROW_PIXELS * frame.depth}" width="{frame.total / whole:.3%}" '
        f'height="{ROW_PIXELS}"{class_attribute}><title>{_text(tooltip)}</title>'
        f'<rect x="0.2" width="100%" height="{ROW_PIXELS - 1}"{fill_attribute}/>{text}</svg>\n'
    )


def _exported_frame(frame: FrameBox, graph_pixels: int, whole: int, unit: str) -> str:
    check_wanted()
    sums = f"{quantity(frame.total, unit)} ({share(frame.total, whole)}), self {quantity(frame.own, unit)}"
    label = _cut(frame.name, graph_pixels * frame.total / whole - 6, _CHARACTER)
    return frame_svg(frame, whole, f"{frame.name}\n{sums}", label, colour(frame.name))


def _cut(text: str, width: float, character: float) -> str:
    """Truncate ``text`` to ``width`` pixels, or to "" if fewer than three characters would remain."""
    max_chars = int(width / character)
    if len(text) <= max_chars:
        return text
    return f"{text[: max_chars - 1]}…" if max_chars >= 3 else ""


def _text(text: str) -> str:
    """Escape ``text`` for use as XML element content."""
    clean = _FORBIDDEN.sub("\ufffd", text)
    return clean.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
