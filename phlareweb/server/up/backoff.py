"""The delay before a crashed process is restarted."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Backoff:
    """Exponential backoff with jitter.

    The delay after the n-th consecutive failure is ``base * factor ** (n - 1)``, capped at ``max``. A random fraction
    of up to ``jitter`` is added, so that processes that crashed together do not restart together.
    """

    base_seconds: float = 0.5
    factor: float = 2.0
    max_seconds: float = 30.0
    jitter: float = 0.2
    #: After running this long, a process is considered stable and its failure count is reset.
    stable_after_seconds: float = 60.0

    def delay_seconds(self, failures: int, draw: float) -> float:
        """Return the delay after ``failures`` >= 1 consecutive failures. ``draw`` is a random number in [0, 1)."""
        # Cap the exponent to avoid overflow, since a process may fail for weeks.
        pause = self.base_seconds * self.factor ** min(failures - 1, 64)
        return min(pause, self.max_seconds) * (1 + self.jitter * draw)
