"""Splits a rise into phases, so that an outage is not averaged with the mild hour before or after it."""

from typing import Final, NamedTuple

from ingest.insights.findings.series import StepTotals

#: Adjacent phases differ by this factor, and by this F statistic, which allows for trying every step as the border.
_MIN_FACTOR, _MIN_STATISTIC = 1.5, 30.0
_MIN_STEPS, _MIN_CALLS = 3, 10
_MIN_LENGTH_MS: Final = 50_000


class Phase(NamedTuple):
    """A period with a steady mean. Phases are ordered by it."""

    mean: float
    start_ms: int
    end_ms: int


def split_phases(steps: StepTotals) -> list[Phase]:
    """Return the phases of a non-empty series by binary segmentation, oldest first."""
    if border := _border(steps):
        return [*split_phases(steps[:border]), *split_phases(steps[border:])]
    return [Phase(steps.mean, *steps.period)]


def _border(steps: StepTotals) -> int:
    """Return the step at which the mean changes most clearly, or 0 if that change is not certain yet."""
    if len(steps) < 2 * _MIN_STEPS:
        return 0
    deviations, calls = steps.totals - steps.calls * steps.mean, steps.calls.cumsum()
    explained = deviations.cumsum()[:-1] ** 2 * (1 / calls[:-1] + 1 / (calls[-1] - calls[:-1]))
    noise = ((deviations**2 / steps.calls).sum() - explained.max()) / (len(steps) - 2)
    border = int(explained.argmax()) + 1
    low, high = sorted((steps[:border], steps[border:]), key=lambda side: side.mean)
    are_long = all(
        len(side) >= _MIN_STEPS and side.calls.sum() >= _MIN_CALLS and side.ends[-1] - side.starts[0] >= _MIN_LENGTH_MS
        for side in (low, high)
    )
    return border if are_long and high.mean > _MIN_FACTOR * low.mean and explained.max() > _MIN_STATISTIC * noise else 0
