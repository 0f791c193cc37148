"""The interface that every import format implements."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from ingest.metrics.histograms import Histograms
from ingest.promql.series import Labels, Series


class UnreadableSourceError(Exception):
    """A source is corrupt or has an unknown format. The message names the file and the cause, with no full stop."""


@dataclass(frozen=True, slots=True)
class SampleBatch:
    """A batch of samples from a source. A series may appear in several batches, with samples in any order."""

    series: Series
    read_bytes: int  #: this batch's share of the source's ``size_bytes``
    left_out: Mapping[str, int] = field(default_factory=dict)  #: number of dropped samples by reason
    histograms: Histograms | None = None  #: if set, one histogram per sample replaces the float values


class ImportSource(Protocol):
    """A TSDB block or a file to import. Methods that read may raise UnreadableSourceError and OSError."""

    @property
    def name(self) -> str:
        """The name shown to the user."""

    @property
    def size_bytes(self) -> int:
        """The total size, for progress reporting."""

    @property
    def labels(self) -> Labels:
        """External labels to add to every series of the source."""

    def fingerprint(self) -> bytes:
        """Return an identifier of the source's samples that does not depend on its path."""

    def batches(self) -> Iterator[SampleBatch]:
        """Yield all samples, in batches of roughly a million."""
