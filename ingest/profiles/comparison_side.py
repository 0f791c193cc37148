"""What a query reads for one side of a comparison."""

from collections.abc import Sequence
from dataclasses import dataclass

from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.stacks.columns import StackProfile


@dataclass(frozen=True, slots=True)
class Side:
    """One side of a comparison: the profiles that one query selected."""

    merged: StackProfile
    sums: Sequence[FunctionSums]
    profiles: int
    unit: float = 1.0  #: scale factor for the values
    process_ms: int = 0  #: the time for which each process has profiles, summed over the processes; 0 if unknown
    is_gauge: bool = False

    @property
    def whole(self) -> int:
        """Sum of all values."""
        return int(self.merged.node_self.sum())

    @property
    def size(self) -> SideSize:
        """The number of profiles and their scaled total."""
        return SideSize(self.profiles, self.whole if self.unit == 1 else round(self.whole * self.unit))


@dataclass(frozen=True, slots=True)
class SideSize:
    """The number of profiles of one side, and their total value."""

    profiles: int
    total: int  #: sum of all profiles; for gauges, the average over the range
