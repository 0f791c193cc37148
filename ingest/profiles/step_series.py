"""A time series as NumPy columns, for analyses that read one series per process."""

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, Labels


@dataclass(frozen=True, slots=True)
class StepSeries:
    """The time series of one label group. Steps without data are omitted, and the series has at least one point."""

    labels: Labels  #: sorted; labels with an empty value are omitted
    times_ms: I64  #: the end of each step in Unix milliseconds, ascending
    values: NDArray[np.float64]

    @property
    def first_ms(self) -> int:
        """The time of the first point."""
        return int(self.times_ms[0])

    @property
    def last_ms(self) -> int:
        """The time of the last point."""
        return int(self.times_ms[-1])

    def part(self, start: int, end: int | None = None) -> StepSeries:
        """Return the points from index ``start`` up to, but not including, index ``end``."""
        return StepSeries(self.labels, self.times_ms[start:end], self.values[start:end])

    def followed_by(self, later: StepSeries) -> StepSeries:
        """Return this series with the points of ``later`` appended."""
        times_ms, values = np.concatenate((self.times_ms, later.times_ms)), np.concatenate((self.values, later.values))
        return StepSeries(self.labels, times_ms, values)
