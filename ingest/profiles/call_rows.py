"""Rows of the cost-per-call table, and their text for pages, reports, MCP results and the terminal."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from ingest.text.route_patterns import handler_title
from ingest.text.units import quantity
from ingest.time_units import NS_PER_SECOND

#: A mean of less CPU time than this rests on fewer than 100 samples at 100 Hz, so it may be off by more than 10 %.
ROUGH_NS: Final = NS_PER_SECOND
ROUGH_NOTE: Final = "~ marks a figure that is based on less than a second of sampled CPU time."
UNKNOWN: Final = "\N{EN DASH}"


@dataclass(frozen=True, slots=True)
class PerCall:
    """The average costs of one call.

    A cost is known only if some process reported both that cost and call counts. Otherwise it is None.
    """

    calls: float
    cpu_ns: float | None = None
    wait_ns: float | None = None  #: the calls' wall time minus their CPU time
    queries: float | None = None

    @property
    def is_rough(self) -> bool:
        """Whether the CPU time is based on few samples."""
        return self.cpu_ns is not None and self.cpu_ns * self.calls < ROUGH_NS

    @property
    def cpu_text(self) -> str:
        """The CPU time as text, or the reason why it is unknown."""
        if not self.calls:
            return "no calls"
        return f"{'~' * self.is_rough}{_duration(self.cpu_ns)}" if self.cpu_ns else "no samples"


class CostVerdict(StrEnum):
    """Whether a handler got significantly worse or better."""

    SLOWER = "slower"
    FASTER = "faster"
    NOT_SIGNIFICANT = "not_significant"
    TOO_FEW_SAMPLES = "too_few_samples"  #: no change was found, but there are few calls or samples


@dataclass(frozen=True, slots=True)
class ReleaseCosts:
    """A handler's costs in the previous and in the latest release."""

    before: PerCall
    after: PerCall
    verdict: CostVerdict

    @property
    def text(self) -> str:
        """The CPU time of both releases as text. Queries, or else waiting times, are added if they differ."""
        cpu = f"{self.before.cpu_text} \N{RIGHTWARDS ARROW} {self.after.cpu_text}"
        before, after = _number(self.before.queries), _number(self.after.queries)
        if before != after:
            return f"{cpu}, {before} \N{RIGHTWARDS ARROW} {after} queries"
        was, now = self.before.wait_ns, self.after.wait_ns
        has_changed = self.verdict in (CostVerdict.SLOWER, CostVerdict.FASTER)
        if has_changed and was is not None and now is not None and abs(now - was) > (self.after.cpu_ns or 0):
            return f"{cpu}, {_duration(was)} \N{RIGHTWARDS ARROW} {_duration(now)} waiting"
        return cpu


@dataclass(frozen=True, slots=True)
class HandlerCost:
    """The costs of one route or task."""

    label: str  #: the label that names the handler; empty for all calls of the service
    name: str
    per_second: float | None  #: None if there is no time in which all processes counted calls
    per_call: PerCall
    cpu_ns: float  #: all CPU time of the handler, with or without counts
    change: ReleaseCosts | None  #: None unless both releases have counted calls
    method: str = ""
    variant: str = ""

    @classmethod
    def from_json(cls, row: Mapping[str, Any]) -> HandlerCost:
        """Build a row from an entry of ``handlers`` in the REST response."""

        def means(sent: Mapping[str, Any]) -> PerCall:
            return PerCall(sent["calls"], sent["cpu_ns"], sent["wait_ns"], sent["queries"])

        sides = row["change"]
        change = sides and ReleaseCosts(means(sides["before"]), means(sides["after"]), CostVerdict(sides["verdict"]))
        return cls(
            row["label"],
            row["name"],
            row["per_second"],
            means(row["per_call"]),
            row["cpu_ns"],
            change,
            row.get("method", ""),
            row.get("variant", ""),
        )

    @property
    def key(self) -> tuple[str, str, str, str]:
        """The fields of the row's ``Handler``. That class needs packages that a client does not install."""
        return self.label, self.name, self.method, self.variant

    @property
    def title(self) -> str:
        """The handler's name. The name comes from profile data and is not escaped."""
        return handler_title(*self.key) or "(all calls)"

    @property
    def figures(self) -> tuple[str, str, str, str]:
        """The row's numbers as text: calls per second, CPU time per call, waiting time per call and queries
        per call.
        """
        mean = self.per_call
        return _number(self.per_second), mean.cpu_text, _duration(mean.wait_ns), _number(mean.queries)

    @property
    def change_text(self) -> str:
        """The change since the previous release and its verdict, as text. Empty if the change is unknown."""
        return "" if self.change is None else f"{self.change.text} ({self.change.verdict.replace('_', ' ')})"

    @property
    def is_rough(self) -> bool:
        """Whether any number in the row is imprecise, so that :data:`ROUGH_NOTE` must be shown."""
        sides = () if self.change is None else (self.change.before, self.change.after)
        return any(one.is_rough and one.cpu_ns for one in (self.per_call, *sides))


def _duration(time_ns: float | None) -> str:
    return UNKNOWN if time_ns is None else quantity(round(time_ns), "nanoseconds") if time_ns else "0"


def _number(value: float | None) -> str:
    """Format a mean with three significant digits and without an exponent."""
    if value is None:
        return UNKNOWN
    return "< 0.001" if 0 < value < 0.001 else f"{value:.0f}" if value >= 100 else f"{value:.3g}"
