"""Calls and their costs over time, by process and handler."""

from dataclasses import dataclass
from enum import StrEnum

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.calls.kinds import CallKind
from ingest.insights.calls.steps import origin_ms
from ingest.insights.calls.totals import CallTotals
from ingest.profiles.calls import Handler
from ingest.profiles.stacks.columns import I64, Labels


class CallSource(StrEnum):
    """Where call counts come from."""

    PROFILE = "profile"
    METRIC = "metric"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class CallSeries:
    """The call counts and costs of one handler, summed over the processes that share a label set.

    Each array has one entry per time step.
    """

    process: Labels  #: has only the service and the ``by`` labels for the sum of the processes without gaps
    handler: Handler | None  #: None for the cost outside any call
    kind: CallKind  #: of any of the calls that is not ordinary
    totals: CallTotals
    #: The selection's profile type, running calls included. None if the process does not send that type.
    cost: F64 | None
    covered: Mask  #: the steps in which counts and costs cover the same time; divide only sums over these


@dataclass(frozen=True, slots=True)
class CountedCalls:
    """The call counts and costs of a selection, per time step.

    The first and the last step may be shorter than the others.
    """

    source: CallSource
    start_ms: int
    end_ms: int  #: inclusive
    step_ms: int
    series: tuple[CallSeries, ...] = ()  #: empty if the source is NONE
    process_labels: tuple[str, ...] = ()  #: the labels by which counts and profiles were matched
    problem: str = ""  #: why the source is NONE
    instances: int = 0  #: the number of instances that sent ``calls`` profiles or samples of handlers

    @property
    def steps(self) -> int:
        """The number of steps."""
        return (self.end_ms - origin_ms(self.start_ms, self.end_ms, self.step_ms)) // self.step_ms + 1

    @property
    def edges_ms(self) -> I64:
        """The start of each step, followed by the exclusive end of the last."""
        edges = origin_ms(self.start_ms, self.end_ms, self.step_ms) + np.arange(self.steps + 1) * self.step_ms
        return np.clip(edges, self.start_ms, self.end_ms + 1)
