"""Exports a flame graph as a self-contained HTML file with zoom, search and tooltips."""

import json

from ingest.profiles.exports.caption import Caption
from ingest.profiles.exports.stacks import MAX_BYTES, reserve_export, too_large
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.reasons import Rejection
from phlareweb.common.flame_page.colours import colour
from phlareweb.common.flame_page.page_template import filled_page

#: The page writes each ``<`` as an escape of six characters.
_ESCAPE_GROWTH = 5


def flame_page(graph: FlameGraph, caption: Caption) -> str | Rejection:
    """Return the HTML page for a flame graph, or a ``query_limit`` rejection if it would be too large."""
    size_bytes = sum(len(json.dumps(name)) + _ESCAPE_GROWTH * name.count("<") for name in graph.names)
    if size_bytes > MAX_BYTES:
        return too_large(f"{size_bytes} bytes", f"{MAX_BYTES}")
    reserve_export(size_bytes, len(graph.names))
    document = {
        "title": caption.title,
        "unit": caption.profile_type.sample_unit,
        "from": caption.start_ms,
        "until": caption.end_ms,
        "names": graph.names,
        "colours": [colour(name) for name in graph.names],
        "levels": [level.tolist() for level in graph.levels],
    }
    return filled_page(document)
