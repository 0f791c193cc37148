"""Decides how long the uploader pauses between requests."""

from __future__ import annotations

_FIRST_BACKOFF_SECONDS, _MAX_PAUSE_SECONDS = 0.25, 10.0
#: A pause is at least this multiple of the last response time.
_RESPONSE_TIMES = 4


class UploadPacer:
    """Backs off after failures, and sends their backlog the more slowly, the longer the server takes to respond.

    Profilers that all sent their backlogs at full speed would keep an overloaded server overloaded. Each new request
    still allows one attempt without a pause, so pacing never makes a backlog grow.
    """

    def __init__(self) -> None:
        self.failures = 0  #: in a row
        self._new_requests = 0

    def add_request(self) -> None:
        self._new_requests += 1

    def start_attempt(self) -> None:
        self._new_requests = max(0, self._new_requests - 1)

    def end_attempt(self, needs_retry: bool, seconds: float) -> float:
        """Return the seconds to pause after an attempt that took ``seconds``. A new request ends the pause."""
        pause_seconds = _RESPONSE_TIMES * seconds
        if needs_retry:
            pause_seconds = max(pause_seconds, _FIRST_BACKOFF_SECONDS * 2 ** min(self.failures, 8))
            self.failures += 1
            self._new_requests = 0
        else:
            self.failures = 0
        return 0.0 if self._new_requests else min(pause_seconds, _MAX_PAUSE_SECONDS)
