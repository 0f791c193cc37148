"""The common interface of profile heads and metric heads.

A head is sealed by size and by age, which bound memory and the WAL respectively.
"""

from typing import Any, Protocol

from ingest.storage.head.head import AppendOutcome
from ingest.storage.head.states import HeadState
from ingest.storage.parts.series_table import SeriesTable


class AnyHead(Protocol):
    """One tenant's data in memory, which a WAL replay can rebuild."""

    part_id: str
    tenant: str
    owner: str
    created_at_ns: int

    @property
    def state(self) -> HeadState:
        """The current state."""

    def advance(self, to: HeadState, at_ns: int, why: str) -> None:
        """Change to the state ``to``."""

    def append(self, push: Any) -> tuple[AppendOutcome, ...]:
        """Append a decoded record."""

    @property
    def row_count(self) -> int:
        """Number of rows; 0 in an empty head."""

    @property
    def profile_count(self) -> int:
        """Number of profiles."""

    @property
    def series(self) -> SeriesTable:
        """The head's series."""

    @property
    def memory_bytes(self) -> int:
        """Memory in use."""

    @property
    def max_time_ns(self) -> int:
        """Time of the newest row."""
