"""Sums a profile's stacks by their innermost line of application code and their leaf."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, StackProfile, Symbols
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.line_kernels import at_or_below
from ingest.profiles.stacks.site_nodes import node_sites
from ingest.profiles.stacks.symbols import writable
from ingest.profiles.stacks.weighted_stacks import StackIndex, WeightedStacks
from ingest.storage.parts.grouping import group_rows
from phlareweb.common.line_costs.costs import CostKind, StackCost, runs_query
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.durations import bucket_bound_ns


@dataclass(frozen=True, slots=True, eq=False)
class ProfileStacks:
    """The stacks of a stored profile that a cost is the sum of."""

    profile: StackProfile
    stacks: WeightedStacks  #: with their values in ``profile``, the largest first

    def largest(self) -> list[CallSite]:
        """Return the largest of the stacks, leaf first."""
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
        StackCost(line.statement, leaf, kind, value, is_in_query, ProfileStacks(profile, stacks))
        for line, leaf, value, is_in_query, stacks in zip(*columns, strict=True)
    ]


def weighted_stacks(costs: Iterable[StackCost]) -> list[WeightedStacks]:
    """Return the stacks of some costs by profile, scaled to the costs' values. Only additive costs count."""
    by_profile: dict[StackIndex, list[tuple[WeightedStacks, float]]] = defaultdict(list)
    for cost in costs:
        if isinstance(cost.origin, ProfileStacks) and cost.kind.is_additive:
            by_profile[cost.origin.stacks.index].append((cost.origin.stacks, cost.value))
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
    queries = np.array([runs_query(strings[file], strings[name]) for file, name in functions], np.bool_)
    locations = queries[symbols.line_function[symbols.location_line_offsets[:-1]]]
    found: NDArray[np.bool_] = at_or_below(symbols.node_parent, symbols.node_location, locations)
    return found
