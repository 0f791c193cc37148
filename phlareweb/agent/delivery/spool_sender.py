"""Sends the requests that wait in the spool, beside the uploader's own."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import suppress

from phlareweb.agent.delivery.pacing import UploadPacer
from phlareweb.agent.delivery.push_client import Push, PushError, PushRejectedError, ServerBusyError, attempt_push
from phlareweb.agent.delivery.spool import Spool, SpooledRequest


class SpoolSender:
    """Goes through the spool in a thread, oldest request first, so that a long backlog delays no new profile."""

    def __init__(self, push: Push, spool: Spool, on_rejected: Callable[[PushError], None]) -> None:
        self._push, self._spool, self._on_rejected = push, spool, on_rejected
        self._thread: threading.Thread | None = None

    def resume(self) -> None:
        """Try each waiting request once, unless that is under way. Call it when the server has stored a request."""
        if self._thread is None or not self._thread.is_alive():
            self._spool.prune(time.time_ns())
            if names := self._spool.names():
                thread = threading.Thread(target=self._send_all, args=[names], daemon=True)
                thread.start()
                self._thread = thread

    def wait(self, seconds: float) -> None:
        """Wait until the attempts that :meth:`resume` began have ended."""
        if self._thread is not None:
            self._thread.join(seconds)

    def _send_all(self, names: list[str]) -> None:
        pacer, pause_seconds = UploadPacer(), 0.0
        for request in filter(None, map(self._spool.claim, names)):
            time.sleep(pause_seconds)
            started = time.monotonic()
            error = self._send(request)
            # An error response may be caused by this request's content, so the others are still tried.
            if error is not None and not isinstance(error, PushRejectedError | ServerBusyError):
                return
            pause_seconds = pacer.end_attempt(isinstance(error, ServerBusyError), time.monotonic() - started)

    def _send(self, request: SpooledRequest) -> PushError | None:
        error = None
        with suppress(OSError):  # an unreadable file expires
            error = attempt_push(self._push, request.file.read(), request.queued_ns)
            if error is None or isinstance(error, PushRejectedError):
                request.delete()
        request.release()
        if isinstance(error, PushRejectedError):
            self._on_rejected(error)
        return error
