"""Types of the push inbox, which shows a tenant's push results to help diagnose missing data.

Pushes with the same sender and outcome are counted in one row. A busy sender therefore cannot evict the rows of other
senders, and a row stays for as long as its outcome recurs. Rows for problems and rows for successes have separate
limits, so that many healthy senders cannot hide one failing sender.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, NamedTuple

from ingest.distributor.types import ItemResult
from ingest.profiles.reasons import Reason
from ingest.profiles.suspects import Suspect

#: The profile name under which the inbox lists a push of metrics.
METRICS_PUSH: Final = "metrics"


class PushStatus(StrEnum):
    """The outcome of pushing one profile."""

    ACCEPTED = "accepted"  #: stored unchanged
    CLIPPED = "clipped"  #: stored with parts dropped or truncated
    EMPTY = "empty"  #: accepted, but nothing was left to store
    REJECTED = "rejected"  #: client error; part of it may have been stored
    FAILED = "failed"  #: not stored because of a server error

    @property
    def is_stored(self) -> bool:
        """Whether the profile was stored, completely or in part."""
        return self in (PushStatus.ACCEPTED, PushStatus.CLIPPED)


class Cause(NamedTuple):
    """The sender and the outcome that all pushes in one inbox row have in common.

    This is a named tuple instead of a dataclass for speed, because an instance is created for every push.
    """

    tenant: str
    endpoint: str
    user_agent: str
    labels: tuple[tuple[str, str], ...]  #: series labels as sent, truncated
    verdict: PushStatus
    reason: Reason | None
    suspects: tuple[Suspect, ...]
    dropped: tuple[str, ...]  #: reasons for which data was dropped

    @property
    def is_trouble(self) -> bool:
        """Whether the row indicates a problem."""
        return self.verdict is not PushStatus.ACCEPTED or bool(self.suspects)


class LatestPush(NamedTuple):
    """Details of the most recent push in an inbox row."""

    at_ms: int
    body_bytes: int  #: size of the whole request body; 0 if unknown
    item: ItemResult


@dataclass(slots=True)
class Tally:
    """The count of pushes that have had the same :class:`Cause` since the buffer was last drained."""

    first_ms: int
    count: int
    raw_bytes: int  #: total decompressed size
    latest: LatestPush


@dataclass(frozen=True, slots=True)
class Row:
    """One stored row of the inbox."""

    sequence: int  #: per-tenant counter that increases with every change to a row
    count: int
    first_ms: int
    document: dict[str, Any]  #: see :mod:`ingest.inbox.documents`


@dataclass(frozen=True, slots=True, order=True)
class HourCount:
    """The number of profiles with the same outcome in one hour."""

    hour_ms: int  #: start of the hour
    verdict: PushStatus
    reason: str  #: empty on success
    count: int
    raw_bytes: int  #: total decompressed size
