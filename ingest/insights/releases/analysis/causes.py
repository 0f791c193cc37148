"""Separates the functions that caused a change from the functions that changed only as a side effect.

When one function grows, its callers grow too. A function that has grown at equal load counts as a cause in three cases:

  - It is new, but its caller is not.
  - Its callees do not explain its growth.
  - It is called more often, so that its own code and its callees grew by the same factor.
"""

from collections.abc import Collection

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.arrays import F64
from ingest.insights.releases.analysis.equal_load import EqualLoad
from ingest.insights.releases.analysis.shared_tree import SharedTree
from ingest.insights.releases.analysis.thresholds import (
    ABSENT_SHARE,
    EVEN_GROWTH_FRACTION,
    MIN_CAUSE_FRACTION,
    MINOR_CAUSE_FRACTION,
    PASS_THROUGH_FRACTION,
    REPLACED_FRACTION,
)


def causes(
    tree: SharedTree, load: EqualLoad, grown: Collection[str], shrunk: Collection[str], smallest_change: float
) -> tuple[set[str], set[str]]:
    """Return the functions in ``grown`` and in ``shrunk`` that caused a change.

    Functions that changed only as a side effect of another function are omitted.
    """
    before, after = load.totals
    is_candidate = np.array([name in grown or name in shrunk for name in tree.names], np.bool_)
    least = MINOR_CAUSE_FRACTION * float(np.abs(tree.of_functions(after - before))[is_candidate].max(initial=0.0))
    return (
        _grown(tree, (before, after), _new(tree, 0), grown, max(smallest_change, least)),
        _grown(tree, (after, before), _new(tree, 1), shrunk, max(smallest_change * load.scale, least)),
    )


def is_relocated(tree: SharedTree, function: int, side: int) -> bool:
    """Return whether a function that exists only on ``side`` replaces other work of its callers.

    This is the case after renaming, extracting or wrapping a function.
    """
    is_mine = tree.is_outermost & (tree.functions == function)
    callers = tree.parents[is_mine]
    while (is_absent := (tree.totals[1 - side, callers] == 0) & (callers > 0)).any():
        callers[is_absent] = tree.parents[callers[is_absent]]
    callers = np.unique(callers)
    callees = np.flatnonzero(np.isin(tree.parents, callers))
    here, there = (np.append(tree.totals[at, callees], tree.own(tree.totals[at])[callers]) for at in (side, 1 - side))
    replaced = (there - here)[here < REPLACED_FRACTION * there].sum()
    return bool(replaced >= MIN_CAUSE_FRACTION * tree.totals[side, is_mine].sum())


def _new(tree: SharedTree, side: int) -> NDArray[np.bool_]:
    """Return a bool[F] mask of the functions that are absent or nearly absent on ``side``.

    There is one exception: a nearly absent function whose value on the other side comes almost entirely from a
    completely new callee. Such a function is not marked, because it is not new: it used to be cheap and rarely sampled,
    and now it calls something expensive.
    """
    was, now = (tree.of_functions(tree.totals[at]) for at in (side, 1 - side))
    is_new = was < ABSENT_SHARE
    for at in np.flatnonzero(is_new & (was > 0) & (now >= ABSENT_SHARE)).tolist():
        inside = np.flatnonzero(tree.below(tree.functions == at) & tree.is_outermost)
        parts = tree.by_function(inside, tree.totals[1 - side])
        is_new[at] = parts[was == 0].max(initial=0.0) < PASS_THROUGH_FRACTION * now[at]
    return is_new


def _grown(
    tree: SharedTree,
    totals: tuple[F64, F64],
    is_new: NDArray[np.bool_],
    certain: Collection[str],
    smallest_change: float,
) -> set[str]:
    """Return the functions that caused growth, excluding functions that grew only because a caller or callee grew.

    Functions are tried in the order of their growth. In this tree ``render`` is a cause, and so is ``audit``.
    ``escape`` grew only inside ``render``, and ``view`` only passes on the growth of its callees::

        view +10
            render +8
                escape +2
            audit +2
    """
    before, after = totals
    growth = after - before
    function_growth = tree.of_functions(growth)
    candidates = [
        function for function in np.argsort(-function_growth, kind="stable").tolist()
        if function_growth[function] >= smallest_change and tree.names[function] in certain
    ]  # fmt: skip
    causes: set[str] = set()
    is_cause = np.zeros(len(growth), np.bool_)  # outermost frames of causes
    is_explained = is_cause.copy()  # those frames and their descendants
    for function in candidates:
        is_own_frame = tree.functions == function
        is_in_subtree = tree.below(is_own_frame)
        growth_outside_causes = growth[is_own_frame & tree.is_outermost & ~is_explained].sum()
        growth_of_called_causes = growth[is_in_subtree & is_cause & ~is_own_frame].sum()
        unexplained_growth = growth_outside_causes - growth_of_called_causes
        if unexplained_growth < MIN_CAUSE_FRACTION * function_growth[function]:
            continue
        if is_new[function] or _grew_itself(tree, function, before, after):
            causes.add(tree.names[function])
            is_cause |= is_own_frame & tree.is_outermost
            is_explained |= is_in_subtree
    return causes


def _grew_itself(tree: SharedTree, function: int, before: F64, after: F64) -> bool:
    """Return whether a function is responsible for its own growth.

    This is the case if most of the growth is in its own code, or if its own code and its callees grew evenly.
    """
    is_own_frame = tree.functions == function
    callee_frames = np.flatnonzero(is_own_frame[tree.parents] & ~is_own_frame)
    parts = [
        np.append(tree.by_function(callee_frames, values), tree.own(values)[is_own_frame].sum())
        for values in (before, after)
    ]
    growth = parts[1] - parts[0]
    whole = growth.sum()
    if growth[-1] >= MIN_CAUSE_FRACTION * whole:
        return True
    uneven = np.abs(parts[1] - parts[0] * parts[1].sum() / parts[0].sum()).sum()
    return bool(uneven < EVEN_GROWTH_FRACTION * whole and parts[1].max() < PASS_THROUGH_FRACTION * parts[1].sum())
