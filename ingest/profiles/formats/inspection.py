"""Previews a file as flame graphs without storing it. Conversion and validation are the same as for a push."""

from collections import Counter
from dataclasses import dataclass, replace

import numpy as np

from ingest.profiles.flamegraph.flamegraph import FlameGraph, build_flamegraph
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.formats.flame_chart import may_have_times
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.import_file import import_file
from ingest.profiles.labels.labels import LABEL_NAME, prepare_series_labels
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import PreparedProfile, prepare_profile
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.profiles.stacks.source_listings import Listing, listings_of_function
from phlareweb.common.profiles.profile_type import profile_type_id

#: Maximum number of flame graphs per file. Most files have one to four, and a JFR recording has about ten.
MAX_GRAPHS = 32


@dataclass(frozen=True, slots=True)
class InspectedGraph:
    """The flame graph of one sample type of one profile."""

    labels: Labels  #: series labels from the file; excludes sample labels
    profile_type: str
    unit: str
    samples: int  #: number of distinct stacks, ignoring sample labels
    graph: FlameGraph


@dataclass(frozen=True, slots=True)
class InspectedFile:
    """Flame graphs of a file."""

    format: FileFormat
    graphs: list[InspectedGraph]
    left_out: int  #: number of graphs beyond ``MAX_GRAPHS``
    dropped: dict[str, int]  #: counts of skipped items, by kind or by the validation rule that dropped them
    notes: list[str]
    may_have_times: bool


@dataclass(frozen=True, slots=True)
class InspectedFunction:
    """The source lines of a function in one profile of a file."""

    whole: int  #: total of the profile
    listings: tuple[Listing, ...]


def inspect_file(
    data: bytes, hints: ImportHints, limits: Limits, max_nodes: int, named: str = ""
) -> InspectedFile | Rejection:
    """Return the flame graphs of a file, or the rejection that pushing the file would cause.

    Unlike a push, this does not check the age of the profiles.
    """
    limits = _of_any_age(limits)
    imported = import_file(data, hints, limits, named)
    if isinstance(imported, Rejection):
        return imported
    graphs: list[InspectedGraph] = []
    left_out = 0
    dropped = Counter(imported.dropped)
    for converted in imported.profiles:
        prepared = _prepare(converted, limits, hints.now_ns)
        if isinstance(prepared, Rejection):
            return prepared
        dropped.update(prepared.dropped)
        max_graphs = MAX_GRAPHS - len(graphs)
        drawn = _draw(converted, prepared, max_nodes, max_graphs)
        graphs += drawn
        if prepared.groups:
            left_out += len(prepared.groups[0].sample_types) - len(drawn)
    return InspectedFile(imported.format, graphs, left_out, dict(dropped), imported.notes, may_have_times(imported))


def inspect_function(
    data: bytes, hints: ImportHints, limits: Limits, graph: int, function: str, max_lines: int, named: str = ""
) -> InspectedFunction | Rejection:
    """Return the source lines of a function in one of a file's flame graphs.

    ``graph`` is the index of that flame graph in the result of :func:`inspect_file`.
    """
    limits = _of_any_age(limits)
    imported = import_file(data, hints, limits, named)
    if isinstance(imported, Rejection):
        return imported
    column = graph
    for converted in imported.profiles:
        prepared = _prepare(converted, limits, hints.now_ns)
        if isinstance(prepared, Rejection):
            return prepared
        columns = len(prepared.groups[0].sample_types) if prepared.groups else 0
        if column < columns:
            profile = _merge_samples(prepared, column)
            return InspectedFunction(int(profile.node_self.sum()), listings_of_function(profile, function, max_lines))
        column -= columns
    return Rejection(Reason.BAD_REQUEST, f"profile is {graph}, but the file has only {graph - column} profiles.")


def _of_any_age(limits: Limits) -> Limits:
    return replace(limits, reject_older_than_ns=0, reject_newer_than_ns=0)


def _merge_samples(prepared: PreparedProfile, column: int) -> StackProfile:
    """Return the samples of one sample type, merged regardless of their labels."""
    values = np.zeros(prepared.symbols.node_count, np.int64)
    for group in prepared.groups:
        np.add.at(values, group.sample_node, group.sample_values[column])
    return StackProfile(prepared.symbols, values)


def _prepare(converted: ConvertedProfile, limits: Limits, now_ns: int) -> PreparedProfile | Rejection:
    labels = prepare_series_labels(converted.labels, limits)
    return labels if isinstance(labels, Rejection) else prepare_profile(converted.pprof, "", labels, limits, now_ns)


def _draw(
    converted: ConvertedProfile, prepared: PreparedProfile, max_nodes: int, max_graphs: int
) -> list[InspectedGraph]:
    """Return one graph per sample type, at most ``max_graphs``."""
    if not prepared.groups:
        return []
    first = prepared.groups[0]
    name = dict(converted.labels).get(LABEL_NAME, "")
    graphs = []
    for column, kind in enumerate(first.sample_types[:max_graphs]):
        profile = _merge_samples(prepared, column)
        type_id = profile_type_id(name, kind.name, kind.unit, first.period_type.name, first.period_type.unit)
        stacks, graph = int(np.count_nonzero(profile.node_self)), build_flamegraph(profile, max_nodes)
        graphs.append(InspectedGraph(converted.labels, type_id, kind.unit, stacks, graph))
    return graphs
