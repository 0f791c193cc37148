"""Sums a profile's stacks by their innermost line of application code and their leaf."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.durations import bucket_bound_ns
from ingest.profiles.stacks.call_sites import CallSite, nearest_own, node_sites
from ingest.profiles.stacks.columns import I64, StackProfile, Symbols
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.line_kernels import at_or_below
from ingest.profiles.stacks.symbols import writable
from ingest.storage.parts.grouping import group_rows

#: The file of a frame that is an SQL statement.
STATEMENT_FILE: Final = "<sql>"
#: The functions whose duration the profiler counts as SQL time, as ``file function``.
_QUERY_FUNCTION: Final = re.compile(
    r"django/db/backends/utils\.py \S*_execute|sqlalchemy/\S+ \S*do_execute"
    r"|(?:psycopg/cursor(?:_async)?|asyncpg/connection)\.py \S*execute"
)


class CostKind(StrEnum):
    """What a cost measures."""

    CPU = "cpu"
    SQL = "sql"
    WAIT = "wait"
    OTHER = "other"  #: unattributed time, or a value that is not a time
    QUERIES = "queries"  #: a number of queries, which is not part of a row's total


@dataclass(frozen=True, slots=True, eq=False)
class StackCost:
    """The sum of the stacks that have the same line of application code and the same leaf."""

    line: CallSite  #: ``NO_SITE`` if the stacks have no application code
    leaf: CallSite
    kind: CostKind
    value: float
    is_in_query: bool = False
    profile: StackProfile | None = None
    node: int = 0  #: the largest of the stacks in ``profile``

    def times(self, factor: float) -> StackCost:
        """Return the cost with its value multiplied."""
        return replace(self, value=self.value * factor)

    def stack(self) -> list[CallSite]:
        """Return the largest of the stacks, leaf first."""
        if self.profile is None:
            return []
        nodes, node = [], self.node
        while node:
            nodes.append(node)
            node = int(self.profile.symbols.node_parent[node])
        return node_sites(self.profile.symbols, np.array(nodes, np.int64))


def stack_costs(profile: StackProfile, kind: CostKind, divisor: float = 1.0) -> list[StackCost]:
    """Return the costs of a profile that still has its locations, each divided by ``divisor``."""
    leaves = np.flatnonzero(profile.node_self)
    if not len(leaves):
        return []
    symbols = with_named_frames(writable(profile.symbols), np.ones(len(profile.symbols.location_mapping), np.bool_))
    profile = StackProfile(symbols, profile.node_self)
    leaves = leaves[np.argsort(-profile.node_self[leaves], kind="stable")]
    own, in_query = nearest_own(symbols)[leaves], _in_query(symbols)[leaves]
    location = symbols.node_location.astype(np.int64) + 1
    location[0] = 0
    _, group = group_rows((location[own], location[leaves], in_query.astype(np.int64)), len(leaves))
    largest = np.unique(group, return_index=True)[1]
    columns = (
        node_sites(symbols, own[largest]),
        node_sites(symbols, leaves[largest]),
        (np.bincount(group, profile.node_self[leaves]) / divisor).tolist(),
        in_query[largest].tolist(),
        leaves[largest].tolist(),
    )
    return [
        StackCost(line, leaf, kind, value, is_in_query, profile, node)
        for line, leaf, value, is_in_query, node in zip(*columns, strict=True)
    ]


def bucket_bounds(symbols: Symbols) -> I64:
    """Return, for each node of an exemplar profile, the duration bound that its root frame names, or else 0."""
    root = np.where(symbols.node_parent == 0, np.arange(symbols.node_count), symbols.node_parent)
    while not np.array_equal(further := root[root], root):
        root = further
    roots, index = np.unique(root, return_inverse=True)
    return np.array([bucket_bound_ns(one.function) or 0 for one in node_sites(symbols, roots)], np.int64)[index]


def _in_query(symbols: Symbols) -> NDArray[np.bool_]:
    """Return a mask of the nodes that are inside an SQL query. Every location must have a line."""
    strings = symbols.strings()
    functions = zip(symbols.function_filename.tolist(), symbols.function_name.tolist(), strict=True)
    queries = np.array([bool(_QUERY_FUNCTION.search(f"{strings[a]} {strings[b]}")) for a, b in functions], np.bool_)
    locations = queries[symbols.line_function[symbols.location_line_offsets[:-1]]]
    found: NDArray[np.bool_] = at_or_below(symbols.node_parent, symbols.node_location, locations)
    return found
