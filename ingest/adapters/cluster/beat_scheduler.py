"""The scheduler of Celery beat."""

import time
from datetime import UTC, datetime

from celery.beat import Scheduler


class MonotonicScheduler(Scheduler):
    """Measures intervals on the monotonic clock.

    Celery uses the wall clock, so after that clock is set back by a day, it sends no task for a day.
    """

    def setup_schedule(self) -> None:
        """Create the entries, and give each the monotonic clock."""
        super().setup_schedule()
        offset_seconds = time.time() - time.monotonic()
        for entry in self.schedule.values():
            entry.schedule.nowfun = lambda: datetime.fromtimestamp(time.monotonic() + offset_seconds, UTC)
