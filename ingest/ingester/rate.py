"""The per-second rate of a counter."""

from collections import deque

#: Long enough for a steady rate when agents push every 15 seconds.
WINDOW_SECONDS = 30.0


class Rate:
    """The rate of a counter over a sliding window."""

    def __init__(self, window_seconds: float = WINDOW_SECONDS) -> None:
        self._window_seconds = window_seconds
        self._noted: deque[tuple[float, int]] = deque()

    def note(self, total: int, now_seconds: float) -> float:
        """Record the counter's value and return its per-second rate. The first call returns 0.

        The rate is measured from the last observation before the start of the window, so that no increase is missed.
        """
        self._noted.append((now_seconds, total))
        while len(self._noted) > 2 and self._noted[1][0] <= now_seconds - self._window_seconds:
            self._noted.popleft()
        began_seconds, before = self._noted[0]
        passed_seconds = now_seconds - began_seconds
        return (total - before) / passed_seconds if passed_seconds > 0 else 0.0
