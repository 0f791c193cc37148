"""Exports a flame graph as a self-contained HTML file with zoom, search and tooltips."""

from ingest.profiles.exports.caption import Caption
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from phlareweb.common.flame_page.colours import colour
from phlareweb.common.flame_page.page_template import filled_page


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
    return filled_page(document)
