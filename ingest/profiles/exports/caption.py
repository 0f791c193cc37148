"""The caption of an export: profile type, query and time range."""

from dataclasses import dataclass
from datetime import UTC, datetime

from phlareweb.common.profiles.profile_type import ProfileType


@dataclass(frozen=True, slots=True)
class Caption:
    """The query that an exported profile came from."""

    query: str  #: the selector as the user wrote it
    profile_type: ProfileType
    start_ms: int  #: Unix milliseconds, inclusive
    end_ms: int  #: exclusive
    filters: str = ""  #: the other parameters that select samples or frames, as ``name=value``

    @property
    def title(self) -> str:
        """A one-line title for display."""
        return f"{self.profile_type.name} {self.profile_type.sample_type} {self.query} {self.filters}".rstrip()

    @property
    def time_range(self) -> str:
        """The range in UTC."""
        return f"{_time(self.start_ms)} to {_time(self.end_ms)}"

    @property
    def full_title(self) -> str:
        """The title with the range, for formats that have only one line of text."""
        return f"{self.title}, {self.time_range}"


def _time(time_ms: int) -> str:
    """Format a timestamp as a UTC date, or as a number if it is out of range."""
    try:
        return datetime.fromtimestamp(time_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
    except OverflowError, ValueError, OSError:
        return f"{time_ms} ms"
