"""Applies :mod:`ingest.profiles.cpu_estimate` to a function's history, by step, service and roll-up labels."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import replace

from ingest.profiles.cpu_estimate import BETWEEN_SAMPLES, NOT_SAMPLED, SURPLUS, SampledTime
from ingest.profiles.stacks.columns import Labels
from ingest.storage.rollups.reader import HourSums, RollupQuery
from phlareweb.common.profiles.call_types import CPU_SURPLUS, CPU_TIME
from phlareweb.common.time_units import NS_PER_MS

#: Values by profile type and function. None stands for all functions.
_Values = Counter[tuple[str, str | None]]
#: A service, its roll-up labels, and the start of a step in milliseconds.
_Cell = tuple[str, Labels, int]


class HistoryEstimate:
    """Collects the sums of one query of CPU time."""

    def __init__(self, function: str) -> None:
        self._function = function
        self._self_values: defaultdict[_Cell, _Values] = defaultdict(Counter)
        self._totals: defaultdict[_Cell, _Values] = defaultdict(Counter)

    def extended(self, wanted: RollupQuery) -> RollupQuery:
        """Return the query for all sums that :meth:`add` needs."""
        return replace(wanted, more_functions=(BETWEEN_SAMPLES, NOT_SAMPLED), more_types=(CPU_SURPLUS.id,))

    def add(self, sums: HourSums, step_start_ms: int) -> bool:
        """Record some sums, and return whether the query would have them without :meth:`extended`."""
        cell, key = (sums.service, sums.labels, step_start_ms), (sums.profile_type, sums.function)
        self._self_values[cell][key] += sums.self_value
        self._totals[cell][key] += sums.total_value
        return sums.profile_type == CPU_TIME.id and sums.function in (None, self._function)

    def corrections(self) -> Iterator[HourSums]:
        """Yield what must be added to the function's stored sums."""
        for cell, totals in self._totals.items():
            time = SampledTime(
                stored=totals[CPU_TIME.id, None] - totals[CPU_TIME.id, NOT_SAMPLED],
                # The stack `SURPLUS` repeats the sum of the others: with 3 ms and 4 ms, it has 7, and the total is 14.
                surplus=totals[CPU_SURPLUS.id, None] // 2,
                between=totals[CPU_TIME.id, BETWEEN_SAMPLES],
            )
            if time.needs_estimate and totals[CPU_TIME.id, None]:
                service, labels, start_ms = cell
                self_value, total = self._change(self._self_values[cell], time), self._change(totals, time)
                yield HourSums(service, labels, start_ms * NS_PER_MS, False, self_value, total, 0)

    def _change(self, values: _Values, time: SampledTime) -> int:
        stored = values[CPU_TIME.id, self._function]
        if self._function == NOT_SAMPLED:
            return -time.between
        if self._function in (BETWEEN_SAMPLES, SURPLUS):
            return -stored
        return round((stored + values[CPU_SURPLUS.id, self._function]) * time.factor) - stored
