"""The queue of push requests for one server, and the thread that sends and retries them."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from phlareweb.agent.delivery.losses import NO_SPOOL, REJECTED, losses_in
from phlareweb.agent.delivery.pacing import UploadPacer
from phlareweb.agent.delivery.push_client import (
    ForeignResponseError,
    NoOwnServerError,
    Push,
    PushError,
    PushRejectedError,
    ServerBusyError,
    attempt_push,
)
from phlareweb.agent.delivery.spool import Spool, SpooledRequest
from phlareweb.agent.delivery.spool_sender import SpoolSender

#: The oldest requests beyond either limit leave the memory. They are lost unless they are in the spool.
MAX_REQUESTS = 60
MAX_BYTES = 32 << 20
#: A busy server is reported only after this many attempts in a row: it is normal during a restart.
_QUIET_ATTEMPTS = 5


@dataclass(slots=True, eq=False)
class _Request:
    body: bytes
    queued_ns: int  #: Unix time
    failures: int = 0  #: error responses to this request
    spooled: SpooledRequest | None = None  #: its copy on disk
    queued_monotonic_ns: int = field(default_factory=time.monotonic_ns)

    @property
    def waited_ns(self) -> int:
        """The Unix time may have been set back, and the monotonic clock stops while the machine is suspended."""
        return max(time.time_ns() - self.queued_ns, time.monotonic_ns() - self.queued_monotonic_ns)


class UploadQueue:
    """Sends requests in order. A retry is safe because the server identifies a profile by its content.

    Later requests overtake one that keeps getting error responses, in case its content is the cause. Requests are
    copied to the spool when an attempt or a flush fails, so no profile for a healthy server is written to disk.
    """

    def __init__(
        self,
        push: Push,
        spool: Spool,
        on_result: Callable[[PushError | None], None],
        notice: Callable[[str], None],
        server_time_ns: Callable[[], int | None] = lambda: None,
        on_safety: Callable[[bool], None] = lambda _is_safe: None,
    ) -> None:
        """Create the queue.

        The sender thread calls ``on_result`` with None after each success, and with the error after each failure that
        is worth reporting. ``notice`` gets a message if profiles may be lost for another reason. ``on_safety``
        gets False for each new request, and True whenever all are delivered, spooled or counted as lost.
        """
        self._push, self._spool, self._on_result, self._notice = push, spool, on_result, notice
        self._on_safety = on_safety
        self.spool_sender = SpoolSender(
            push, spool, lambda error: notice(f"earlier profiles were rejected: {error}"), server_time_ns
        )
        #: Without any server, no later uploader can be expected to deliver, and ``phlare run`` saves a file instead.
        self.has_server = not spool.destination.is_discovered
        self._requests: deque[_Request] = deque()
        self._changed = threading.Condition()
        self._attempt_start: float | None = None  #: monotonic time; None between attempts
        self._error: PushError | None = None  #: of the latest attempt
        self._pacer = UploadPacer()
        self._flushes = 0  #: callers that are waiting in ``flush``
        self._is_closed = False
        self.dropped = 0  #: requests that were rejected or evicted
        threading.Thread(target=self._run, daemon=True).start()

    def put(self, body: bytes) -> bool:
        """Queue a request, and wake the sender thread if it is waiting to retry. Return False if any was lost."""
        with self._changed:
            is_lossless = True
            self._requests.append(_Request(body, time.time_ns()))
            self._on_safety(False)
            self._pacer.add_request()
            while len(self._requests) > MAX_REQUESTS or sum(len(queued.body) for queued in self._requests) > MAX_BYTES:
                self._spool_requests()
                self.dropped += 1
                if (evicted := self._requests.popleft()).spooled is None:
                    is_lossless = False
                    self._count_loss(evicted, NO_SPOOL)
                else:
                    evicted.spooled.release()
                    self.spool_sender.expect_work()
            self._changed.notify_all()
            return is_lossless

    @property
    def is_complete(self) -> bool:
        """Whether the server is known to have stored every request so far."""
        with self._changed:
            return not self._requests and not self.dropped

    @property
    def has_spooled_requests(self) -> bool:
        """Whether an undelivered request of this queue is on disk."""
        with self._changed:
            return any(request.spooled for request in self._requests)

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
            self._spool_requests()
            return (self._error or PushError(f"no response within {seconds:g} s")) if self._requests else None

    def close(self) -> None:
        """End the sender thread after its current attempt. Queued requests are not sent."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _is_settled(self) -> bool:
        has_response = self._error is None or isinstance(self._error, ServerBusyError | PushRejectedError)
        return not self._requests or (self._attempt_start is None and not has_response)

    def _spool_requests(self) -> None:
        """Copy the requests to disk that are not there yet. The caller holds the lock."""
        if not self.has_server:
            return
        unspooled = [request for request in self._requests if request.spooled is None]
        try:
            for request in unspooled:
                request.spooled = self._spool.store(request.body, request.queued_ns)
        except OSError as error:
            self._notice(
                f"cannot keep undelivered profiles in {self._spool.folder}: {error.strerror}. They are lost if the "
                "program exits first. Set XDG_STATE_HOME to a writable folder."
            )
        self._report_safety()

    def _report_safety(self) -> None:
        if all(request.spooled for request in self._requests):
            self._on_safety(True)

    def _count_loss(self, request: _Request, cause: str) -> None:
        """The reporter has printed the cause, so only the server still needs the count."""
        if self.has_server:
            self._spool.ledger.add(losses_in(request.body, self._spool.key, cause), is_printed=True)
            self.spool_sender.expect_work()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._requests or self._is_closed)
                if self._is_closed:
                    return
                request = min(self._requests, key=lambda queued: max(queued.failures, _QUIET_ATTEMPTS - 1))
                self._attempt_start = started = time.monotonic()
                self._pacer.start_attempt()
            error = attempt_push(self._push, request.body, request.waited_ns)
            request.failures += isinstance(error, ServerBusyError)
            is_final = error is None or isinstance(error, PushRejectedError)
            is_usual = isinstance(error, ServerBusyError) and not isinstance(error, ForeignResponseError)
            if not is_usual or self._pacer.failures + 1 >= _QUIET_ATTEMPTS:
                self._on_result(error)
            if error is None:
                self.spool_sender.resume()
            with self._changed:
                self._error, self._attempt_start = error, None
                self.has_server |= not isinstance(error, NoOwnServerError)
                if not is_final:
                    self._spool_requests()
                    self.spool_sender.expect_work()
                elif request in self._requests:
                    self._requests.remove(request)
                    if error is not None:
                        self.dropped += 1
                        self._count_loss(request, REJECTED)
                    if request.spooled is not None:
                        request.spooled.delete()
                    self._report_safety()
                self._changed.notify_all()
                # An exiting program waits for a flush, which therefore is not paced.
                response_seconds = 0.0 if self._flushes else time.monotonic() - started
                pause_seconds = self._pacer.end_attempt(not is_final, response_seconds)
                if pause_seconds and self._requests and not self._is_closed:
                    self._changed.wait(pause_seconds)
