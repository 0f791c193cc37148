"""Exports a flame graph as a self-contained HTML file with zoom, search and tooltips.

The template is ``flame_page.html`` next to this file. The data is JSON in a non-executable script element, with every
``<`` escaped so that no name can close the element. The script inserts names only as text, and a Content Security
Policy blocks all requests.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

import msgspec

from ingest.profiles.exports.caption import Caption
from ingest.profiles.exports.frames import colour
from ingest.profiles.flamegraph.flamegraph import FlameGraph

_PLACEHOLDER = "@DATA@"


def flame_page(graph: FlameGraph, caption: Caption) -> str:
    """Return the HTML page for a flame graph."""
    document = {
        "title": caption.title,
        "unit": caption.profile_type.sample_unit,
        "from": caption.start_ms,
        "until": caption.end_ms,
        "names": graph.names,
        "colours": [colour(name) for name in graph.names],
        "levels": [level.tolist() for level in graph.levels],
    }
    data = msgspec.json.encode(document).decode().replace("<", "\\u003c").replace("\u2028", "\\u2028")
    before, after = _template().split(_PLACEHOLDER)
    return before + data + after


@cache
def _template() -> str:
    return Path(__file__).with_name("flame_page.html").read_text("utf-8")
