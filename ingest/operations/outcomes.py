"""The recent outcomes of pushes, queries and acks, as the web processes saw them.

Each web process counts its own, and adds them to time buckets that all processes share. Health reads the last few
buckets, so it forgets a failure by itself, also when no further request arrives.

Health should be ``ok`` as soon as a fault that it has named is repaired. A process therefore *excuses* the failures
that began during such a fault. They stay in the totals.
"""

import threading
from collections import Counter, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

BUCKET_SECONDS: Final = 10
#: The buckets that health reads. The newest is incomplete, so they cover 30 to 40 seconds.
HEALTH_BUCKETS: Final = 4
#: The buckets that the ring page shows: five minutes.
SHOWN_BUCKETS: Final = 30
#: The share of failures that is ill health. It is half of the promised tenth, because the window is longer than 30 s.
FAILING_SHARE: Final = 0.05

#: Subjects of outcomes. The other subjects are ingesters, whose ids cannot contain brackets.
PUSHES, QUERIES = "[pushes]", "[queries]"
#: Measures of every subject. The others are the unexcused failures by :class:`FailureReason`.
TOTAL, FAILED, MICROSECONDS = "total", "failed", "microseconds"

#: Counts by subject and measure.
Counts = Counter[tuple[str, str]]


class FailureReason(StrEnum):
    """Why a valid request failed. A client's mistake or a tenant's limit is not counted at all."""

    OVERLOAD = "overload"  #: rejected unread, because the web process is too busy
    DEADLINE = "deadline"
    UNAVAILABLE = "unavailable"
    INTERNAL = "internal"


@dataclass(frozen=True, slots=True)
class Failures:
    failed: int
    total: int
    reason: FailureReason  #: the most frequent one


@dataclass(frozen=True, slots=True)
class RecentOutcomes:
    """The kinds of requests that have recently failed often enough to affect health."""

    failing: Mapping[str, Failures] = field(default_factory=dict)  #: of PUSHES and QUERIES
    late_ingesters: frozenset[str] = frozenset()  #: their latest acks were late, or are missing


def judge_outcomes(buckets: Sequence[Counts]) -> RecentOutcomes:
    """Return the failures in the last ``HEALTH_BUCKETS`` buckets, oldest first."""
    failing = {}
    for subject in (PUSHES, QUERIES):
        # The oldest bucket may precede the fault, and have many more requests.
        if failures := _failures(buckets, subject) or _failures(buckets[1:], subject):
            failing[subject] = failures
    latest = {subject: bucket for bucket in buckets for (subject, _), count in bucket.items() if count > 0}
    ingesters = latest.keys() - {PUSHES, QUERIES}
    return RecentOutcomes(failing, frozenset(name for name in ingesters if _failures([latest[name]], name)))


def _failures(buckets: Sequence[Counts], subject: str) -> Failures | None:
    total = sum(bucket[subject, TOTAL] for bucket in buckets)
    # A count is negative if Redis lost it before it was excused.
    reasons = Counter({reason: sum(max(0, bucket[subject, reason]) for bucket in buckets) for reason in FailureReason})
    if not reasons.total() or reasons.total() < FAILING_SHARE * total:
        return None
    return Failures(reasons.total(), total, reasons.most_common(1)[0][0])


class OutcomeRecorder:
    """Counts the outcomes of one process. ``record`` is thread-safe; one thread calls the other methods."""

    def __init__(self, clock_seconds: Callable[[], float]) -> None:
        self._clock_seconds = clock_seconds
        self._lock = threading.Lock()
        self._counts: Counts = Counter()
        self._untaken: deque[tuple[float, Counts]] = deque(maxlen=SHOWN_BUCKETS * BUCKET_SECONDS)
        self._taken: dict[int, Counts] = {}  #: this process's part of the buckets that health reads
        self._faulty: Collection[str] = (PUSHES, QUERIES)  # the process is starting
        self._repaired_seconds: dict[str, float] = {}

    def record(self, subject: str, seconds: float, failure: FailureReason | None = None) -> None:
        """Count a request or an ack that has just ended, after ``seconds``."""
        with self._lock:
            self._counts[subject, TOTAL] += 1
            self._counts[subject, MICROSECONDS] += round(seconds * 1e6)
            if failure is not None:
                self._counts[subject, FAILED] += 1
                self._count_unless_excused(subject, seconds, failure)

    def record_missing(self, subject: str, seconds: float) -> None:
        """Count an ack that has been awaited for ``seconds``. It affects health, but not the totals and latencies."""
        with self._lock:
            self._count_unless_excused(subject, seconds, FailureReason.DEADLINE)

    def _count_unless_excused(self, subject: str, seconds: float, failure: FailureReason) -> None:
        repaired_seconds = self._repaired_seconds.get(subject)
        if repaired_seconds is None or self._clock_seconds() - seconds > repaired_seconds:
            self._counts[subject, failure] += 1

    def defer(self, faulty: Collection[str]) -> None:
        """Keep the counted outcomes, with their times, for a later ``drain``. Call it while Redis is unavailable."""
        self._faulty = {*self._faulty, *faulty}
        self._close_interval()

    def _close_interval(self) -> None:
        with self._lock:
            self._untaken.append((self._clock_seconds(), self._counts))
            self._counts = Counter()

    def drain(self, shared_seconds: float, faulty: Collection[str]) -> dict[int, Counts]:
        """Return the increments of the shared buckets, by number. ``shared_seconds`` is the time on their clock.

        ``faulty`` has the subjects with a named fault now. Those that had one before are excused, by negative counts.
        """
        now_seconds = self._clock_seconds()
        repaired, self._faulty = set(self._faulty).difference(faulty), faulty
        self._repaired_seconds.update(dict.fromkeys(repaired, now_seconds))
        self._close_interval()
        changes: dict[int, Counts] = {}
        while self._untaken:
            at_seconds, counts = self._untaken.popleft()
            number = bucket_number(shared_seconds - max(0.0, now_seconds - at_seconds))
            changes.setdefault(number, Counter()).update(counts)
            self._taken.setdefault(number, Counter()).update(counts)
        window = recent_buckets(shared_seconds, HEALTH_BUCKETS)
        self._taken = {number: counts for number, counts in self._taken.items() if number in window}
        excused = {(subject, reason) for subject in repaired for reason in FailureReason}
        for number, counts in self._taken.items():
            for key in counts.keys() & excused:
                changes.setdefault(number, Counter())[key] -= counts.pop(key)
        return changes


def bucket_number(seconds: float) -> int:
    return int(seconds // BUCKET_SECONDS)


def recent_buckets(now_seconds: float, count: int) -> range:
    """Return the numbers of the last ``count`` buckets, up to the current one."""
    end = bucket_number(now_seconds) + 1
    return range(end - count, end)
