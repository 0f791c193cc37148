"""Queries for the cost of libraries and functions."""

from dataclasses import dataclass
from enum import StrEnum

from ingest.profiles.libraries import UNKNOWN


class CostView(StrEnum):
    """How the result rows are grouped. The enum values are sent in requests and stored in roll-ups."""

    LIBRARIES = "libraries"  #: by service and library
    FUNCTIONS = "functions"  #: by library and function
    CALLS = "calls"  #: the calls into one library, grouped by all keys


@dataclass(frozen=True, slots=True)
class CostFilter:
    """A cost query. Sent as part of read requests."""

    view: CostView
    library: str = UNKNOWN  #: only for CALLS
    function: str | None = None  #: only for CALLS; None for the whole library
