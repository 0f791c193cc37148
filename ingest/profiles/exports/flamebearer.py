"""Exports flame graphs as version 1 of the "flamebearer" document of Pyroscope's HTTP API.

The keys are those of pkg/og/structs/flamebearer. ``levels`` has four numbers per node, as in
:class:`~ingest.profiles.flamegraph.flamegraph.FlameGraph`. If ``metadata.format`` is ``double`` there are seven numbers
per node, as in :class:`~ingest.profiles.flamegraph.diff.FlameGraphDiff`.
"""

from typing import Any

from ingest.profiles.flamegraph.diff import FlameGraphDiff
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from phlareweb.common.profiles.profile_type import ProfileType

VERSION = 1

#: Sample types that are reported as "objects", regardless of their unit.
_OBJECTS = ("inuse_objects", "alloc_objects", "goroutine", "samples")
_CPU_RATE = 1_000_000_000
_OTHER_RATE = 100


def flamebearer(
    graph: FlameGraph,
    profile_type: ProfileType,
    timeline: dict[str, Any] | None = None,
    groups: dict[str, dict[str, Any]] | None = None,
) -> dict[str, Any]:
    """Return the document for one flame graph, with optional timelines."""
    return _document(graph, graph.total, profile_type, "single", timeline, groups)


def flamebearer_diff(graph: FlameGraphDiff, profile_type: ProfileType) -> dict[str, Any]:
    """Return the document for a diff of two flame graphs."""
    ticks = {"leftTicks": graph.left_total, "rightTicks": graph.right_total}
    return {**_document(graph, graph.total, profile_type, "double", None, None), **ticks}


def _document(
    graph: FlameGraph | FlameGraphDiff,
    total: int,
    profile_type: ProfileType,
    form: str,
    timeline: dict[str, Any] | None,
    groups: dict[str, dict[str, Any]] | None,
) -> dict[str, Any]:
    rate, units = _rate_and_units(profile_type)
    return {
        "version": VERSION,
        "flamebearer": {
            "names": graph.names if total else None,
            "levels": [level.tolist() for level in graph.levels] if total else [],
            "numTicks": total,
            "maxSelf": graph.max_self,
        },
        "metadata": {
            "format": form,
            "spyName": "",
            "sampleRate": rate,
            "units": units,
            "name": profile_type.sample_type,
        },
        "timeline": timeline,
        "groups": groups,
        "heatmap": None,
    }


def _rate_and_units(profile_type: ProfileType) -> tuple[int, str]:
    if profile_type.sample_type == "cpu":
        return _CPU_RATE, "samples"
    return _OTHER_RATE, "objects" if profile_type.sample_type in _OBJECTS else profile_type.sample_unit
