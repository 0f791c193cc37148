"""The result of every file converter."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class ConvertedProfile:
    """One profile of a file, with the labels of its series."""

    labels: tuple[tuple[str, str], ...]  #: from the file; the client's labels override them
    pprof: bytes  #: an uncompressed google.v1.Profile
    dropped: Mapping[str, int] = field(default_factory=dict)
    """Counts of skipped items by kind. Counts for the whole file are attached to its first profile."""
    notes: tuple[str, ...] = ()
    """Messages for the user about figures that are estimated, incomplete or easy to misread."""
