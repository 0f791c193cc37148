"""The measures of calls as arrays."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

import numpy as np

from ingest.insights.calls.arrays import F64
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.profiles.call_types import CALLS
from phlareweb.common.profiles.profile_type import ProfileType


@dataclass(frozen=True, slots=True)
class CallTotals:
    """Numbers of finished calls and the totals of their measures. All arrays have the same shape.

    The first axis is the time step or the instance. In a comparison, a second axis is the handler.
    """

    calls: F64
    measures: Mapping[Measure, F64]  #: has only the measures that were sent
    #: The calls for which a measure is known, if it has a ``base_type``.
    bases: Mapping[Measure, F64] = field(default_factory=dict)

    def __getitem__(self, measure: Measure) -> F64:
        """Return a measure's totals, or zeros if it was not sent."""
        return self.measures[measure] if measure in self.measures else np.zeros_like(self.calls)

    def measured_calls(self, measure: Measure) -> F64:
        """Return the numbers of calls to divide a measure's totals by."""
        return self.bases.get(measure, self.calls)

    def of_type(self, profile_type: ProfileType) -> F64:
        """Return the array that sums a profile type. Raises KeyError if there is none."""
        arrays = {MEASURE_TABLE[measure].profile_type: totals for measure, totals in self.measures.items()}
        arrays |= {MEASURE_TABLE[measure].base_type or CALLS: calls for measure, calls in self.bases.items()}
        return self.calls if profile_type == CALLS else arrays[profile_type]

    def map(self, function: Callable[[F64], F64]) -> CallTotals:
        """Apply a function to every array."""
        measures = {measure: function(totals) for measure, totals in self.measures.items()}
        return CallTotals(function(self.calls), measures, {name: function(calls) for name, calls in self.bases.items()})

    @classmethod
    def zeros(cls, shape: tuple[int, ...], measures: Collection[Measure]) -> CallTotals:
        """Return totals to add to."""
        bases = {measure: np.zeros(shape) for measure in measures if MEASURE_TABLE[measure].base_type}
        return cls(np.zeros(shape), {measure: np.zeros(shape) for measure in measures}, bases)

    def add(self, index: tuple[slice | int, ...], other: CallTotals) -> None:
        """Add ``other`` to a part of each array, in place. Measures that this object lacks are ignored."""
        self.calls[index] += other.calls
        for own, added in ((self.measures, other.measures), (self.bases, other.bases)):
            for measure in own.keys() & added.keys():
                own[measure][index] += added[measure]
