"""Estimates the CPU time of each stack over a whole selection, from sums alone.

An upload of the Python profiler with few samples has measured time without a stack, or sampled time beyond the measured
time, which it sends as the type ``CPU_SURPLUS``. See :mod:`phlareweb.agent.decoding.estimator` for the invariants. A
stack's *weight* is its value in both types together. Its estimate is its weight times :attr:`SampledTime.factor`, so
the total remains the measured time.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.labels.labels import (
    LABEL_NAME,
    LABEL_PERIOD_TYPE,
    LABEL_PERIOD_UNIT,
    LABEL_PROFILE_TYPE,
    LABEL_TYPE,
    LABEL_UNIT,
)
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import StackProfile, Symbols
from ingest.profiles.stacks.projection import prune
from ingest.profiles.stacks.site_nodes import node_sites
from phlareweb.common.profiles.call_types import CPU_TIME

#: The leaf of all measured time without a stack. As a root, it is work that the sampler cannot see.
NOT_SAMPLED: Final = "[not sampled]"
#: The root of the time that samples have missed only by chance.
BETWEEN_SAMPLES: Final = "[between samples]"
#: The root that repeats the sum of the other stacks of ``CPU_SURPLUS``.
SURPLUS: Final = "[surplus]"

_LABELS_OF_CPU: Final = {
    LABEL_PROFILE_TYPE: CPU_TIME.id,
    LABEL_NAME: CPU_TIME.name,
    LABEL_TYPE: CPU_TIME.sample_type,
    LABEL_UNIT: CPU_TIME.sample_unit,
    LABEL_PERIOD_TYPE: CPU_TIME.period_type,
    LABEL_PERIOD_UNIT: CPU_TIME.period_unit,
}


class SampledTime(NamedTuple):
    """The sums that determine the estimate of a selection."""

    stored: int  #: the values of the sampled stacks in ``CPU_TIME``
    surplus: int  #: and in ``CPU_SURPLUS``
    between: int  #: the value of ``BETWEEN_SAMPLES``

    @property
    def needs_estimate(self) -> bool:
        """False for dense samples, for other profilers, and if there is no sample that could stand for the time."""
        return self.stored >= 0 and self.stored + self.surplus > 0 and bool(self.surplus or self.between)

    @property
    def factor(self) -> float:
        return (self.stored + self.between) / (self.stored + self.surplus) if self.needs_estimate else 1.0


class NodeKinds(NamedTuple):
    """Disjoint masks of the nodes of a tree. The remaining nodes are work that the sampler cannot see."""

    sampled: NDArray[np.bool_]
    surplus: NDArray[np.bool_]
    between: NDArray[np.bool_]

    @classmethod
    def of(cls, symbols: Symbols) -> NodeKinds:
        parents = symbols.node_parent
        roots = np.flatnonzero(parents == 0)
        names = np.array([site.function for site in node_sites(symbols, roots)], object)

        def at_or_below(name: str) -> NDArray[np.bool_]:
            mask = np.zeros(len(parents), np.bool_)
            mask[roots[names == name]] = True
            return mask | mask[parents]  # these stacks have at most two frames

        surplus, between, unseen = map(at_or_below, (SURPLUS, BETWEEN_SAMPLES, NOT_SAMPLED))
        return cls(~(surplus | between | unseen), surplus, between)


def estimate_cpu_time(profile: StackProfile) -> tuple[StackProfile, SampledTime]:
    """Return the estimate for CPU time that was merged with its surplus, and the sums that it rests on."""
    kinds, values = NodeKinds.of(profile.symbols), profile.node_self
    weight, surplus, between = (int(values[mask].sum()) for mask in kinds)
    time = SampledTime(max(weight - surplus, 0), surplus, between)
    if not (weight and time.needs_estimate):
        return profile, SampledTime(0, 0, 0)
    shares = (values * kinds.sampled * time.factor).astype(np.int64)
    # Giving all that rounding has lost to one stack keeps the others independent of the order of the nodes.
    shares[np.argmax(values * kinds.sampled)] += time.stored + between - shares.sum()
    return prune(profile.symbols, np.where(kinds.sampled | kinds.surplus | kinds.between, shares, values)), time


def estimated_sums(sums: FunctionSums, time: SampledTime) -> FunctionSums:
    """Return the observations that belong to the result of :func:`estimate_cpu_time`.

    Negative entries cancel the markers in the total, and in each function of their stacks.
    """
    if not time.needs_estimate:
        return sums
    index = {name: at for at, name in enumerate(sums.names)}
    parts = [(sums.cell, sums.function, sums.total)]
    for stack in ((BETWEEN_SAMPLES, NOT_SAMPLED), (SURPLUS,)):
        rows = sums.function == index.get(stack[0], -1)
        for function in (len(sums.names), *(index[name] for name in stack if name in index)):
            parts.append((sums.cell[rows], np.full(rows.sum(), function), -sums.total[rows]))
    cell, functions, total = map(np.concatenate, zip(*parts, strict=True))
    return FunctionSums(sums.names, cell, functions, np.rint(total * time.factor).astype(np.int64))


def has_time_between_samples(profile: StackProfile) -> bool:
    has_name = BETWEEN_SAMPLES.encode() in profile.symbols.string_bytes.tobytes()  # cheap, for other profilers
    return has_name and bool(profile.node_self[NodeKinds.of(profile.symbols).between].any())


def for_any_type(matchers: Iterable[Matcher]) -> tuple[Matcher, ...] | None:
    """Return the matchers without those on the type, to select a surplus. None if they do not select ``CPU_TIME``."""
    others = []
    for matcher in matchers:
        if matcher.name not in _LABELS_OF_CPU:
            others.append(matcher)
        elif not matcher.matches(_LABELS_OF_CPU[matcher.name]):
            return None
    return tuple(others)
