"""What goes into a push and what comes out of it: values shared by the distributor and whoever calls it.

Outcomes are values. A caller branches on :class:`Outcome`; only a programming error raises. They are tuples, which
take a fifth of the time of frozen dataclasses to make: each push makes several.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from operator import attrgetter
from types import MappingProxyType
from typing import NamedTuple

from ingest.profiles.pprof.language import Language
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.suspects import Suspect


class RawSeries(NamedTuple):
    """One label set with any number of raw profiles, as they came."""

    labels: tuple[tuple[str, str], ...]  #: (name, value) pairs in the order received, not validated
    profiles: tuple[bytes, ...]  #: each one pprof message, gzipped or not


class Outcome(StrEnum):
    """What became of one profile of a push."""

    STORED = "stored"  #: durable on a quorum of ingesters
    EMPTY = "empty"  #: accepted, and nothing was left to store after normalisation
    REJECTED = "rejected"  #: the sender's fault; sending it again changes nothing
    FAILED = "failed"  #: not durable on a quorum; sending it again may help and never counts twice


_OUTCOME = attrgetter("outcome")
#: Nothing is left for the sender to do.
_GOOD = frozenset({Outcome.STORED, Outcome.EMPTY})


class ItemResult(NamedTuple):
    """The outcome of one raw profile."""

    series: int  #: index into the pushed series
    profile: int  #: index into the profiles of that series
    outcome: Outcome
    reason: Reason | None = None  #: set unless stored
    message: str = ""  #: one sentence for the sender, set when rejected, failed or mended
    profile_ids: tuple[str, ...] = ()  #: UUID texts; several when sample labels split the profile
    samples: int = 0  #: samples stored, over all splits
    series_count: int = 0  #: stored series the profile was split into
    raw_bytes: int = 0  #: of the profile once decompressed; as it came when it was refused before that
    time_ns: int = 0  #: of the profile; 0 when it was refused
    language: Language = Language.UNKNOWN
    dropped: Mapping[str, int] = MappingProxyType({})  #: how much of it was left out, by why
    suspects: tuple[Suspect, ...] = ()  #: what is odd about it although it breaks no rule


class PushResult(NamedTuple):
    """The outcome of a whole push, item by item."""

    push_id: str
    items: tuple[ItemResult, ...] = ()
    request_rejection: Rejection | None = None  #: set when the request as a whole was refused; then no items
    retry_after_seconds: int | None = None  #: when trying again makes sense, if anything failed
    passed_over: int = (
        0  #: samples that are there without being stored: another replica sends them, or a total has them
    )
    histograms: int = 0  #: how many of the samples that were stored or passed over are native histograms
    exemplars: int = 0  #: how many of a metric's were stored

    @property
    def ok(self) -> bool:
        """Whether nothing was refused and nothing failed."""
        return self.request_rejection is None and _GOOD.issuperset(map(_OUTCOME, self.items))

    @property
    def first_rejection(self) -> ItemResult | None:
        """The first rejected item in request order, if any."""
        return next((item for item in self.items if item.outcome is Outcome.REJECTED), None)

    @property
    def failed(self) -> bool:
        """Whether any item did not reach its quorum."""
        return any(item.outcome is Outcome.FAILED for item in self.items)
