"""The input and result types of a push.

Outcomes are values: callers branch on :class:`Outcome`, and only a programming error raises. The types are tuples,
which are five times faster to create than frozen dataclasses.
"""

from collections.abc import Collection, Mapping
from enum import StrEnum
from operator import attrgetter
from typing import NamedTuple

from ingest.profiles.pprof.language import Language
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.suspects import Suspect


class RawSeries(NamedTuple):
    """One label set with any number of profiles, as received."""

    labels: tuple[tuple[str, str], ...]  #: (name, value) pairs in the order received, not validated
    profiles: tuple[bytes, ...]  #: each one pprof message, gzipped or not


class Outcome(StrEnum):
    """Outcome of one profile of a push."""

    STORED = "stored"  #: durable on a quorum of ingesters
    EMPTY = "empty"  #: accepted, and nothing was left to store after normalisation
    REJECTED = "rejected"  #: a client error; a retry would be rejected too
    FAILED = "failed"  #: no quorum; a retry may succeed, and never stores the profile twice


_OUTCOME = attrgetter("outcome")
#: Outcomes that need no action by the sender.
_GOOD = frozenset({Outcome.STORED, Outcome.EMPTY})


class ItemResult(NamedTuple):
    """The outcome of one raw profile."""

    series: int  #: index into the pushed series
    profile: int  #: index into the profiles of that series
    outcome: Outcome
    reason: Reason | None = None  #: set unless stored
    message: str = ""  #: for the sender; set if it was rejected, failed or repaired
    profile_ids: Collection[str] = ()  #: UUID texts; several when sample labels split the profile
    samples: int = 0  #: samples stored, over all splits
    series_count: int = 0  #: stored series the profile was split into
    raw_bytes: int = 0  #: decompressed size; the received size if it was rejected earlier
    time_ns: int = 0  #: time of the profile; 0 if it was rejected
    language: Language = Language.UNKNOWN
    dropped: Mapping[str, int] = frozendict()  #: counts of dropped parts, by reason
    suspects: tuple[Suspect, ...] = ()  #: warnings about a profile that is valid


class PushResult(NamedTuple):
    """The outcome of a whole push, item by item."""

    push_id: str
    items: tuple[ItemResult, ...] = ()
    request_rejection: Rejection | None = None  #: set if the whole request was rejected; there are no items then
    retry_after_seconds: int | None = None  #: when to retry, if anything failed
    passed_over: int = 0  #: samples skipped as duplicates: sent by another HA replica, or already in a total
    histograms: int = 0  #: native histograms among the stored and skipped samples
    exemplars: int = 0  #: exemplars stored

    @property
    def ok(self) -> bool:
        """Whether nothing was rejected and nothing failed."""
        return self.request_rejection is None and _GOOD.issuperset(map(_OUTCOME, self.items))

    @property
    def first_rejection(self) -> ItemResult | None:
        """The first rejected item in request order, if any."""
        return next((item for item in self.items if item.outcome is Outcome.REJECTED), None)

    @property
    def failed(self) -> bool:
        """Whether any item did not reach its quorum."""
        return any(item.outcome is Outcome.FAILED for item in self.items)
