"""The push inbox: what became of the pushes of a tenant, row by row, for those who ask why there is no data.

Pushes of one source that fared alike are one row with a count, so that a row lasts as long as its cause and a busy
sender cannot push out the others. Rows of trouble and rows of pushes that went well are bounded apart: a fleet that
does well must not hide the one that does not.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Any, NamedTuple

from ingest.distributor.types import ItemResult
from ingest.profiles.reasons import Reason
from ingest.profiles.suspects import Suspect


class PushStatus(StrEnum):
    """Result of a profile."""

    ACCEPTED = "accepted"  #: stored as it came
    CLIPPED = "clipped"  #: stored without a part of it
    EMPTY = "empty"  #: taken, and nothing of it was left to store
    REJECTED = "rejected"  #: refused; a part may be stored
    FAILED = "failed"  #: not stored through no fault of the sender


class Cause(NamedTuple):
    """Common properties of the pushes in one row. A tuple, because one is made for each push."""

    tenant: str
    endpoint: str
    user_agent: str
    labels: tuple[tuple[str, str], ...]  #: of the series as sent, clipped
    verdict: PushStatus
    reason: Reason | None
    suspects: tuple[Suspect, ...]
    dropped: tuple[str, ...]  #: names of what was left out

    @property
    def is_trouble(self) -> bool:
        """Return whether the row shows a problem."""
        return self.verdict is not PushStatus.ACCEPTED or bool(self.suspects)


class LatestPush(NamedTuple):
    """The last push of a row."""

    at_ms: int
    body_bytes: int  #: of the request as it came, with whatever else was in it; 0 when it is not known
    item: ItemResult


@dataclass(slots=True)
class Tally:
    """Pushes of one cause since they were last written down."""

    first_ms: int
    count: int
    raw_bytes: int  #: of all of them, once decompressed
    latest: LatestPush


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the inbox as it is kept."""

    sequence: int  #: grows with every change of any row of the tenant
    count: int
    first_ms: int
    document: dict[str, Any]  #: see :mod:`ingest.inbox.documents`


@dataclass(frozen=True, slots=True, order=True)
class HourCount:
    """Number of profiles of one hour with the same result."""

    hour_ms: int  #: when the hour began
    verdict: PushStatus
    reason: str  #: empty for those that went well
    count: int
    raw_bytes: int  #: of all of them, once decompressed
