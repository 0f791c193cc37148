"""Sends the requests that wait in the spool, and the counts of lost ones, beside the uploader's own."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from phlareweb.agent.delivery.losses import REJECTED, LossReport, losses_in
from phlareweb.agent.delivery.pacing import UploadPacer
from phlareweb.agent.delivery.pprof import encode_pprof, encode_push_request
from phlareweb.agent.delivery.profiles import ProcessProfile, Samples
from phlareweb.agent.delivery.push_client import Push, PushError, PushRejectedError, ServerBusyError, attempt_push
from phlareweb.agent.delivery.spool import MAX_AGE_NS, Spool, SpooledRequest
from phlareweb.agent.schemas import PROFILER_LOSSES

#: How often a running uploader looks for the requests of others. Listing a full folder costs more than an upload.
_SEARCH_SECONDS = 60.0


class SpoolSender:
    """Goes through the spool in a thread, so that a long backlog delays no new profile."""

    def __init__(
        self,
        push: Push,
        spool: Spool,
        on_rejected: Callable[[PushError], None],
        server_time_ns: Callable[[], int | None],
    ) -> None:
        """``server_time_ns`` returns the server's Unix time, if that is known."""
        self._push, self._spool, self._on_rejected, self._server_time_ns = push, spool, on_rejected, server_time_ns
        self._thread: threading.Thread | None = None
        self._next_search = 0.0  #: monotonic

    def expect_work(self) -> None:
        """Make the next :meth:`resume` search the spool, because this uploader has left a request or a loss."""
        self._next_search = 0.0

    def resume(self) -> None:
        """Try each waiting request once, unless that is under way. Call it when the server has stored a request."""
        if time.monotonic() < self._next_search or (self._thread is not None and self._thread.is_alive()):
            return
        self._next_search = time.monotonic() + _SEARCH_SECONDS
        agreed_ns = min(time.time_ns(), self._server_time_ns() or 0)
        self._spool.ledger.forget_before(agreed_ns - MAX_AGE_NS)
        thread = threading.Thread(target=self._run, args=[self._spool.waiting(agreed_ns)], daemon=True)
        thread.start()
        self._thread = thread

    def wait(self, seconds: float) -> None:
        """Wait until the attempts that :meth:`resume` began have ended."""
        if self._thread is not None:
            self._thread.join(seconds)

    def send_since(self, since_ns: int) -> bool:
        """Send the requests that were queued since a Unix time, in this thread. Return whether none of them is left."""
        self._send_all(deque(self._spool.waiting_since(since_ns)))
        return not self._spool.waiting_since(since_ns)

    def report_losses(self) -> None:
        """Send the destination's losses, until an attempt fails."""
        ledger = self._spool.ledger
        while (report := ledger.next_report(self._spool.key)) is not None:
            error = attempt_push(self._push, _encode_report(report), self._waited_ns(report.time_ns))
            has_verdict = error is None or isinstance(error, PushRejectedError)
            if not (has_verdict and ledger.end_report(report, error is None)) or error is not None:
                return

    def _run(self, names: list[str]) -> None:
        self.report_losses()  # also before, because the uploader may end first
        if names:
            self._send_all(deque(names))
            self.report_losses()

    def _send_all(self, names: deque[str]) -> None:
        pacer, pause_seconds = UploadPacer(), 0.0
        while names:
            if (request := self._spool.claim(names.popleft())) is None:
                continue
            time.sleep(pause_seconds)
            started = time.monotonic()
            error = self._send(request)
            if isinstance(error, ServerBusyError):
                # Requests that a proxy never lets through become the oldest, and must not hold up all others.
                names.reverse()
            elif error is not None and not isinstance(error, PushRejectedError):
                self.expect_work()
                return
            pause_seconds = pacer.end_attempt(isinstance(error, ServerBusyError), time.monotonic() - started)

    def _send(self, request: SpooledRequest) -> PushError | None:
        error = None
        with suppress(OSError):  # an unreadable file expires
            body = request.file.read()
            error = attempt_push(self._push, body, self._waited_ns(request.queued_ns))
            if isinstance(error, PushRejectedError):
                self._spool.ledger.add(losses_in(body, self._spool.key, REJECTED))
            if error is None or isinstance(error, PushRejectedError):
                request.delete()
        request.release()
        if isinstance(error, PushRejectedError):
            self._on_rejected(error)
        return error

    def _waited_ns(self, since_ns: int) -> int:
        """Use the later clock: the server rejects a request that is older than its wait explains."""
        return max(time.time_ns(), self._server_time_ns() or 0) - since_ns


def _encode_report(report: LossReport) -> bytes:
    samples: Samples = {(((loss.cause, "", 0),), ()): [loss.times, loss.runs, loss.gap_ns] for loss in report.losses}
    profile = ProcessProfile(PROFILER_LOSSES, report.time_ns - 10**9, report.time_ns, samples)
    labels = {"__name__": PROFILER_LOSSES.name, "service_name": report.losses[0].service}
    return encode_push_request([(labels, encode_pprof(profile))])
