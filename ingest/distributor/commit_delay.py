"""Delays concurrent pushes briefly, so that more of them share a batch.

Most of the CPU time of a small batch is a fixed cost, which every replica pays: a Celery task, Redis round trips, an
fsync, and reloading CPU caches that other processes have used meanwhile. Profiles that one thread decodes in a row also
cost less than profiles that are decoded as they arrive. As with PostgreSQL's ``commit_delay`` and ``commit_siblings``,
there is no delay unless several pushes are in progress.

Pushes are batched, with one fsync per batch. From four concurrent pushes on, each waits up to 50 ms for others. Sending
less often to the third replica would make it lag, and queries would have to compare ids.
"""

#: With fewer concurrent pushes than this, there is no delay.
MIN_CONCURRENT_PUSHES = 4
#: A batch of this size is not delayed further, once it also has half of the concurrent pushes. One half is then
#: prepared while the ingesters store the other.
FULL_BATCH_PUSHES = 8
#: The longest delay, however slow the ingesters are.
MAX_DELAY_SECONDS = 0.05


class CommitDelay:
    """Decides when the queued pushes of one process are prepared and sent.

    The next batch waits until the number of queued pushes reaches the recent peak of concurrent pushes. The delay lasts
    at most twice the duration of a batch, counted from the start of the previous batch. ``FULL_BATCH_PUSHES`` and
    ``MAX_DELAY_SECONDS`` cap these two values.

    Threads call these methods without a lock. A lost update only changes the size of one batch.
    """

    def __init__(self) -> None:
        self._peak_pushes = 0
        self._batch_seconds = 0.0
        self._wanted_pushes = 0
        self._until_seconds = 0.0

    def observe_concurrency(self, pushes: int) -> None:
        """Record the number of pushes that are queued or waiting for acks."""
        self._peak_pushes = max(self._peak_pushes, pushes)

    def observe_duration(self, batch_seconds: float) -> None:
        """Record how long a batch took, from the start of its preparation to its quorum."""
        self._batch_seconds = batch_seconds

    def start_batch(self, now_seconds: float) -> None:
        """Record that the queued pushes are being prepared, and set the delay of the next batch."""
        peak, self._peak_pushes = self._peak_pushes, 0
        full_batch = max(FULL_BATCH_PUSHES, peak // 2)
        self._wanted_pushes = min(peak, full_batch) if peak >= MIN_CONCURRENT_PUSHES else 0
        self._until_seconds = now_seconds + min(2 * self._batch_seconds, MAX_DELAY_SECONDS)

    def remaining_seconds(self, queued_pushes: int, now_seconds: float) -> float:
        """Return how much longer the queued pushes must wait if no other push arrives, or 0 if they are due."""
        return 0.0 if queued_pushes >= self._wanted_pushes else max(0.0, self._until_seconds - now_seconds)
