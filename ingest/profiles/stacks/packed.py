"""Symbols in the packed layout that a record's body uses.

An ingester can merge symbols in this layout directly, without first creating an array for each column.
"""

from typing import NamedTuple

from ingest.profiles.stacks.columns import U8, U32, U64, Symbols
from ingest.profiles.stacks.merge_kernels import symbol_columns


class PackedSymbols(NamedTuple):
    """The arguments of :func:`~ingest.profiles.stacks.merge_kernels.symbol_columns`."""

    words: U64
    halves: U32
    singles: U8
    sizes: tuple[int, ...]

    def columns(self) -> Symbols:
        """Return the symbols as views into these arrays."""
        return Symbols(*symbol_columns(*self))
