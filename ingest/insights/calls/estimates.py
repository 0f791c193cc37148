"""Estimates the CPU time of each stack over a whole range, from sums alone.

An upload with few samples has measured time without a stack, or sampled time beyond the measured time. See
:mod:`phlareweb.agent.decoding.estimator` for the invariants. Profiles of other profilers have neither, and stay as they
are.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.steps import of_types
from ingest.profiles.call_types import CPU_SURPLUS, CPU_TIME
from ingest.profiles.comparison_side import Side
from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.stacks.call_sites import node_sites
from ingest.profiles.stacks.columns import StackProfile
from ingest.querier.service import Querier
from ingest.querier.types import QueryResult, Selection

#: The leaf of all measured time without a stack. As a root, it is work that the sampler cannot see.
NOT_SAMPLED: Final = "[not sampled]"
#: The root of the time that samples have missed only by chance.
BETWEEN_SAMPLES: Final = "[between samples]"
#: The root that repeats the sum of the other stacks of ``CPU_SURPLUS``.
SURPLUS: Final = "[surplus]"
#: With a smaller share between samples, the surplus moves no function by enough to be worth a second query.
_NEGLIGIBLE_SHARE: Final = 0.01


def with_surplus(sel: Selection) -> Selection:
    """Extend a selection of CPU time, so that each stack has the whole weight of its samples."""
    return of_types(sel, (CPU_TIME, CPU_SURPLUS)) if sel.profile_type == CPU_TIME else sel


def estimated(profile: StackProfile) -> StackProfile:
    """Scale the sampled stacks of CPU time that was merged with its surplus, so that the total is the measured time."""
    values = profile.node_self
    is_between, is_surplus, is_unseen = _marked(profile, BETWEEN_SAMPLES, SURPLUS, NOT_SAMPLED)
    sampled = np.where(is_between | is_surplus | is_unseen, 0, values)
    if not (sampled.any() and values[is_between | is_surplus].any()):
        return profile
    measured_ns = sampled.sum() - values[is_surplus].sum() + values[is_between].sum()
    scaled = np.diff(np.rint(np.cumsum(sampled) / sampled.sum() * measured_ns), prepend=0).astype(np.int64)
    return StackProfile(profile.symbols, scaled + values * is_unseen)


def estimated_side(querier: Querier, sel: Selection) -> QueryResult[Side]:
    """Read one side of a comparison, with shares that do not depend on how densely it was sampled."""
    result = querier.comparison_side(sel)
    stored = result.value
    [is_between] = _marked(stored.merged, BETWEEN_SAMPLES)
    between_ns = stored.merged.node_self[is_between].sum()
    if between_ns in (0, stored.whole):
        return result
    side = querier.comparison_side(with_surplus(sel)).value if between_ns > _NEGLIGIBLE_SHARE * stored.whole else stored
    is_between, is_surplus = _marked(side.merged, BETWEEN_SAMPLES, SURPLUS)
    merged = StackProfile(side.merged.symbols, np.where(is_between | is_surplus, 0, side.merged.node_self))
    unit = stored.size.total / max(int(merged.node_self.sum()), 1)
    return replace(result, value=replace(stored, merged=merged, sums=list(map(_without_markers, side.sums)), unit=unit))


def _marked(profile: StackProfile, *roots: str) -> list[NDArray[np.bool_]]:
    """Return, for each name, a mask of the root frames of that name and of their callees."""
    parents = profile.symbols.node_parent
    nodes = np.flatnonzero(parents == 0)
    names = np.array([site.function for site in node_sites(profile.symbols, nodes)], object)
    masks = [np.isin(np.arange(len(parents)), nodes[names == root]) for root in roots]
    return [mask | mask[parents] for mask in masks]


def _without_markers(sums: FunctionSums) -> FunctionSums:
    """Append negative entries that cancel the markers in the total, and in each function of their stacks."""
    index = {name: at for at, name in enumerate(sums.names)}
    parts = [(sums.cell, sums.function, sums.total)]
    for stack in ((BETWEEN_SAMPLES, NOT_SAMPLED), (SURPLUS,)):
        rows = sums.function == index.get(stack[0], -1)
        for function in (len(sums.names), *(index[name] for name in stack if name in index)):
            parts.append((sums.cell[rows], np.full(rows.sum(), function), -sums.total[rows]))
    return FunctionSums(sums.names, *map(np.concatenate, zip(*parts, strict=True)))
