"""Removes the effect of load from a comparison of shares, using the call tree alone.

A function's share changes when other functions change, and when the mix of requests changes. More requests of one kind
scale all parts of their handler by the same factor, whereas a change in the code scales only some parts. Each handler's
*load factor* is therefore the factor by which most of its parts have changed. Any deviation from that factor is a
change in the code.

Stacks do not say which functions are handlers. The *trunk* is the code that dispatches work: the known dispatchers of
frameworks, their callers, and every function with more than half of the total. The trunk's callees are treated as
possible handlers.

Shares alone cannot tell whether one part grew or the others shrank. The runs of a script can: work that costs as much
per run as before has not changed, even if it is the minority.
"""

import math
import re
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.arrays import F64
from ingest.insights.releases.analysis.shared_tree import SharedTree
from ingest.insights.releases.analysis.thresholds import (
    FIXED_WORK_FRACTION,
    MAX_LOAD_VOTE,
    MAX_UNCHANGED_WEIGHT,
    PASS_THROUGH_FRACTION,
    SMALL_HANDLER_SHARE,
)

#: Functions that call request handlers or tasks, in frameworks for Python, Go, Java, Node.js and Ruby.
_DISPATCHER: Final = re.compile(
    r"(?:^|[./#:])(?:_get_response(?:_async)?|(?:API)?View\.dispatch|dispatch_request|run_endpoint_function"
    r"|WorkerThread\.run|__protected_call__|Job\._execute|ServeHTTP|\(\*Context\)\.Next|process(?:Unary|Streaming)RPC"
    r"|InvocableHandlerMethod\.doInvoke|handle_request|handleRequest|send_action)$"
)
#: A decorator between a dispatcher and handlers. Several handlers may share one.
_WRAPPER: Final = re.compile(r"(?i)wrap|decorat|\.inner$")
#: The vote for an unchanged load. It breaks ties, and loses against two parts that agree.
_DEFAULT_VOTE: Final = 1.1 * MAX_LOAD_VOTE
#: An extra vote for the large function whose share fell most, so that a tie is read as growth of the others. Without
#: it, a function with a few samples would decide.
_GROWTH_VOTE: Final = 0.5 * MAX_UNCHANGED_WEIGHT


@dataclass(frozen=True, slots=True)
class EqualLoad:
    """The values that the nodes of a tree would have if both sides had the same load."""

    #: float64[2, N], before and after. Each handler is scaled to the larger of its two loads, so that a change is not
    #: hidden by less traffic.
    totals: F64
    scale: float  #: the share of unchanged code on the right side, divided by its share on the left
    is_trunk: NDArray[np.bool_]


def plain_shares(tree: SharedTree) -> EqualLoad:
    """Scale one side so that unchanged code has the same share on both sides, without estimating load per handler.

    This simpler correction is used for gauges, whose values do not depend on the number of requests.
    """
    scale = _unchanged_scale(tree)
    return EqualLoad(tree.totals * [[scale], [1.0]], scale, np.arange(len(tree.parents)) == 0)


def equal_load(tree: SharedTree, process_ratio: float | None, run_ratio: float | None) -> EqualLoad:
    """Estimate how the load of each handler has changed, and remove that effect from the shares.

    ``process_ratio`` compares the usage per process and per second: it is the right side's usage divided by the left
    side's. ``run_ratio`` compares the usage per run of a script in the same way. Each is None if unknown.
    """
    scale = _unchanged_scale(tree, run_ratio)
    is_dispatcher = _dispatchers(tree)
    is_trunk = (_node_totals(tree, is_dispatcher.astype(np.float64)) > 0) | (tree.totals.min(axis=0) > 0.5)
    factors = _LoadFactors(tree, is_trunk, is_dispatcher, process_ratio, run_ratio).of_nodes(scale)
    own = np.array([tree.own(totals) for totals in tree.totals])
    # A handler that ran on one side only has nothing to be compared with.
    is_one_sided = is_dispatcher[tree.parents] & ~is_trunk & (tree.totals.min(axis=0) == 0)
    own[:, tree.below(is_one_sided)] = 0.0
    larger = np.maximum(factors, scale)
    return EqualLoad(
        np.array([_node_totals(tree, own[0] * larger), _node_totals(tree, own[1] * larger / factors)]), scale, is_trunk
    )


def _common_factor(ratios: F64, sizes: F64, default: float, run_ratio: float | None) -> float:
    """Return the typical factor by which the parts of a handler have changed, as a weighted median.

    ``ratios`` has each part's new value divided by its old value. ``sizes`` has each part's fraction of the handler.
    ``default`` is included in the median with a small weight, to break ties.
    """
    votes = _votes(ratios, sizes, MAX_LOAD_VOTE, run_ratio)
    return _weighted_median(np.append(ratios, default), np.append(votes, _DEFAULT_VOTE))


def _votes(ratios: F64, sizes: F64, max_vote: float, run_ratio: float | None) -> F64:
    """Return the weight of each part in an estimate of what is unchanged.

    If the parts whose cost per run is constant amount to ``max_vote``, the other parts get no weight.
    """
    votes = np.minimum(sizes, max_vote)
    if run_ratio is None:
        return votes
    is_constant = np.abs(np.log(ratios * run_ratio)) < FIXED_WORK_FRACTION * abs(math.log(run_ratio))
    return votes * is_constant if votes[is_constant].sum() >= max_vote else votes


class _LoadFactors:
    """Estimates each call tree node's load factor: how much a change of load has scaled the node's share."""

    def __init__(
        self,
        tree: SharedTree,
        is_trunk: NDArray[np.bool_],
        is_dispatcher: NDArray[np.bool_],
        process_ratio: float | None,
        run_ratio: float | None,
    ) -> None:
        self._tree = tree
        self._is_trunk = is_trunk
        self._is_dispatcher = is_dispatcher
        self._process_ratio = process_ratio
        self._run_ratio = run_ratio
        self._own = np.array([tree.own(totals) for totals in tree.totals])
        self._children: list[list[int]] = [[] for _ in tree.parents]
        #: Each node's first descendant that does more than pass on to one callee.
        self._branching = list(range(len(tree.parents)))
        before, parents = tree.totals[0].tolist(), tree.parents.tolist()
        for node in range(len(parents) - 1, 0, -1):
            self._children[parents[node]].append(node)
            if before[node] > PASS_THROUGH_FRACTION * before[parents[node]]:
                self._branching[parents[node]] = self._branching[node]

    def of_nodes(self, scale: float) -> F64:
        """Return each node's load factor, given the root's factor ``scale``. A node inside a handler gets the handler's
        factor.
        """
        parents = self._tree.parents
        factors = np.full(len(parents), scale)
        lowest, highest = factors.copy(), factors.copy()  # of a trunk node and the handlers below it
        undecided = {}
        callees = np.flatnonzero(self._is_trunk[parents])[1:].tolist()
        for node in callees:
            default = factors[parents[node]]
            before, after = self._parts(node)
            ratio = after.sum() / before.sum() if len(before) else default
            sizes = before / (before.sum() or 1.0)
            is_fixed = self._is_fixed(ratio, default)
            if np.minimum(sizes, MAX_LOAD_VOTE).sum() > _DEFAULT_VOTE:
                factors[node] = _common_factor(after / before, sizes, default, self._run_ratio)
            elif is_fixed or self._is_dispatcher[parents[node]]:
                factors[node] = ratio
            else:
                factors[node], undecided[node] = default, ratio
            is_handler = not is_fixed and self._tree.totals[:, node].max() >= SMALL_HANDLER_SHARE
            lowest[node] = highest[node] = factors[node] if is_handler or self._is_trunk[node] else default
        for node in reversed(callees):
            lowest[parents[node]] = min(lowest[parents[node]], lowest[node])
            highest[parents[node]] = max(highest[parents[node]], highest[node])
        # A function without parts to compare may serve any of the handlers next to it, and so follow the load of any.
        for node, ratio in undecided.items():
            factors[node] = np.clip(ratio, lowest[parents[node]], highest[parents[node]])
        for node in np.flatnonzero(~self._is_trunk[parents]).tolist():
            factors[node] = factors[parents[node]]
        return factors

    def _parts(self, node: int) -> F64:
        """Return the old and new values of a node's parts, which are its callees and its own code.

        Parts that exist on only one side are omitted.
        """
        at = self._branching[node]
        parts = np.column_stack((self._tree.totals[:, self._children[at]], self._own[:, at]))
        # Self values are differences of totals, so rounding errors remain where there is no own code.
        both: F64 = parts[:, (parts > 1e-6 * self._tree.totals[:, at, None]).all(axis=0)]
        return both

    def _is_fixed(self, ratio: float, default: float) -> bool:
        """Return whether a node does a fixed amount of work per process, such as exporting metrics.

        The share of such a node changes with the load although its cost does not.
        """
        if self._process_ratio is None:
            return False
        return abs(math.log(ratio * self._process_ratio)) < FIXED_WORK_FRACTION * abs(math.log(ratio / default))


def _dispatchers(tree: SharedTree) -> NDArray[np.bool_]:
    """Return a mask of the nodes whose callees are known to be handlers."""

    def named(pattern: re.Pattern[str]) -> NDArray[np.bool_]:
        return np.array([*(bool(pattern.search(name)) for name in tree.names), False])[tree.functions]

    found, is_wrapper = named(_DISPATCHER), named(_WRAPPER)
    while (more := is_wrapper & found[tree.parents] & ~found).any():
        found |= more
    return found


def _unchanged_scale(tree: SharedTree, run_ratio: float | None = None) -> float:
    """Return the share of unchanged code on the right side, divided by its share on the left side.

    This factor is estimated as the weighted median of the after/before ratios of all functions.
    """
    nodes = np.arange(len(tree.parents))
    before, after = (tree.by_function(nodes, tree.own(totals)) for totals in tree.totals)
    both = (before > 0) & (after > 0)
    if not both.any():
        return 1.0
    ratios = after[both] / before[both]
    votes = _votes(ratios, before[both], MAX_UNCHANGED_WEIGHT, run_ratio)
    lowest = ratios[votes >= votes.max() / 2].min()
    return _weighted_median(np.append(ratios, lowest), np.append(votes, _GROWTH_VOTE))


def _weighted_median(values: F64, weights: F64) -> float:
    order = np.argsort(values)
    so_far = np.cumsum(weights[order])
    return float(values[order][np.searchsorted(so_far, so_far[-1] / 2)])


def _node_totals(tree: SharedTree, own: F64) -> F64:
    """Return the total of each node, given the self values."""
    totals, parents = own.tolist(), tree.parents.tolist()
    for node in range(len(totals) - 1, 0, -1):
        totals[parents[node]] += totals[node]
    return np.array(totals)
