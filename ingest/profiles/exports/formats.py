"""The registry of export formats. docs/reference/exports.md describes what each format preserves."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

from ingest.profiles.exports.caption import Caption
from ingest.profiles.exports.collapsed import collapsed_text
from ingest.profiles.exports.dot import dot_graph
from ingest.profiles.exports.flame_page import flame_page
from ingest.profiles.exports.flame_svg import flame_svg
from ingest.profiles.exports.parquet import stacks_parquet
from ingest.profiles.exports.speedscope import speedscope_json
from ingest.profiles.exports.top_table import top_csv
from ingest.profiles.flamegraph.flamegraph import build_flamegraph
from ingest.profiles.flamegraph.tree_encoding import encode_tree
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import StackProfile


class ExportFormat(StrEnum):
    """An export format. The value is its name in URLs."""

    PPROF = "pprof"
    COLLAPSED = "collapsed"
    SPEEDSCOPE = "speedscope"
    SVG = "svg"
    HTML = "html"
    OTLP = "otlp"
    CSV = "csv"
    PARQUET = "parquet"
    DOT = "dot"
    TREE = "tree"


class ExportInput(StrEnum):
    """The kind of input that an export format is built from. This also determines what ``max_nodes`` limits."""

    WHOLE = "whole"  #: all stacks by function name, limited by ``max_nodes``
    DRAWN = "drawn"  #: the stacks of a flame graph, limited by ``max_nodes`` or the tenant's default
    FUNCTIONS = "functions"  #: all stacks by function name; ``max_nodes`` limits the functions drawn
    LOCATIONS = "locations"  #: includes files, lines and addresses; built elsewhere, from the merged pprof


@dataclass(frozen=True, slots=True)
class Exporter:
    """Encoder of one format."""

    content_type: str
    extension: str
    reads: ExportInput
    #: Takes a profile, its caption and ``max_nodes`` (0: not given).
    encode: Callable[[StackProfile, Caption, int], bytes | Rejection] | None = None


def _encoded(document: str | Rejection) -> bytes | Rejection:
    return document if isinstance(document, Rejection) else document.encode()


EXPORTERS: dict[ExportFormat, Exporter] = {
    ExportFormat.PPROF: Exporter("application/octet-stream", "pb.gz", ExportInput.LOCATIONS),
    ExportFormat.OTLP: Exporter("application/x-protobuf", "otlp.pb", ExportInput.LOCATIONS),
    ExportFormat.COLLAPSED: Exporter(
        "text/plain; charset=utf-8",
        "collapsed.txt",
        ExportInput.WHOLE,
        lambda profile, _caption, _nodes: collapsed_text(profile),
    ),
    ExportFormat.SPEEDSCOPE: Exporter(
        "application/json",
        "speedscope.json",
        ExportInput.WHOLE,
        lambda profile, caption, _nodes: speedscope_json(profile, caption),
    ),
    ExportFormat.CSV: Exporter(
        "text/csv; charset=utf-8",
        "csv",
        ExportInput.WHOLE,
        lambda profile, caption, _nodes: top_csv(profile, caption.profile_type.sample_unit).encode(),
    ),
    ExportFormat.PARQUET: Exporter(
        "application/vnd.apache.parquet",
        "parquet",
        ExportInput.WHOLE,
        lambda profile, caption, _nodes: stacks_parquet(profile, caption),
    ),
    ExportFormat.TREE: Exporter(
        "application/octet-stream", "tree", ExportInput.WHOLE, lambda profile, _caption, _nodes: encode_tree(profile, 0)
    ),
    ExportFormat.SVG: Exporter(
        "image/svg+xml",
        "svg",
        ExportInput.DRAWN,
        lambda profile, caption, _nodes: _encoded(flame_svg(build_flamegraph(profile, 0), caption)),
    ),
    ExportFormat.HTML: Exporter(
        "text/html; charset=utf-8",
        "html",
        ExportInput.DRAWN,
        lambda profile, caption, _nodes: _encoded(flame_page(build_flamegraph(profile, 0), caption)),
    ),
    ExportFormat.DOT: Exporter(
        "text/vnd.graphviz; charset=utf-8",
        "dot",
        ExportInput.FUNCTIONS,
        lambda profile, caption, nodes: dot_graph(
            profile, caption.profile_type.sample_unit, nodes, caption.full_title
        ).encode(),
    ),
}


def file_name(caption: Caption, extension: str) -> str:
    """Return a file name that is safe on all file systems and in HTTP headers."""
    parts = f"{caption.profile_type.name}-{caption.profile_type.sample_type}-{caption.start_ms}-{caption.end_ms}"
    plain = "".join(char if char.isascii() and (char.isalnum() or char in "-_") else "_" for char in parts)
    # Several formats have no place for their query but the name.
    words = re.findall("[A-Za-z0-9_]+", f"{caption.query} {caption.filters}")
    return f"{'-'.join([plain[:120], *words])[:200]}.{extension}"
