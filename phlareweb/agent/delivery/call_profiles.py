"""Builds the profiles of completed calls: counts, histograms of durations, failures and outcomes."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable
from math import ceil

from phlareweb.agent import schemas
from phlareweb.agent.delivery.profiles import Frame, LabelPairs, Samples, Stack
from phlareweb.agent.schemas import SamplesBySchema, add_sample

#: The buckets' inclusive upper bounds in nanoseconds: eight per power of two, for all 64-bit durations.
_BOUNDS = [ceil(2 ** (index / 8)) for index in range(8 * 63 + 1)]


def bucket_frame(duration_ns: int) -> Frame:
    """Return the frame that names the histogram bucket of a duration."""
    return f"<= {bucket_bound(duration_ns)} ns", "", 0


def bucket_bound(duration_ns: int) -> int:
    """Return the upper bound of a duration's bucket."""
    return _BOUNDS[bisect_left(_BOUNDS, duration_ns)]


def status_name(status: int) -> str:
    """Return the name of a value of ``Call.status``, or "" if it is 0 or invalid."""
    if 0 < status < len(schemas.GRPC_STATUSES):
        return f"gRPC {schemas.GRPC_STATUSES[status]}"
    return f"HTTP {int(status)}" if 100 <= status <= 999 else ""


def split_reason(failure: Stack) -> tuple[Stack, str]:
    """Return a result of ``failure_stack`` without its reason, and that reason."""
    return (failure[:-1], failure[-1][0]) if failure and failure[-1][1] == schemas.REASON_FILE else (failure, "")


class CallTotals:
    """The calls that have ended since the last :meth:`drain`."""

    def __init__(self) -> None:
        self._durations: defaultdict[LabelPairs, list[int]] = defaultdict(list)
        self._failures: Samples = {}
        self._outcomes: Counter[tuple[str, LabelPairs]] = Counter()

    def add(self, pairs: LabelPairs, durations_ns: list[int], statuses: Iterable[int] = ()) -> None:
        """Add calls that have the same labels, whether or not they failed."""
        self._durations[pairs] += durations_ns
        for status, count in (Counter(statuses) or {0: len(durations_ns)}).items():
            self._outcomes[status_name(status) or schemas.OK, pairs] += count

    def add_failure(self, pairs: LabelPairs, duration_ns: int, failure: Stack, status: int = 0) -> None:
        """Record that one of the added calls failed."""
        (stack, reason), name = split_reason(failure), status_name(status)
        add_sample(self._failures, (stack, pairs), 1, duration_ns)
        self._outcomes[name or schemas.OK, pairs] -= 1
        self._outcomes[f"{name} failed: {reason}".strip(" :"), pairs] += 1

    def drain(self) -> SamplesBySchema:
        """Return the profiles, and start again."""
        calls: Samples = {}
        buckets: Samples = {}
        for pairs, durations in self._durations.items():
            calls[((pairs[0][1] or "[unknown]", "", 0),), pairs] = [len(durations), sum(durations)]
            durations.sort()
            start = 0
            while start < len(durations):
                end = bisect_right(durations, bucket_bound(durations[start]), start)
                buckets[(bucket_frame(durations[start]),), pairs] = [end - start, sum(durations[start:end])]
                start = end
        failures, self._failures = self._failures, {}
        outcomes: Samples = {(((name, "", 0),), pairs): [count] for (name, pairs), count in (+self._outcomes).items()}
        self._durations.clear()
        self._outcomes.clear()
        return {
            schemas.CALLS: calls,
            schemas.CALL_DURATIONS: buckets,
            schemas.CALL_FAILURES: failures,
            schemas.CALL_OUTCOMES: outcomes,
        }
