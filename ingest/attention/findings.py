"""What is said: a sentence with a chart, since when, and the way to its explanation."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Final
from urllib.parse import urlencode

import msgspec
import xxhash

from ingest.attention.thresholds import CLEARLY_WORSE
from ingest.profiles.labels.selector import selector_text
from ingest.querier.types import Selection


class FindingKind(StrEnum):
    """What a sentence is about, the worst first."""

    SERVER = "server"  #: its own state
    ALERT = "alert"  #: one that fires
    RELEASE = "release"  #: one that got slower
    MEMORY = "memory"  #: in use, and only growing
    LOAD = "load"  #: more cores than is usual
    REFUSED = "refused"  #: profiles of a sender
    SILENT = "silent"  #: a sender


_RANKS: Final = {kind: rank for rank, kind in enumerate(FindingKind)}

#: Values at equal distances until now; None where there is none.
Values = tuple[float | None, ...]


class Sparkline(msgspec.Struct, frozen=True, omit_defaults=True):
    """A small line that begins at 0."""

    label: str  #: what it shows, and of which time
    values: Values
    unit: str = ""  #: of pprof, or ``share``
    usual: Values = ()  #: a line beside it, of as many values


class Link(msgspec.Struct, frozen=True):
    """A page of this site."""

    text: str
    path: str


class Finding(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One sentence. Texts have names that programs sent, and are plain text."""

    kind: FindingKind
    subject: str  #: tells it from others of its kind
    text: str
    path: str  #: its explanation
    since_ms: int = 0  #: Unix milliseconds; 0 = nobody knows
    advice: str = ""
    size: float = 1.0  #: how bad it is, beside others of its kind and beside itself before
    chart: Sparkline | None = None
    more: tuple[Link, ...] = ()

    @property
    def id(self) -> str:
        """Its name, the same as long as it is about the same."""
        return xxhash.xxh3_64_hexdigest(f"{self.kind}\0{self.subject}".encode("utf-8", "surrogatepass"))


class Dismissal(msgspec.Struct, frozen=True):
    """What somebody has seen."""

    finding: str  #: its id
    size: float
    at_ms: int

    def hides(self, finding: Finding) -> bool:
        """Whether a finding is still what was put aside: it neither came back nor got clearly worse."""
        is_the_same = finding.id == self.finding and finding.since_ms <= self.at_ms
        return is_the_same and finding.size < CLEARLY_WORSE * self.size


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Return findings in the order in which they are read."""
    return sorted(findings, key=lambda one: (_RANKS[one.kind], -one.size, -one.since_ms, one.subject))


def explore(sel: Selection, from_ms: int = 0, until_ms: int = 0, function: str = "") -> str:
    """Return the path of these profiles, or of a function in them with the lines of its source.

    Without ``from_ms`` the range is that of the selection; without ``until_ms`` it goes on until now.
    """
    ends = {"from": from_ms, "until": until_ms} if from_ms else {"from": sel.start_ms, "until": sel.end_ms}
    place = {"view": "sandwich", "fn": function} if function else {}
    parameters = {"query": selector_text(sel.matchers), "type": _type(sel), **ends, **place}
    return f"/explore?{urlencode({name: value for name, value in parameters.items() if value})}"


def difference(left: Selection, right: Selection) -> str:
    """Return the path of the comparison of two selections of the same type."""
    parameters: dict[str, object] = {"type": _type(right)}
    for side, sel in (("left", left), ("right", right)):
        ends = {"from": sel.start_ms, "until": sel.end_ms}
        parameters |= {
            f"{side}_{name}": value for name, value in {"query": selector_text(sel.matchers), **ends}.items()
        }
    return f"/diff?{urlencode(parameters)}"


def _type(sel: Selection) -> str:
    return "" if sel.profile_type is None else sel.profile_type.id
