"""A bounded in-memory buffer of push results. Recording a result costs one dictionary lookup."""

import threading
from collections.abc import Callable, Sequence
from itertools import chain
from operator import attrgetter

from ingest.distributor.types import ItemResult, Outcome, PushResult, RawSeries
from ingest.inbox.types import Cause, LatestPush, PushStatus, Tally
from ingest.profiles.reasons import CONNECT_CODE, ConnectCode, Reason, Rejection
from ingest.profiles.suspects import DEMO_CLIENT, Suspect

#: Maximum buffered rows. Further results are only counted as lost.
MAX_WAITING = 2000

#: Limits on sender-controlled data: labels per series, and characters per string.
MAX_LABELS = 16
MAX_NAME_CHARS, MAX_VALUE_CHARS, MAX_AGENT_CHARS = 64, 96, 120

#: Drop reasons that mark a profile as clipped. Dropping zero values or relabelled samples is intentional, so those
#: reasons are not listed.
CLIPPING = frozenset(
    {
        "truncated_stacks",
        "truncated_strings",
        "damaged_texts",
        "negative_samples",
        "negative_values",
        "samples_with_unknown_location",
    }
)
#: Error codes that are not the sender's fault.
_SERVER_ERRORS = frozenset(
    {ConnectCode.UNAVAILABLE, ConnectCode.INTERNAL, ConnectCode.UNKNOWN, ConnectCode.DEADLINE_EXCEEDED}
)
_MEANT = Reason.DROPPED_BY_RELABEL_RULES

Labels = tuple[tuple[str, str], ...]
_OWN_PROFILER = "phlare-agent"
_LABELS = attrgetter("labels")
#: Labels that identify the sender. They have priority when a series has too many labels.
_NAMING = frozenset({"__name__", "service_name", "otel.scope.name", "otel.scope.version", "pyroscope_spy"})
#: A label set within ``MAX_LABELS`` is not truncated if its total length is at most this.
_MAX_WHOLE_CHARS = 1024
#: Maximum labels examined per series.
_MAX_EXAMINED = 256


class InboxBuffer:
    """Aggregates push results until :meth:`drain` is called. Thread-safe."""

    def __init__(self, clock_ms: Callable[[], int], max_waiting: int = MAX_WAITING) -> None:
        """A ``max_waiting`` of 0 disables recording."""
        self._clock_ms = clock_ms
        self._max_waiting = max_waiting
        self._lock = threading.Lock()
        self._waiting: dict[Cause, Tally] = {}
        self._lost = 0

    def note(
        self,
        tenant: str,
        endpoint: str,
        user_agent: str,
        body_bytes: int,
        series: Sequence[RawSeries],
        result: PushResult,
    ) -> None:
        """Record the result of each profile in a push."""
        if not self._max_waiting:
            return
        labels = list(map(_clipped, map(_LABELS, series)))
        if result.request_rejection is not None:
            self._add_rejection(
                tenant, endpoint, user_agent, body_bytes, labels[0] if labels else (), result.request_rejection
            )
        for item in result.items:
            of_series = labels[item.series] if item.series < len(labels) else ()
            self._add(tenant, endpoint, user_agent, body_bytes, of_series, item)

    def note_unread(
        self, tenant: str, endpoint: str, user_agent: str, body_bytes: int, rejection: Rejection, labels: Labels = ()
    ) -> None:
        """Record a push that was rejected before its profiles were parsed."""
        if self._max_waiting:
            self._add_rejection(tenant, endpoint, user_agent, body_bytes, labels, rejection)

    def drain(self) -> tuple[dict[Cause, Tally], int]:
        """Drain the buffer. Return its tallies, and the number of results lost because the buffer was full."""
        with self._lock:
            taken, lost = self._waiting, self._lost
            self._waiting, self._lost = {}, 0
        return taken, lost

    def _add_rejection(
        self, tenant: str, endpoint: str, user_agent: str, body_bytes: int, labels: Labels, rejection: Rejection
    ) -> None:
        item = ItemResult(0, 0, Outcome.REJECTED, rejection.reason, rejection.message)
        self._add(tenant, endpoint, user_agent, body_bytes, labels, item)

    def _add(
        self, tenant: str, endpoint: str, user_agent: str, body_bytes: int, labels: Labels, item: ItemResult
    ) -> None:
        dropped = tuple(item.dropped)
        verdict = _verdict(item, dropped)
        reason = item.reason
        if verdict is PushStatus.EMPTY:
            reason = _MEANT if _MEANT.value in dropped else Reason.EMPTY_PROFILE
        elif reason is None and item.outcome is not Outcome.STORED:
            reason = Reason.UNKNOWN
        if len(user_agent) > MAX_AGENT_CHARS:
            user_agent = user_agent[:MAX_AGENT_CHARS]
        suspects = item.suspects
        if user_agent == DEMO_CLIENT and item.time_ns // 1_000_000 <= self._clock_ms():
            suspects = tuple(suspect for suspect in suspects if suspect is not Suspect.CLOCK_SKEW)
        if user_agent == _OWN_PROFILER:  # it omits the duration of an event, such as the end of a run
            suspects = tuple(suspect for suspect in suspects if suspect is not Suspect.NO_DURATION)
        cause = Cause(tenant, endpoint, user_agent, labels, verdict, reason, suspects, dropped)
        if len(item.profile_ids) > 1:
            item = item._replace(profile_ids=())  # there is one id per series, so do not retain many
        now_ms = self._clock_ms()
        latest = LatestPush(now_ms, body_bytes, item)
        with self._lock:
            tally = self._waiting.get(cause)
            if tally is not None:
                tally.count += 1
                tally.raw_bytes += item.raw_bytes
                tally.latest = latest
            elif len(self._waiting) < self._max_waiting:
                self._waiting[cause] = Tally(now_ms, 1, item.raw_bytes, latest)
            else:
                self._lost += 1


def _verdict(item: ItemResult, dropped: Sequence[str]) -> PushStatus:
    match item.outcome:
        case Outcome.STORED:
            return PushStatus.ACCEPTED if CLIPPING.isdisjoint(dropped) else PushStatus.CLIPPED
        case Outcome.EMPTY:
            return PushStatus.EMPTY
        case Outcome.REJECTED if CONNECT_CODE[item.reason or Reason.UNKNOWN] not in _SERVER_ERRORS:
            return PushStatus.REJECTED
        case _:
            return PushStatus.FAILED


def _clipped(labels: Labels) -> Labels:
    """Truncate the labels to the size limits. Labels that identify the sender take priority."""
    if len(labels) <= MAX_LABELS and len("".join(chain.from_iterable(labels))) <= _MAX_WHOLE_CHARS:
        return labels
    examined = sorted(labels[:_MAX_EXAMINED], key=lambda pair: pair[0] not in _NAMING)
    return tuple([(name[:MAX_NAME_CHARS], value[:MAX_VALUE_CHARS]) for name, value in examined[:MAX_LABELS]])
