"""Rows of the cost-per-call table, and their text for pages, reports, MCP results and the terminal."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.text.route_patterns import handler_title
from phlareweb.common.text.units import quantity
from phlareweb.common.time_units import NS_PER_SECOND

#: A mean of less CPU time than this rests on fewer than 100 samples at 100 Hz, so it may be off by more than 10 %.
ROUGH_NS: Final = NS_PER_SECOND
ROUGH_NOTE: Final = "~ marks a figure that is based on less than a second of sampled CPU time."
UNKNOWN: Final = "\N{EN DASH}"
#: The columns with means per call.
MEAN_TITLES: Final = (
    "CPU",
    "waiting",
    *(MEASURE_TABLE[count].suffix.strip() for count in measures_of(MeasureKind.COUNT)),
)
_ARROW: Final = "\N{RIGHTWARDS ARROW}"


def is_rough(summary: CallSummary) -> bool:
    """Return whether the CPU time per call is based on few samples."""
    return summary.mean_or_none(Measure.CPU) is not None and summary.mean(Measure.CPU) * summary.calls < ROUGH_NS


class CostVerdict(StrEnum):
    """Whether a handler got significantly worse or better."""

    SLOWER = "slower"
    FASTER = "faster"
    NOT_SIGNIFICANT = "not_significant"
    TOO_FEW_SAMPLES = "too_few_samples"  #: no change was found, but there are few calls or samples


@dataclass(frozen=True, slots=True)
class ReleaseCosts:
    """A handler's costs in the previous and in the latest release."""

    before: CallSummary
    after: CallSummary
    verdict: CostVerdict
    grown: tuple[Measure, ...]  #: the measures that grew significantly

    @property
    def text(self) -> str:
        """The CPU time of both releases and the verdict. Counts, or else waiting times, are added if they differ."""
        parts = [f"{_cpu_text(self.before)} {_ARROW} {_cpu_text(self.after)}"]
        for measure in measures_of(MeasureKind.COUNT):
            before, after = (_number(side.mean_or_none(measure)) for side in (self.before, self.after))
            if before != after:
                parts.append(f"{before} {_ARROW} {after}{MEASURE_TABLE[measure].suffix}")
        was, now = self.before.wait_ns, self.after.wait_ns
        is_unexplained = self.verdict in (CostVerdict.SLOWER, CostVerdict.FASTER) and not parts[1:]
        if is_unexplained and was is not None and now is not None and abs(now - was) > self.after.mean(Measure.CPU):
            parts.append(f"{_duration(was)} {_ARROW} {_duration(now)} waiting")
        verdict = self.verdict.replace("_", " ")
        if Measure.FAILURES in self.grown:
            verdict = f"{verdict}, fails more often" if self.grown[1:] else "fails more often"
        return f"{', '.join(parts)} ({verdict})"


@dataclass(frozen=True, slots=True)
class HandlerCost:
    """The costs of one route or task. The first fields are those of its ``Handler``."""

    label: str  #: the label that names the handler; empty for all calls of the service
    name: str
    method: str
    variant: str
    per_second: float | None  #: None if there is no time in which all processes counted calls
    per_call: CallSummary
    cpu_ns: float  #: all CPU time of the handler, with or without counts
    change: ReleaseCosts | None = None  #: None unless both releases have counted calls

    @classmethod
    def from_json(cls, row: Mapping[str, Any]) -> HandlerCost:
        """Reverse :meth:`to_json`."""
        change = None
        if sides := row["change"]:
            before, after = CallSummary.from_json(sides["before"]), CallSummary.from_json(sides["after"])
            grown = tuple(measure for measure in Measure if measure in sides["grown"])
            change = ReleaseCosts(before, after, CostVerdict(sides["verdict"]), grown)
        handler = row["label"], row["name"], row["method"], row["variant"]
        return cls(*handler, row["per_second"], CallSummary.from_json(row["per_call"]), row["cpu_ns"], change)

    def to_json(self) -> dict[str, Any]:
        """Return the row as an entry of ``handlers`` in the REST response."""
        change = self.change and {
            "before": self.change.before.to_json(),
            "after": self.change.after.to_json(),
            "verdict": self.change.verdict,
            "grown": self.change.grown,
        }
        return {
            **dict(zip(("label", "name", "method", "variant"), self.key, strict=True)),
            "per_second": self.per_second,
            "per_call": self.per_call.to_json(),
            "cpu_ns": self.cpu_ns,
            "change": change,
        }

    @property
    def key(self) -> tuple[str, str, str, str]:
        """The fields of the row's ``Handler``. That class needs packages that a client does not install."""
        return self.label, self.name, self.method, self.variant

    @property
    def title(self) -> str:
        """The handler's name. The name comes from profile data and is not escaped."""
        return handler_title(*self.key) or "(all calls)"

    @property
    def figures(self) -> tuple[str, ...]:
        """The calls per second as text, followed by the means that :data:`MEAN_TITLES` names."""
        mean = self.per_call
        counts = (_number(mean.mean_or_none(measure)) for measure in measures_of(MeasureKind.COUNT))
        return _number(self.per_second), _cpu_text(mean), _duration(mean.wait_ns), *counts

    @property
    def change_text(self) -> str:
        """The change since the previous release and its verdict, as text. Empty if the change is unknown."""
        return "" if self.change is None else self.change.text

    @property
    def is_rough(self) -> bool:
        """Whether any number in the row is imprecise, so that :data:`ROUGH_NOTE` must be shown."""
        sides = () if self.change is None else (self.change.before, self.change.after)
        return any(is_rough(summary) and summary.mean(Measure.CPU) for summary in (self.per_call, *sides))


def _cpu_text(summary: CallSummary) -> str:
    """Return the CPU time per call as text, or the reason why it is unknown."""
    if not summary.calls:
        return "no calls"
    cpu_ns = summary.mean(Measure.CPU)
    return f"{'~' * is_rough(summary)}{_duration(cpu_ns)}" if cpu_ns else "no samples"


def _duration(time_ns: float | None) -> str:
    return UNKNOWN if time_ns is None else quantity(round(time_ns), "nanoseconds") if time_ns else "0"


def _number(value: float | None) -> str:
    """Format a mean with three significant digits and without an exponent."""
    if value is None:
        return UNKNOWN
    return "< 0.001" if 0 < value < 0.001 else f"{value:.0f}" if value >= 100 else f"{value:.3g}"
