"""Counts the pushes that are acknowledged, rejected, lost or duplicated during a fault."""

from __future__ import annotations

import http.client
import itertools
import json
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from urllib.parse import urlencode

from tests.support.cluster.marked_profiles import counted_marks, marked_profile
from tests.support.hosts.durations import IS_LONG
from tests.support.hosts.fleet import INGESTERS, Fleet, seconds_until
from tests.support.waiting import wait_for

PUSHERS = 6
#: Pause between two pushes of one pusher. Two cores run seven hosts, and the scenarios need duration, not volume.
_PAUSE_SECONDS = 0.15 if IS_LONG else 0.5
_RETRY_SECONDS = 0.2
#: Longer than any push may wait for its response, under any fault.
_RESPONSE_SECONDS = 20.0


@dataclass(frozen=True, slots=True)
class RejectedPush:
    """One push that was not acknowledged."""

    status: int  #: HTTP status; 0 when there was no response
    text: str
    retry_after: str
    seconds: float  #: from the request to the rejection


@dataclass
class Traffic:
    """Threads that push marked profiles from the clients' host, retry rejected pushes unchanged, and record the
    outcomes.
    """

    fleet: Fleet
    service: str
    acknowledged: set[str] = field(default_factory=set)
    attempted: set[str] = field(default_factory=set)
    rejections: list[RejectedPush] = field(default_factory=list)
    #: Seconds each acknowledged push took.
    latencies: list[float] = field(default_factory=list)
    started_ms: int = field(default_factory=lambda: time.time_ns() // 1_000_000)
    _stopping: threading.Event = field(default_factory=threading.Event)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    @contextmanager
    def flowing(self) -> Iterator[None]:
        """Push for the duration of the block. A push that is in flight at the end still completes."""
        threads = [threading.Thread(target=self._run, args=(number,)) for number in range(PUSHERS)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self._stopping.set()
            for thread in threads:
                thread.join()

    def wait_for_more(self, profiles: int) -> None:
        """Wait until the given number of further profiles is acknowledged."""
        wanted = len(self.acknowledged) + profiles
        wait_for(lambda: len(self.acknowledged) >= wanted, f"{profiles} more pushes are acknowledged")

    def goes_on(self, seconds: float) -> None:
        """Sleep, and assert that more pushes were acknowledged meanwhile than were already in flight."""
        before = len(self.acknowledged)
        time.sleep(seconds)
        more = len(self.acknowledged) - before
        assert more > 2 * PUSHERS, f"{more} pushes were acknowledged in {seconds} s"

    def verdict(self, skew_ms: int = 0) -> TrafficAudit:
        """Query until the result is complete, then compare the result with the acknowledged pushes."""
        found: dict[str, int] = {}

        def is_complete() -> bool:
            try:
                end_ms = time.time_ns() // 1_000_000 + 60_000 + skew_ms
                marks, complete = counted_marks(self.fleet, self.service, self.started_ms - 1000 - skew_ms, end_ms)
            except (OSError, http.client.HTTPException, AssertionError):
                return False
            found.clear()
            found.update(marks)
            return complete

        wait_for(is_complete, "a query returns a complete result")
        return TrafficAudit(
            acknowledged=len(self.acknowledged),
            refused=len(self.rejections),
            lost=len(self.acknowledged - found.keys()),
            doubled=sum(count != 1 for count in found.values()),
            strange=len(found.keys() - self.attempted),
            slowest_seconds=round(max(self.latencies, default=0.0), 2),
        )

    def _run(self, number: int) -> None:
        for sequence in itertools.count():
            if self._stopping.wait(_PAUSE_SECONDS):
                return
            mark = f"mark-{number}-{sequence}"
            raw = marked_profile(mark)
            with self._lock:
                self.attempted.add(mark)
            while not self._push_once(mark, raw, number) and not self._stopping.wait(_RETRY_SECONDS):
                pass

    def _push_once(self, mark: str, raw: bytes, number: int) -> bool:
        labels = {"__name__": "process_cpu", "service_name": self.service, "pusher": str(number)}
        started = time.monotonic()
        try:
            status, body, headers = self.fleet.request(
                "POST", f"/api/v1/profiles?{urlencode(labels)}", raw, timeout_seconds=_RESPONSE_SECONDS
            )
        except (OSError, http.client.HTTPException) as error:
            status, body, headers = 0, str(error).encode(), {}
        seconds = time.monotonic() - started
        with self._lock:
            if status == 200:
                self.acknowledged.add(mark)
                self.latencies.append(seconds)
            else:
                lowered = {name.lower(): value for name, value in headers.items()}
                said = body[:300].decode(errors="replace")
                self.rejections.append(RejectedPush(status, said, lowered.get("retry-after", ""), seconds))
        return status == 200


@dataclass(frozen=True, slots=True)
class TrafficAudit:
    """The outcome of a scenario."""

    acknowledged: int
    refused: int
    lost: int  #: acknowledged and not found
    doubled: int  #: found with a count other than 1
    strange: int  #: found but never pushed
    slowest_seconds: float  #: longest latency of an acknowledged push

    def report(self, scenario: str, **seconds: float) -> None:
        """Print the figures as one JSON line."""
        figures = {name: getattr(self, name) for name in self.__slots__}
        print(json.dumps({"scenario": scenario, **figures, **{k: round(v, 1) for k, v in seconds.items()}}), flush=True)

    def assert_nothing_lost_or_doubled(self) -> None:
        """Assert that every acknowledged push is stored exactly once, and that nothing else is stored."""
        assert self.acknowledged > 0
        assert (self.lost, self.doubled, self.strange) == (0, 0, 0), self


def assert_pushes_unaffected(fleet: Fleet, trouble: Callable[[Fleet, Traffic], None]) -> None:
    """Push during a fault and until every ingester has caught up. Assert that no push is rejected, lost or
    duplicated.
    """
    traffic = Traffic(fleet, f"one-{trouble.__name__}")
    with traffic.flowing():
        traffic.wait_for_more(10)
        trouble(fleet, traffic)
        recovered = seconds_until(lambda: all(map(fleet.is_caught_up, INGESTERS)), "every ingester has caught up")
        traffic.wait_for_more(10)
    verdict = traffic.verdict()
    verdict.report(trouble.__name__, recovered_seconds=recovered)
    verdict.assert_nothing_lost_or_doubled()
    assert not traffic.rejections, traffic.rejections[:5]
