"""The caption of an export: profile type, query and time range."""

from __future__ import annotations

from dataclasses import dataclass

from ingest.profiles.labels.profile_type import ProfileType


@dataclass(frozen=True, slots=True)
class Caption:
    """The query that an exported profile came from."""

    query: str  #: the selector as the user wrote it
    profile_type: ProfileType
    start_ms: int  #: Unix milliseconds, inclusive
    end_ms: int

    @property
    def title(self) -> str:
        """A one-line title for display."""
        return f"{self.profile_type.name} {self.profile_type.sample_type} {self.query}"
