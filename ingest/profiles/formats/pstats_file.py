"""Converts pstats files from cProfile, profile, yappi and ``profiling.sampling``. A file is a marshalled dict.

A function ``(file, line, name)`` maps to ``(primitive calls, calls, self seconds, cumulative seconds, callers)``, and
``callers`` maps each caller either to the same four numbers, restricted to that caller's calls, or to a plain call
count. The sampling profiler adds the key ``("__sampled__",)`` and counts samples in place of calls. The file has no
stacks: they are estimated by :mod:`ingest.profiles.formats.call_tree`, and the profile gets the label
``stacks="estimated"``.
"""

import math
from collections.abc import Sequence
from typing import Any

from ingest.profiles.formats.call_graph import CallEdge, FunctionStats
from ingest.profiles.formats.call_tree import NOT_PROFILED, CallNode, estimate_tree, invented_ns
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError, malformed, too_large
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.marshal_reader import MarshalReader
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import SampleType
from phlareweb.common.time_units import NS_PER_SECOND

LABEL_STACKS, ESTIMATED = "stacks", "estimated"

#: Maximum number of edges per file. With marshal references, a few bytes can expand to many edges.
_MAX_EDGES = 1 << 18
#: Maximum number of extra stacks for dividing time proportionally.
_MAX_SPLITS = 1 << 13
_MAX_SECONDS = 9e9
_NO_FILE = "~"  #: the file of built-in functions
_SAMPLED = ("__sampled__",)
_NOT_PROFILED_NAME = "(not profiled)"
_CALLS = SampleType("calls", "count")
#: A note is added only if it affects at least this share of the profile.
_NOTABLE = 0.0005


def convert_pstats(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert a pstats file to one profile with times in nanoseconds.

    The profile also has call counts, unless the file comes from a sampling profiler.
    """
    rows = MarshalReader(data).read()
    if not isinstance(rows, dict):
        raise malformed("the file is not the output of a Python profiler: the top-level value is not a dict")
    is_sampled = bool(rows.pop(_SAMPLED, False))
    meaning = hints.meaning_of_times("wall")
    if meaning.sample_type.name not in ("wall", "cpu"):
        raise malformed(f"pstats files measure time, so the type must be wall or cpu, not {hints.kind}")
    tree = StackTree((meaning.sample_type,) if is_sampled else (_CALLS, meaning.sample_type), limits)
    keys, functions = _call_graph(rows, is_sampled)
    # cProfile always records a built-in function, its own `disable`. yappi gives built-in functions a module.
    if hints.is_stored and not hints.kind and not is_sampled and all(key[0] != _NO_FILE for key in keys):
        message = (
            "The file is not from cProfile, and pstats does not record its clock. Give the type: cpu for yappi's "
            "default clock, or else wall."
        )
        raise ConversionError(Rejection(Reason.BAD_REQUEST, message))
    frames = {function: _frame(tree, key) for function, key in enumerate(keys)}
    required_stacks = sum(1 + len(function.callers) for function in functions)
    nodes = estimate_tree(functions, min((limits.max_profile_stacktrace_samples - required_stacks) // 2, _MAX_SPLITS))
    if any(node.function == NOT_PROFILED for node in nodes):
        frames[NOT_PROFILED] = tree.frame(_NOT_PROFILED_NAME)
    tree_nodes = tree.add_tree([node.parent for node in nodes], [frames[node.function] for node in nodes])
    for tree_node, node in zip(tree_nodes, nodes, strict=True):
        if node.self_ns or node.calls:
            tree.add(tree_node, *((node.self_ns,) if is_sampled else (node.calls, node.self_ns)))
    labels = ((LABEL_NAME, meaning.metric_name), (LABEL_STACKS, ESTIMATED))
    return [ConvertedProfile(labels, tree.pprof(time_ns=hints.timestamp_ns()), notes=_notes(functions, nodes, hints))]


def _notes(functions: Sequence[FunctionStats], nodes: Sequence[CallNode], hints: ImportHints) -> tuple[str, ...]:
    notes = [
        "Stacks are estimated, because pstats records only direct callers. Each function's self time and total "
        "time are taken from the file."
    ]
    if not hints.kind:
        notes.append(
            "pstats does not record which clock was used, so the values are shown as wall time. If they are "
            "CPU time (as with yappi's default clock or profiling.sampling --mode cpu), set the type to cpu."
        )
    whole_ns = sum(node.self_ns for node in nodes) or 1
    if (share := sum(node.self_ns for node in nodes if node.function == NOT_PROFILED) / whole_ns) > _NOTABLE:
        notes.append(
            f"{share:.1%} of the time is shown as {_NOT_PROFILED_NAME}. The file includes this time in a "
            "function's total, but names no callee for it. Some profilers omit callees, as yappi does for "
            "built-in functions and cProfile does in programs with threads. The self times add up to "
            f"{sum(function.self_ns for function in functions) / NS_PER_SECOND:.3f} s."
        )
    if (share := invented_ns(functions, nodes) / whole_ns) > _NOTABLE:
        notes.append(
            f"{share:.1%} of the time is in recursive stacks that are approximate: a frame was omitted or "
            "added so that each function's total matches the file."
        )
    return tuple(notes)


def _call_graph(rows: dict[Any, Any], is_sampled: bool) -> tuple[list[Any], list[FunctionStats]]:
    """Return the key and the statistics of each function.

    If a function appears only as a caller, its total time is set to the time spent in its callees.
    """
    indexes = {key: index for index, key in enumerate(rows)}
    functions = [FunctionStats() for _ in rows]
    edges_left = _MAX_EDGES
    for index, row in enumerate(rows.values()):
        stats = functions[index]
        stats.calls, stats.self_ns, stats.total_ns, callers = _row(row)
        edges_left -= len(callers)
        if edges_left < 0:
            raise too_large(f"the statistics have more than {_MAX_EDGES} pairs of caller and callee")
        for key, numbers in callers.items():
            caller = indexes.setdefault(key, len(functions))
            if caller == len(functions):
                functions.append(FunctionStats())
            edge = stats.callers[caller] = _edge(numbers, stats)
            if caller >= len(rows):
                functions[caller].total_ns += min(edge.total_ns, stats.total_ns)
        if is_sampled:
            stats.calls = 0
    return list(indexes), functions


def _frame(tree: StackTree, function: Any) -> int:
    match function:
        case (str() as filename, int() as line, str() as name):
            return tree.frame(name, "" if filename == _NO_FILE else filename, line, line)
    raise malformed("the pstats file has a function key that is not (file, line, name)")


def _row(row: Any) -> tuple[int, int, int, dict[Any, Any]]:
    """Return the calls, self time, total time and callers of a function."""
    match row:
        case (int(), int() as calls, int() | float() as own, int() | float() as total, dict() as callers):
            return max(calls, 0), _ns(own), max(_ns(own), _ns(total)), callers
    raise malformed(
        "the pstats file has a function entry that is not (primitive calls, calls, self time, total time, callers)"
    )


def _edge(numbers: Any, callee: FunctionStats) -> CallEdge:
    """Build the edge from a caller to a callee.

    Some files record only a call or sample count for an edge, and no time. The edge then gets a part of the callee's
    time in proportion to that count.
    """
    match numbers:
        case (int() as calls, int(), int() | float(), int() | float() as total):
            return CallEdge(max(calls, 0), _ns(total))
        case int() as count:
            return CallEdge(max(count, 0), callee.total_ns * max(count, 0) // max(callee.calls, 1))
    raise malformed("the pstats file has a caller entry that is not (calls, primitive calls, self time, total time)")


def _ns(seconds: float) -> int:
    """Convert seconds to nanoseconds. A negative time, caused by a clock that went backwards, becomes 0."""
    if not math.isfinite(seconds) or seconds > _MAX_SECONDS:
        raise malformed("the pstats file has a time that is out of range")
    return max(round(seconds * NS_PER_SECOND), 0)
