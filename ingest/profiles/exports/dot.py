"""Exports a pprof-style call graph for Graphviz, with a box per function and an arrow per call.

A function's ``self`` is the value of its own code. A recursive stack counts only once towards a function's ``total``
and towards an arrow's weight. When functions are omitted because of the limit, a dotted arrow connects the nearest
visible caller and callee.
"""

import math
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.flamegraph.flamegraph_kernels import children_by_rank, name_totals
from ingest.profiles.stacks.columns import I64, StackProfile
from ingest.profiles.stacks.projection import by_name, function_names
from ingest.profiles.stacks.projection_kernels import node_totals
from phlareweb.common.text.units import quantity, share

#: The same default as Pyroscope's. Larger graphs are unreadable.
DEFAULT_MAX_FUNCTIONS = 100

#: As in pprof, arrows below this fraction of the total are omitted.
_MIN_ARROW = 0.001
_MAX_NAME_CHARS = 200


@dataclass(frozen=True, slots=True)
class CallGraph:
    """Functions and the calls between them. Functions are identified by their index in ``names``."""

    names: list[str]
    self_values: list[int]
    totals: list[int]
    calls: list[tuple[int, int, int, bool]]  #: caller, callee, weight, whether the call skips omitted functions
    total: int  #: of the whole profile


def call_graph(profile: StackProfile, max_functions: int) -> CallGraph:
    """Return the ``max_functions`` functions with the largest totals, and the calls between them.

    A limit below 1 selects the default. Functions are sorted by descending total, then self, then name; calls are
    sorted by descending weight.
    """
    profile = by_name(profile)
    symbols = profile.symbols
    parents, values = symbols.node_parent, profile.node_self
    count = len(symbols.function_name)
    child_offsets, children = children_by_rank(parents, np.zeros(len(parents), np.int64), 1)
    node_sums = node_totals(parents, values)
    self_values, totals = name_totals(child_offsets, children, symbols.node_location, values, node_sums, count)
    names = function_names(symbols)
    ranked = sorted(
        (number for number in range(count) if totals[number]),
        key=lambda number: (-totals[number], -self_values[number], names[number]),
    )[: max_functions if max_functions > 0 else DEFAULT_MAX_FUNCTIONS]
    rank_of_function = np.full(count + 1, -1, np.int64)
    rank_of_function[ranked] = np.arange(len(ranked))
    callers, callees, is_skipping = _calls(parents.astype(np.int64), rank_of_function[symbols.node_location])
    # Give each call an id (0 for none), so that the kernel for sums per function can be reused for sums per call.
    keys = np.where(callees >= 0, 1 + callers * np.int64(len(ranked)) + callees, 0)
    numbers, call_of_node = np.unique(keys, return_inverse=True)
    _, weights = name_totals(
        child_offsets, children, call_of_node.astype(np.uint32), values, node_sums, len(numbers)
    )  # fmt: skip
    dotted = np.ones(len(numbers), np.bool_)
    dotted[call_of_node[~is_skipping & (node_sums != 0)]] = False
    calls = [
        (*divmod(int(key) - 1, len(ranked)), weight, bool(is_dotted))
        for key, weight, is_dotted in zip(numbers.tolist(), weights.tolist(), dotted.tolist(), strict=True)
        if key and weight
    ]
    calls.sort(key=lambda call: (-call[2], call[0], call[1]))
    return CallGraph(
        [names[number] for number in ranked],
        self_values[ranked].tolist(),
        totals[ranked].tolist(),
        calls,
        int(node_sums[0]),
    )


def dot_graph(profile: StackProfile, unit: str, max_functions: int = 0, title: str = "") -> str:
    """Return the call graph of ``profile`` in the DOT language, or "" for an empty profile.

    ``unit`` is the unit of the values, e.g. ``nanoseconds``. ``title`` is shown in the legend.
    """
    graph = call_graph(profile, max_functions)
    if not graph.total:
        return ""
    shown = f"{len(graph.names)} functions, {quantity(graph.total, unit)}"
    lines = [
        "digraph profile {",
        'node [style=filled fillcolor="#f8f8f8" shape=box fontname="sans-serif"]',
        'edge [fontname="sans-serif"]',
        f"legend [shape=note fontsize=16 label={_quote([part for part in (title, shown) if part])}]",
        *(_box(graph, number, unit) for number in range(len(graph.names))),
        *(
            _arrow(graph, call, unit)
            for call in graph.calls
            if call[2] >= _MIN_ARROW * graph.total
        ),
        "}",
    ]  # fmt: skip
    return "\n".join(lines) + "\n"


def _calls(parents: I64, ranks: I64) -> tuple[I64, I64, NDArray[np.bool_]]:
    """Return the call that each node represents, as two int64[N] arrays (caller and callee) and a bool[N] mask.

    The mask marks the calls that skip hidden nodes. Caller and callee are -1 if the node represents no visible call.
    ``ranks`` (int64[N]) gives each node's index in the list of visible functions, or -1 if the node's function is
    hidden. A visible node's caller is its nearest visible ancestor.
    """
    shown = ranks >= 0
    shown[0] = True
    nearest = np.where(shown, np.arange(len(parents)), parents)
    while True:  # pointer jumping: the distance covered doubles with each step
        further = nearest[nearest]
        if np.array_equal(further, nearest):
            break
        nearest = further
    above = nearest[parents]
    is_call = shown & (above != 0)
    is_call[0] = False
    return np.where(is_call, ranks[above], -1), np.where(is_call, ranks, -1), above != parents


def _box(graph: CallGraph, number: int, unit: str) -> str:
    name, own, total = graph.names[number], graph.self_values[number], graph.totals[number]
    text = [name[:_MAX_NAME_CHARS], f"{quantity(own, unit)} ({share(own, graph.total)})"]
    if own != total:
        text.append(f"of {quantity(total, unit)} ({share(total, graph.total)})")
    size = 8 + math.ceil(24 * math.sqrt(own / graph.total))
    return (
        f"N{number + 1} [label={_quote(text)} tooltip={_quote([name])} fontsize={size} "
        f'fillcolor="{_colour(total / graph.total)}"]'
    )


def _arrow(graph: CallGraph, call: tuple[int, int, int, bool], unit: str) -> str:
    caller, callee, weight, is_dotted = call
    part = weight / graph.total
    dotted = " style=dotted" if is_dotted else ""
    # Only a box has the whole name: the arrows can be as many as the square of the boxes.
    tooltip = _quote([" -> ".join(graph.names[end][:_MAX_NAME_CHARS] for end in (caller, callee))])
    return (
        f"N{caller + 1} -> N{callee + 1} [label={_quote([quantity(weight, unit)])} weight={1 + int(100 * part)} "
        f"penwidth={1 + int(5 * part)} tooltip={tooltip}{dotted}]"
    )


def _colour(part: float) -> str:
    """Return a fill colour between pale grey (0) and red (1)."""
    fade = round(0xF0 - 0x68 * part)
    return f"#f0{fade:02x}{fade:02x}"


def _quote(lines: list[str]) -> str:
    """Join lines into a quoted DOT string, escaping all special characters."""
    clean = ("".join(char if char.isprintable() else "\ufffd" for char in line) for line in lines)
    return '"' + "\\n".join(line.replace("\\", "\\\\").replace('"', '\\"') for line in clean) + '"'
