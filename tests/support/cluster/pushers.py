"""Countable load: pushers send unique profiles and samples, retry rejected pushes unchanged, and record them in a
ledger.
"""

from __future__ import annotations

import http.client
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.marked_samples import counted_samples, marked_sample
from tests.support.waiting import wait_for

_RETRY_SECONDS = 0.05
#: Pause between two pushes of one pusher. It gives enough load for a fault test, and leaves CPU for the cluster.
_PAUSE_SECONDS = 0.6


@dataclass(slots=True)
class PushLedger:
    """The pushes that were sent and acknowledged, over any number of runs."""

    service: str = "chaos"  #: service of the profiles and samples, unique per ledger
    attempted: set[str] = field(default_factory=set)
    acknowledged: set[str] = field(default_factory=set)
    rejected: int = 0  #: error responses and requests without a response
    answers: dict[int, int] = field(default_factory=dict)  #: count per HTTP status; 0 = no response
    last_rejection_seconds: float = 0.0  #: by the monotonic clock
    results: list[tuple[float, bool]] = field(default_factory=list)  #: when each request ended, and its success


class Pushers:
    """Threads that push marked profiles and samples until they are stopped. A ``with`` block starts and stops them."""

    def __init__(
        self, cluster: Cluster, book: PushLedger, name: str, pushers: int = 16, timeout_seconds: float = 60
    ) -> None:
        self._timeout_seconds = timeout_seconds
        self._cluster = cluster
        self._book = book
        self._name = name
        self._acknowledged = 0
        self._stopping = threading.Event()
        self._lock = threading.Lock()
        self._threads = [threading.Thread(target=self._run, args=(number,)) for number in range(pushers)]

    def __enter__(self) -> Pushers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def wait_for_more(self, pushes: int) -> None:
        """Wait until this many further pushes of these threads are acknowledged. Others may share the ledger."""
        goal = self._acknowledged + pushes
        wait_for(lambda: self._acknowledged >= goal, f"pushes of {self._name} are acknowledged")

    def _run(self, number: int) -> None:
        sequence = 0
        while not self._stopping.is_set():
            sequence += 1
            mark, send = self._next(number, sequence)
            with self._lock:
                self._book.attempted.add(mark)
            while not self._push_once(mark, send) and not self._stopping.is_set():
                self._stopping.wait(_RETRY_SECONDS)
            self._stopping.wait(_PAUSE_SECONDS)

    def _next(self, number: int, sequence: int) -> tuple[str, Callable[[], int]]:
        """Return a mark and the function that pushes it. Profiles and samples alternate."""
        service, pusher = self._book.service, f"{self._name}-{number}"
        if sequence % 2:
            mark = f"mark-{pusher}-{sequence}"
            raw, labels = marked_profile(mark), {"service_name": service, "pusher": str(number)}
            return mark, lambda: push(self._cluster, raw, labels, timeout_seconds=self._timeout_seconds)
        body = marked_sample(service, pusher, sequence, time.time_ns() // 1_000_000)
        return (
            f"sample-{pusher}-{sequence}",
            lambda: self._cluster.request("POST", "/api/v1/push", body, timeout_seconds=self._timeout_seconds)[0],
        )

    def _push_once(self, mark: str, send: Callable[[], int]) -> bool:
        try:
            status = send()
        except (OSError, http.client.HTTPException):
            status = 0
        with self._lock:
            self._book.answers[status] = self._book.answers.get(status, 0) + 1
            self._book.results.append((time.monotonic(), status == 200))
            if status == 200:
                self._book.acknowledged.add(mark)
                self._acknowledged += 1
            else:
                self._book.rejected += 1
                self._book.last_rejection_seconds = time.monotonic()
        return status == 200


@dataclass(frozen=True, slots=True)
class Audit:
    """Differences between the stored and the acknowledged pushes."""

    lost: tuple[str, ...]  #: acknowledged but not stored
    doubled: tuple[str, ...]  #: stored with a count other than 1
    strange: tuple[str, ...]  #: stored but never sent

    @property
    def is_clean(self) -> bool:
        """Whether every acknowledged push is stored exactly once."""
        return not (self.lost or self.doubled or self.strange)


def _soon_ms() -> int:
    return time.time_ns() // 1_000_000 + 60_000


def audit(cluster: Cluster, book: PushLedger, started_ms: int) -> Audit:
    """Query until the result is complete, then compare the result with the ledger."""
    found: dict[str, int] = {}

    def is_complete() -> bool:
        try:
            results = [
                count(cluster, book.service, started_ms, _soon_ms()) for count in (counted_marks, counted_samples)
            ]
        except (OSError, http.client.HTTPException, AssertionError):
            return False
        found.clear()
        for marks, _ in results:
            found.update(marks)
        return all(is_complete for _, is_complete in results)

    wait_for(is_complete, "a query returns a complete result")
    return Audit(
        lost=tuple(sorted(book.acknowledged - found.keys())),
        doubled=tuple(sorted(mark for mark, count in found.items() if count != 1)),
        strange=tuple(sorted(found.keys() - book.attempted)),
    )
