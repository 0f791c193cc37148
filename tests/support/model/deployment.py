"""The operations that a model run needs from the system under test."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from tests.support.model.reference import Query

INGESTERS = ("ingester-0", "ingester-1", "ingester-2")


class Deployment(Protocol):
    """A database with three ingesters that accepts profiles of any age. Requests must succeed."""

    @property
    def bucket(self) -> Path:
        """The folder of the bucket."""

    def get(self, path: str, parameters: Mapping[str, object]) -> bytes:
        """Return the body of the response."""

    def push(self, body: bytes) -> None:
        """Send a Connect push."""

    def delete(self, deletion: Query) -> None:
        """Delete profiles of every type."""

    def advance_to(self, time_ms: int) -> None:
        """Ensure that the clock is not before ``time_ms``."""

    def flush(self, ingester: str, *, evict: bool) -> None:
        """Upload an ingester's heads. With ``evict`` it may drop its local blocks."""

    def stop(self, ingester: str) -> None:
        """Make an ingester unreachable."""

    def restart(self, ingester: str, *, loses_writes: bool, loses_disk: bool) -> None:
        """Kill and restart a stopped ingester. With ``loses_writes``, the pushes that it missed may be dropped."""

    def compact(self) -> None:
        """Run the compaction jobs that are due."""

    def wait_until_due(self, time_ms: int) -> None:
        """Wait until compaction applies all deletions and covers all hours up to ``time_ms``."""

    def expire(self, before_ms: int) -> None:
        """Have retention delete the compacted blocks before a time."""

    def copy_database(self) -> None:
        """Bring the database's replica up to date. It receives no later change."""

    def fail_over(self) -> None:
        """Replace the database with its replica, and wait until queries succeed again."""

    def clock_ahead(self, lead_ms: int) -> AbstractContextManager[None]:
        """Set the clock ahead within a ``with`` block, if it can be set."""
