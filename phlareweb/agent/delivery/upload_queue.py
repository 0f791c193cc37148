"""The queue of push requests for one server, and the thread that sends and retries them."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from phlareweb.agent.delivery.pacing import UploadPacer
from phlareweb.agent.delivery.push_client import PushError, PushRejectedError, ServerBusyError, ServerStartingError

#: While the server is unavailable, the oldest requests beyond either limit are dropped.
MAX_REQUESTS = 60
MAX_BYTES = 32 << 20
#: A busy server is reported only after this many attempts in a row: it is normal during a restart.
_QUIET_ATTEMPTS = 5


@dataclass(slots=True, eq=False)
class _Request:
    body: bytes
    failures: int = 0  #: error responses to this request


class UploadQueue:
    """Sends requests in order. A retry is safe because the server identifies a profile by its content.

    Later requests overtake one that keeps getting error responses, in case its content is the cause.
    """

    def __init__(self, push: Callable[[bytes], None], on_result: Callable[[PushError | None], None]) -> None:
        """Create the queue.

        The sender thread calls ``on_result`` with None after each success, and with the error after each failure that
        is worth reporting.
        """
        self._push, self._on_result = push, on_result
        self._requests: deque[_Request] = deque()
        self._changed = threading.Condition()
        self._attempt_start: float | None = None  #: monotonic time; None between attempts
        self._error: PushError | None = None  #: of the latest attempt
        self._pacer = UploadPacer()
        self._flushes = 0  #: callers that are waiting in ``flush``
        self.dropped = 0  #: requests that were rejected or evicted
        threading.Thread(target=self._run, daemon=True).start()

    def put(self, body: bytes) -> bool:
        """Queue a request, and wake the sender thread if it is waiting to retry. Return False if any was dropped."""
        with self._changed:
            dropped_before = self.dropped
            self._requests.append(_Request(body))
            self._pacer.add_request()
            while len(self._requests) > MAX_REQUESTS or sum(len(queued.body) for queued in self._requests) > MAX_BYTES:
                self._requests.popleft()
                self.dropped += 1
            self._changed.notify_all()
            return self.dropped == dropped_before

    @property
    def is_complete(self) -> bool:
        """Whether the server has stored every request so far."""
        with self._changed:
            return not self._requests and not self.dropped

    def flush(self, seconds: float) -> PushError | None:
        """Retry immediately, and wait up to ``seconds`` for the queue to empty. If requests remain, return the reason.

        The wait ends early if the server is unreachable or starting. The timeout is measured from the start of the
        current attempt, so there is no wait if the server has already been unresponsive for that long.
        """
        with self._changed:
            if not self._requests:
                return None
            if self._attempt_start is None:
                self._attempt_start = time.monotonic()
                self._changed.notify_all()
            self._flushes += 1
            self._changed.wait_for(self._is_settled, self._attempt_start + seconds - time.monotonic())
            self._flushes -= 1
            return (self._error or PushError(f"no response within {seconds:g} s")) if self._requests else None

    def _is_settled(self) -> bool:
        is_unreachable = self._attempt_start is None and type(self._error) in (PushError, ServerStartingError)
        return not self._requests or is_unreachable

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._requests)
                request = min(self._requests, key=lambda queued: max(queued.failures, _QUIET_ATTEMPTS - 1))
                self._attempt_start = started = time.monotonic()
                self._pacer.start_attempt()
            error = self._attempt(request.body)
            request.failures += isinstance(error, ServerBusyError)
            is_final = error is None or isinstance(error, PushRejectedError)
            if not isinstance(error, ServerBusyError) or self._pacer.failures + 1 >= _QUIET_ATTEMPTS:
                self._on_result(error)
            with self._changed:
                self._error, self._attempt_start = error, None
                if is_final and request in self._requests:
                    self._requests.remove(request)
                    self.dropped += error is not None
                self._changed.notify_all()
                # An exiting program waits for a flush, which therefore is not paced.
                response_seconds = 0.0 if self._flushes else time.monotonic() - started
                pause_seconds = self._pacer.end_attempt(not is_final, response_seconds)
                if pause_seconds and self._requests:
                    self._changed.wait(pause_seconds)

    def _attempt(self, body: bytes) -> PushError | None:
        try:
            self._push(body)
        except PushError as error:
            return error
        return None
