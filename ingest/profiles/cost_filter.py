"""The questions about what libraries and functions cost."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from ingest.profiles.libraries import UNKNOWN


class CostView(StrEnum):
    """The rows of an answer. The words travel in requests and are stored in roll-ups."""

    LIBRARIES = "libraries"  #: by service and library
    FUNCTIONS = "functions"  #: by library and function
    CALLS = "calls"  #: of one library, by all keys


@dataclass(frozen=True, slots=True)
class CostFilter:
    """A question about costs. Travels inside read requests."""

    view: CostView
    library: str = UNKNOWN  #: of CALLS
    function: str | None = None  #: of CALLS; None for all of the library
