"""What every kind of file with samples offers to an import."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from ingest.metrics.histograms import Histograms
from ingest.promql.series import Labels, Series


class UnreadableSourceError(Exception):
    """A source is damaged, or of an unknown kind. Names the file and the cause, without a point."""


@dataclass(frozen=True, slots=True)
class SampleBatch:
    """The next samples of a source. A series may come again, and its samples in any order."""

    series: Series
    read_bytes: int  #: of the source's size
    left_out: Mapping[str, int] = field(default_factory=dict)  #: numbers of samples by the reason
    histograms: Histograms | None = None  #: one for each sample, in the place of its float


class ImportSource(Protocol):
    """A block or a file. Whatever reads raises UnreadableSourceError and OSError."""

    @property
    def name(self) -> str:
        """Its name for people."""

    @property
    def size_bytes(self) -> int:
        """The size against which progress is shown."""

    @property
    def labels(self) -> Labels:
        """Labels of all its series, which these do not have themselves."""

    def fingerprint(self) -> bytes:
        """Return bytes that differ between sources with different samples, wherever they lie."""

    def batches(self) -> Iterator[SampleBatch]:
        """Yield all samples, some million at a time."""
