"""Stores the verdict on each release, so that pages, reports and the webhook agree and do not compare it again.

The worker's check stores a verdict whenever it compares a release. If that is missing or outdated, for example after
an upgrade, a deletion or late profiles, the first reader stores one.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final, Protocol

import msgspec

from ingest.insights.releases.analysis.comparison import Comparison
from ingest.insights.releases.comparer import Comparer
from ingest.profiles.calls import HANDLER_LABELS, Handler, handler_of
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import QueryResult, Selection
from phlareweb.common.profiles.call_types import CALLS
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

#: Smallest change that is reported, as a share of the service's CPU time.
SMALLEST_CHANGE: Final = 0.01
#: A verdict covers at most the first hours of a release. A younger release than the minimum changes with every upload.
_MIN_AGE_MS, _MAX_AGE_MS = 10 * MS_PER_MINUTE, 3 * MS_PER_HOUR
#: A verdict is outdated once the release is this many times as old. The worker renews it at twice the age.
_OUTDATED_FACTOR: Final = 3
#: Profiles from this long before a comparison are normally still on their way. Their arrival outdates no verdict.
_DELIVERY_MS: Final = 2 * MS_PER_MINUTE


class ReleaseVerdict(msgspec.Struct, frozen=True):
    """A comparison of two releases in one range. It is final, and no source was missing."""

    first_seen_ms: int
    start_ms: int
    end_ms: int  #: inclusive
    judged_ms: int  #: when the comparison began
    comparison: Comparison
    handlers: frozenset[Handler]  #: those with calls in the release; the verdict says nothing about others
    # Both are counted before the comparison, so that a change during it outdates the verdict too.
    profiles: int | None = None  #: of the service in the range; None if the stored verdict lacks it
    deletions: int = 0  #: see :meth:`VerdictStore.count_deletions`

    def sides(self, before: Selection, after: Selection) -> tuple[Selection, Selection]:
        """Return the two releases in the verdict's range."""
        return _within(before, after, self.start_ms, self.end_ms)


class VerdictStore(Protocol):
    """Has one verdict per pair of selectors, whatever their ranges. Methods raise UnavailableError."""

    def get(self, before: Selection, after: Selection) -> ReleaseVerdict | None:
        """Return the verdict, unless profiles in it may have been deleted since."""

    def count_deletions(self, sel: Selection) -> int:
        """Return how many deletions may affect the selection's service and range. The number never decreases."""

    def put(self, before: Selection, after: Selection, verdict: ReleaseVerdict) -> None: ...


@dataclass(frozen=True, slots=True)
class ReleaseVerdicts:
    """Methods take two releases of one tenant's service, and raise QueryRejectedError and UnavailableError."""

    querier: Querier
    comparer: Comparer
    store: VerdictStore
    now_ms: Callable[[], int]

    def stored_verdict(self, before: Selection, after: Selection, first_seen_ms: int | None) -> ReleaseVerdict | None:
        """Return the stored verdict, unless it is outdated or about another deploy than that at ``first_seen_ms``."""
        if (verdict := self.store.get(before, after)) is None:
            return None
        age_ms = min(self.now_ms() - verdict.first_seen_ms, _MAX_AGE_MS)
        is_current = age_ms <= _OUTDATED_FACTOR * (verdict.judged_ms - verdict.first_seen_ms)
        is_same_deploy = first_seen_ms is None or verdict.start_ms <= first_seen_ms <= verdict.end_ms
        is_readable = self.querier.reads_all_of(verdict.sides(before, after)[0])
        if not (is_current and is_same_deploy and is_readable):
            return None
        profiles = self._count_profiles(*verdict.sides(before, after), verdict.judged_ms)
        return verdict if profiles.value == verdict.profiles else None

    def current(self, before: Selection, after: Selection, first_seen_ms: int | None) -> ReleaseVerdict | None:
        """Return the stored verdict, or else judge the release's first hours. None if there is no verdict on those."""
        if (verdict := self.stored_verdict(before, after, first_seen_ms)) is not None or first_seen_ms is None:
            return verdict
        age_ms = min(self.now_ms() - first_seen_ms, _MAX_AGE_MS)
        before, after = _within(before, after, first_seen_ms - max(MS_PER_HOUR, age_ms), first_seen_ms + age_ms)
        is_due = age_ms >= _MIN_AGE_MS and self.querier.reads_all_of(before)
        return self.judge(before, after, first_seen_ms) if is_due else None

    def judge(self, before: Selection, after: Selection, first_seen_ms: int) -> ReleaseVerdict | None:
        """Compare the releases in their common range, and store the verdict if there is one."""
        log, judged_ms = QueryLog(), self.now_ms()
        deletions = self.store.count_deletions(after)
        profiles = log.value(self._count_profiles(before, after, judged_ms))
        comparison = log.value(self.comparer.compare(before, after, SMALLEST_CHANGE))
        if not comparison.is_final:
            return None
        handlers: frozenset[Handler] = frozenset()
        if comparison.handlers is not None:
            calls = self.querier.totals(replace(after, profile_type=CALLS), after.end_ms, HANDLER_LABELS)
            handlers = frozenset(filter(None, (handler_of(dict(labels)) for labels in log.value(calls).groups)))
        if not log.result(None).sources.complete:
            return None
        verdict = ReleaseVerdict(
            first_seen_ms, after.start_ms, after.end_ms, judged_ms, comparison, handlers, profiles, deletions
        )
        self.store.put(before, after, verdict)
        return verdict

    def _count_profiles(self, before: Selection, after: Selection, judged_ms: int) -> QueryResult[int]:
        """Count the profiles of both releases that were due at ``judged_ms``, with one query that reads no stacks."""
        common = tuple(matcher for matcher in after.matchers if matcher in before.matchers)
        end_ms = max(after.start_ms, min(after.end_ms, judged_ms - _DELIVERY_MS))
        return self.querier.count(replace(after, matchers=common, end_ms=end_ms))


def _within(before: Selection, after: Selection, start_ms: int, end_ms: int) -> tuple[Selection, Selection]:
    return replace(before, start_ms=start_ms, end_ms=end_ms), replace(after, start_ms=start_ms, end_ms=end_ms)
