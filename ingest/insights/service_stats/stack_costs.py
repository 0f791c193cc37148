"""Sums a profile's stacks by their innermost line of application code and their leaf."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from enum import StrEnum
from functools import cached_property
from itertools import pairwise
from typing import Final

import msgspec
import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from ingest.profiles.durations import bucket_bound_ns
from ingest.profiles.stacks.call_sites import CallSite, node_sites
from ingest.profiles.stacks.columns import I64, StackProfile, Symbols
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.line_kernels import at_or_below
from ingest.profiles.stacks.symbols import writable
from ingest.profiles.stacks.weighted_stacks import StackIndex, WeightedStacks
from ingest.storage.parts.grouping import group_rows

#: The file of a frame that is an SQL statement.
STATEMENT_FILE: Final = "<sql>"
#: The file of a frame that is the destination of an outgoing call.
DESTINATION_FILE: Final = "<outgoing>"
#: The functions whose duration the profiler counts as SQL time, as ``file function``.
_QUERY_FUNCTION: Final = re.compile(
    r"django/db/backends/utils\.py \S*_execute|sqlalchemy/\S+ \S*do_execute"
    r"|(?:psycopg/cursor(?:_async)?|asyncpg/connection)\.py \S*execute"
    r"|(?:pymysql/cursors|MySQLdb/cursors|aiomysql/cursors|mysql/connector/cursor(?:_cext)?)\.py \S*execute"
)


class CostKind(StrEnum):
    """What a cost measures."""

    CPU = "cpu"
    SQL = "sql"
    WAIT = "wait"
    OTHER = "other"  #: unattributed time, or a value that is not a time
    QUERIES = "queries"  #: a number of queries
    OUTGOING_CALLS = "outgoing_calls"
    OUTGOING_ERRORS = "outgoing_errors"
    OUTGOING_TIME = "outgoing_time"  #: overlaps with CPU time, with waiting, and with concurrent calls

    @cached_property
    def is_additive(self) -> bool:
        """Whether the cost is a part of a row's total."""
        return self in (CostKind.CPU, CostKind.SQL, CostKind.WAIT, CostKind.OTHER)


class WaitReason(StrEnum):
    """What a waiting time was spent waiting for."""

    OUTGOING = "outgoing"
    CORE = "core"
    GIL = "gil"
    LOCK = "lock"  #: also a pool, a queue or another thread
    SLEEP = "sleep"
    UNKNOWN = "unknown"


class StackCost(msgspec.Struct, frozen=True, eq=False):
    """The sum of the stacks that have the same line of application code and the same leaf.

    A page creates and copies thousands of these, which is much slower with a frozen dataclass.
    """

    line: CallSite  #: ``NO_SITE`` if the stacks have no application code
    leaf: CallSite
    kind: CostKind
    value: float
    is_in_query: bool = False
    profile: StackProfile | None = None
    stacks: WeightedStacks | None = None  #: with their values in ``profile``, the largest first
    reason: WaitReason = WaitReason.UNKNOWN
    #: The value that one sample stands for. It is 0 if the value was measured, or has plenty of samples.
    sample_value: float = 0.0

    def times(self, factor: float) -> StackCost:
        """Return the cost with its value multiplied."""
        return replace(self, value=self.value * factor, sample_value=self.sample_value * factor)

    def stack(self) -> list[CallSite]:
        """Return the largest of the stacks, leaf first."""
        if self.profile is None or self.stacks is None:
            return []
        nodes, node = [], int(self.stacks.leaves[0])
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
    index = StackIndex(symbols)
    own, in_query = index.own[leaves], _in_query(symbols)[leaves]
    location = symbols.node_location.astype(np.int64) + 1
    location[0] = 0
    _, group = group_rows((location[own], location[leaves], in_query.astype(np.int64)), len(leaves))
    _, largest, sizes = np.unique(group, return_index=True, return_counts=True)
    members, ends = leaves[np.argsort(group, kind="stable")], np.cumsum(sizes).tolist()
    values = profile.node_self[members].astype(np.float64)
    columns = (
        node_sites(symbols, own[largest]),
        node_sites(symbols, leaves[largest]),
        (np.bincount(group, profile.node_self[leaves]) / divisor).tolist(),
        in_query[largest].tolist(),
        [WeightedStacks(index, members[start:end], values[start:end]) for start, end in pairwise([0, *ends])],
    )
    return [
        StackCost(line, leaf, kind, value, is_in_query, profile, stacks)
        for line, leaf, value, is_in_query, stacks in zip(*columns, strict=True)
    ]


def with_sample_counts(costs: Iterable[StackCost], counts: Iterable[StackCost], max_value: float) -> list[StackCost]:
    """Set each cost's ``sample_value`` from the numbers of its samples.

    ``max_value`` is the most that a sample stands for. It applies where the samples were counted before the range.
    """
    numbers = {(count.line, count.leaf, count.is_in_query): count.value for count in counts}
    return [
        replace(
            cost, sample_value=min(cost.value / numbers.get((cost.line, cost.leaf, cost.is_in_query), 1), max_value)
        )
        for cost in costs
    ]


def weighted_stacks(costs: Iterable[StackCost]) -> list[WeightedStacks]:
    """Return the stacks of some costs by profile, scaled to the costs' values. Only additive costs count."""
    by_profile: dict[StackIndex, list[tuple[WeightedStacks, float]]] = defaultdict(list)
    for cost in costs:
        if cost.stacks is not None and cost.kind.is_additive:
            by_profile[cost.stacks.index].append((cost.stacks, cost.value))
    return [_scaled_together(index, parts) for index, parts in by_profile.items()]


def _scaled_together(index: StackIndex, parts: Sequence[tuple[WeightedStacks, float]]) -> WeightedStacks:
    """Concatenate groups of stacks, each scaled to the given total."""
    leaves = np.concatenate([stacks.leaves for stacks, _ in parts])
    values = np.concatenate([stacks.values for stacks, _ in parts])
    group = np.repeat(np.arange(len(parts)), [len(stacks.leaves) for stacks, _ in parts])
    totals = np.bincount(group, values, len(parts))
    factors = np.array([wanted for _, wanted in parts]) / np.where(totals, totals, 1.0)
    return WeightedStacks(index, leaves, values * factors[group])


def bucket_bounds(symbols: Symbols) -> I64:
    """Return, for each node of an exemplar profile, the duration bound that its root frame names, or else 0."""
    root = np.where(symbols.node_parent == 0, np.arange(symbols.node_count), symbols.node_parent)
    while not np.array_equal(further := root[root], root):
        root = further
    roots, index = np.unique(root, return_inverse=True)
    return np.array([bucket_bound_ns(site.function) or 0 for site in node_sites(symbols, roots)], np.int64)[index]


def _in_query(symbols: Symbols) -> NDArray[np.bool_]:
    """Return a mask of the nodes that are inside an SQL query. Every location must have a line."""
    strings = symbols.strings()
    functions = zip(symbols.function_filename.tolist(), symbols.function_name.tolist(), strict=True)
    queries = np.array([_runs_query(strings[file], strings[name]) for file, name in functions], np.bool_)
    locations = queries[symbols.line_function[symbols.location_line_offsets[:-1]]]
    found: NDArray[np.bool_] = at_or_below(symbols.node_parent, symbols.node_location, locations)
    return found


def _runs_query(file: str, function: str) -> bool:
    return "execute" in function and _QUERY_FUNCTION.search(f"{file} {function}") is not None
