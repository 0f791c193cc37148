"""How the samples of rows are divided by sample labels. See :mod:`ingest.profiles.labels.sample_labels`."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from ingest.profiles.coverage import ranges
from ingest.profiles.stacks.columns import I64, U32
from ingest.storage.parts.grouping import Integers


def offsets_of(counts: Integers) -> I64:
    """Return the start of each of consecutive ranges with these lengths, followed by the end of the last."""
    offsets = np.zeros(len(counts) + 1, np.int64)
    np.cumsum(counts, out=offsets[1:])
    return offsets


@dataclass(frozen=True, slots=True)
class SampleGroups:
    """The G groups of R rows, in row order. The samples of a row are stored group after group."""

    offsets: I64  #: int64[R+1], the first group of each row
    label_set: U32  #: uint32[G], index into the part's label sets; 0 is the empty set
    size: U32  #: uint32[G], number of samples

    @classmethod
    def unlabelled(cls, sample_counts: I64) -> SampleGroups:
        """Return one group without labels per row."""
        rows = len(sample_counts)
        return cls(np.arange(rows + 1), np.zeros(rows, np.uint32), sample_counts.astype(np.uint32))

    @classmethod
    def interleaved(cls, pieces: Sequence[tuple[I64, SampleGroups]]) -> SampleGroups:
        """Combine at least one piece. Each piece comes with the positions of its rows in the result."""
        positions = np.concatenate([at for at, _ in pieces])
        joined = (
            pieces[0][1]
            if len(pieces) == 1
            else cls(
                offsets_of(np.concatenate([piece.counts for _, piece in pieces])),
                np.concatenate([piece.label_set for _, piece in pieces]),
                np.concatenate([piece.size for _, piece in pieces]),
            )
        )
        return joined if (positions[1:] > positions[:-1]).all() else joined.take(np.argsort(positions))

    @property
    def counts(self) -> I64:
        """The number of groups in each row."""
        return np.diff(self.offsets)

    @property
    def memory_bytes(self) -> int:
        return self.offsets.nbytes + self.label_set.nbytes + self.size.nbytes

    def rows(self) -> I64:
        """Return the row of each group."""
        return np.repeat(np.arange(len(self.offsets) - 1), self.counts)

    def starts(self) -> I64:
        """Return the position of each group's first sample within its row."""
        samples = offsets_of(self.size)
        return samples[:-1] - np.repeat(samples[self.offsets[:-1]], self.counts)

    def take(self, rows: Integers) -> SampleGroups:
        """Return the groups of these rows."""
        if len(rows) and (np.diff(rows) == 1).all():  # the usual case: all rows of a service
            offsets = self.offsets[rows[0] : rows[-1] + 2]
            groups = slice(offsets[0], offsets[-1])
            return SampleGroups(offsets - offsets[0], self.label_set[groups], self.size[groups])
        first = self.offsets[rows]
        counts = self.offsets[rows + 1] - first
        at = ranges(first, counts)[1]
        return SampleGroups(offsets_of(counts), self.label_set[at], self.size[at])
