"""Words the row of a line that has worked beside the lines that make up the duration."""

from __future__ import annotations

from typing import Final

from phlareweb.common.text.service_lines import IN_PARALLEL, RowText
from phlareweb.common.text.units import quantity

#: A row whose part of the duration is less than this share of its CPU time would read as cheaper than it is.
_MAX_DURATION_SHARE: Final = 0.5
#: The share of its CPU time below which a row's part of the duration is only what rounding has left.
_NEGLIGIBLE_SHARE: Final = 0.01


def is_mostly_parallel(duration_ns: float, cpu_ns: float) -> bool:
    """Return whether a row must lead with its CPU time."""
    return duration_ns < _MAX_DURATION_SHARE * cpu_ns


def parallel_row(row: RowText, duration_ns: float, cpu_ns: float, has_few_samples: bool = False) -> RowText:
    """Return the row with its CPU time as its figure."""
    cpu, duration = (quantity(round(time_ns), "nanoseconds") for time_ns in (cpu_ns, duration_ns))
    on_path = f"; {duration} of the duration" * (duration_ns >= _NEGLIGIBLE_SHARE * cpu_ns)
    return row._replace(
        figure=f"{'~' * has_few_samples}{cpu}", parts=f"CPU {cpu}, {IN_PARALLEL} with other lines{on_path}"
    )
