"""The result of comparing the calls of two releases."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from ingest.insights.releases.analysis.growth import Growth
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import Measure, MeasureKind, measures_of
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.call_sites import CallSite


class Cause(NamedTuple):
    """The line of application code that accounts for the largest part of a change."""

    site: CallSite  #: ``NO_SITE`` if no application code is on the stacks
    detail: str = ""  #: the library function that the line calls, its SQL statement, or the exception's class
    caller: CallSite | None = None  #: set if the line has several callers, and the growth comes from this one
    growth: Growth | None = None
    share: float = 0.0  #: for a slower destination: its part of the added duration


@dataclass(frozen=True, slots=True)
class HandlerChange:
    """A route or task that changed significantly, or that is new and expensive."""

    handler: Handler  #: WHOLE_SERVICE if all handlers changed together; both sides then have the right side's mix
    left: CallSummary
    right: CallSummary
    #: The measures that changed, and what each adds at equal traffic, in percent of the service's total of that
    #: measure. For failures, the change in the percentage of the handler's calls that fail.
    sizes: Mapping[Measure, float]
    causes: Mapping[Measure, Cause]
    #: Set if the added duration is in the same outgoing calls as before, which take longer. No verdict depends on it.
    slower_destination: Cause | None = None

    @property
    def signs(self) -> dict[Measure, int]:
        """1 for each measure that grew, and -1 for each that shrank."""
        return {measure: 1 if self.sizes[measure] > 0 else -1 for measure in Measure if measure in self.sizes}

    @property
    def is_worse(self) -> bool:
        """Whether any measure grew."""
        return max(self.sizes.values()) > 0

    @property
    def is_new(self) -> bool:
        """Whether only the right side has calls."""
        return not self.left.calls

    @property
    def points(self) -> float:
        """The size of the largest increase or, if there is none, of the largest decrease."""
        return (max if self.is_worse else min)(self.sizes.values())

    @property
    def cause(self) -> Cause | None:
        """The most specific cause. Exact counts are preferred to samples."""
        causes = [self.causes[measure] for measure in measures_of(*MeasureKind) if measure in self.causes]
        return min(causes, key=lambda cause: not (cause.site.file or cause.detail), default=None)


class UncomparedHandler(NamedTuple):
    """A route or task without a verdict."""

    handler: Handler
    reason: str


class DiscountedChange(NamedTuple):
    """A large increase in a handler's mean that does not count against the release."""

    handler: Handler
    measure: Measure
    left_ns: float
    right_ns: float
    reason: str = "it may be chance, or confined to a short period or a few instances"


class UndecidedChange(NamedTuple):
    """A large difference in a handler's mean that was neither confirmed nor explained. A side may have no calls."""

    handler: Handler
    measure: Measure
    left_mean: float
    right_mean: float
    left_calls: int
    right_calls: int

    @property
    def may_be_worse(self) -> bool:
        """Whether it may be a regression, or hide one."""
        return self.right_mean > self.left_mean or not self.right_calls


class ScriptCosts(NamedTuple):
    """The runs of a script on both sides, whether or not they differ."""

    handler: Handler
    left: CallSummary
    right: CallSummary


@dataclass(frozen=True, slots=True)
class CallComparison:
    """The verdicts on all routes and tasks."""

    #: The worse ones first, then by size. None if no handler could be compared.
    changes: tuple[HandlerChange, ...] | None
    not_compared: tuple[UncomparedHandler, ...] = ()
    problem: str = ""  #: why ``changes`` is None
    limits: tuple[str, ...] = ()  #: sentences on what could not be judged for the handlers that were compared
    scripts: tuple[ScriptCosts, ...] = ()
    discounted: tuple[DiscountedChange, ...] = ()
    why_unsure: str = ""  #: why a regression cannot be ruled out, even if no handler got worse
    undecided: tuple[UndecidedChange, ...] = ()
