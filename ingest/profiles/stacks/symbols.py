"""A growable store of deduplicated symbols, used by heads, query merges and compaction.

One writer merges profiles into a store while any number of readers use snapshots from :meth:`SymbolStore.columns`. No
lock is needed, for three reasons. A published row never changes. A table grows by copying its rows into new arrays,
which leaves the old arrays intact. The counts that readers see are replaced as one tuple when a merge is complete.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import chain
from operator import attrgetter
from typing import Any

import numpy as np
from numpy.typing import DTypeLike

from ingest.profiles.stacks.columns import U32, StackProfile, Symbols, empty_symbols
from ingest.profiles.stacks.intern_table import MAX_ROWS, InternTable
from ingest.profiles.stacks.merge_kernels import ALL_MERGED, merge_packed, merge_symbols
from ingest.profiles.stacks.packed import PackedSymbols
from ingest.profiles.stacks.symbol_kernels import (
    FUNCTIONS,
    LINES,
    LOCATIONS,
    MAPPINGS,
    NODES,
    STRING_BYTES,
    STRINGS,
    add_values,
)

_MIN_ROWS = 8
#: For each table, the indices into the store's counts of its rows and of its payload (if it has one).
_COUNTED = ((STRINGS, STRING_BYTES), (FUNCTIONS, 0), (MAPPINGS, 0), (LOCATIONS, LINES), (NODES, 0))
#: Initial ``done`` argument of :func:`merge_symbols`.
_NOTHING_DONE = (0, 0, 0, 0, 1, 0)
_columns = attrgetter(*Symbols.__slots__)
_is_writable = attrgetter("flags.writeable")


@dataclass(frozen=True, slots=True)
class SymbolCounts:
    """Number of rows in each table of a store."""

    strings: int
    string_bytes: int
    functions: int
    mappings: int
    locations: int
    lines: int
    nodes: int


class SymbolStore:
    """Interns symbols by exact content. Row ids are stable for the lifetime of the store.

    Only one thread may merge at a time; :meth:`columns`, :attr:`counts` and :attr:`memory_bytes` are safe from any
    thread. ``hash_seed`` should be unpredictable for untrusted profiles, to prevent hash flooding; it never affects a
    result. If ``like`` is given, the tables are preallocated to the size of those symbols. ``max_rows`` is for tests.
    """

    __slots__ = (
        "_arrays", "_counts", "_functions", "_locations", "_mappings", "_nodes", "_published", "_seed", "_strings"
    )  # fmt: skip

    def __init__(
        self, *, like: Symbols | PackedSymbols | None = None, hash_seed: int = 0, max_rows: int = MAX_ROWS
    ) -> None:
        like = empty_symbols() if like is None else like
        like = like.columns() if isinstance(like, PackedSymbols) else like
        u8, u32, i64, u64 = np.uint8, np.uint32, np.int64, np.uint64

        def table(rows: list[DTypeLike], payload: list[DTypeLike], expected: int, payload_capacity: int) -> InternTable:
            capacity = min(max(expected, _MIN_ROWS), max_rows)
            return InternTable(rows, payload, capacity, max(payload_capacity, _MIN_ROWS), max_rows)

        self._strings = table([], [u8], like.string_count, len(like.string_bytes))
        self._functions = table([u32, u32, u32, i64], [], len(like.function_name), 0)
        self._mappings = table([u64, u64, u64, u32, u32, u32], [], len(like.mapping_start), 0)
        self._locations = table([u32, u64, u8], [u32, i64], len(like.location_mapping), len(like.line_function))
        self._nodes = table([u32, u32], [], like.node_count, 0)
        self._nodes.rows[0][0] = self._nodes.rows[1][0] = 0
        self._seed = np.uint64(hash_seed)
        self._counts = np.zeros(7, np.int64)
        self._counts[NODES] = 1
        self._arrays = tuple([table.arrays for table in self._tables])
        self.merge(empty_symbols())  # the empty string and the unknown mapping come first

    def merge(self, symbols: Symbols | PackedSymbols) -> U32:
        """Intern ``symbols``, and return a uint32[N] map from their nodes to the nodes of the store.

        Raises ``SymbolStoreFullError`` if a table is full. Rows added before that remain, but readers do not see them.
        """
        if isinstance(symbols, PackedSymbols):
            strings, _, functions, mappings, locations, _, nodes = symbols.sizes
            return self._merge(merge_packed, tuple(symbols), strings + functions + mappings + locations, nodes)
        others = len(symbols.function_name) + len(symbols.mapping_start) + len(symbols.location_mapping)
        source = _columns(writable(symbols))
        return self._merge(merge_symbols, source, symbols.string_count + others, symbols.node_count)

    def _merge(self, merge: Callable[..., int], source: tuple[Any, ...], others: int, nodes: int) -> U32:
        """Run a merge kernel, and grow the tables whenever the kernel runs out of space.

        ``nodes`` is the number of tree nodes in ``source``, and ``others`` is the number of rows in its other tables.
        """
        other_maps, node_map = np.empty(others, np.uint32), np.empty(nodes, np.uint32)
        done, counts = np.array(_NOTHING_DONE), self._counts
        while (lacking := merge(source, other_maps, node_map, done, self._seed, counts, self._arrays)) != ALL_MERGED:
            rows, payload = _COUNTED[lacking]
            self._tables[lacking].make_room(int(counts[rows]), int(counts[payload]), int(done[-1]))
            self._arrays = tuple([table.arrays for table in self._tables])
        self._published: tuple[int, ...] = tuple(counts.tolist())
        return node_map

    def columns(self) -> Symbols:
        """Return a snapshot as of the last complete merge. Its views remain valid while the store grows."""
        strings, string_bytes, functions, mappings, locations, lines, nodes = self._published
        # Read the counts first: any arrays read afterwards are at least that long.
        name, system_name, filename, start_line = (column[:functions] for column in self._functions.rows)
        start, limit, offset, mapping_file, build_id, flags = (column[:mappings] for column in self._mappings.rows)
        mapping, address, folded = (column[:locations] for column in self._locations.rows)
        line_function, line_number = (column[:lines] for column in self._locations.payload)
        parent, location = (column[:nodes] for column in self._nodes.rows)
        return Symbols(
            string_offsets=self._strings.offsets[: strings + 1],
            string_bytes=self._strings.payload[0][:string_bytes],
            function_name=name,
            function_system_name=system_name,
            function_filename=filename,
            function_start_line=start_line,
            mapping_start=start,
            mapping_limit=limit,
            mapping_offset=offset,
            mapping_filename=mapping_file,
            mapping_build_id=build_id,
            mapping_flags=flags,
            location_mapping=mapping,
            location_address=address,
            location_folded=folded,
            location_line_offsets=self._locations.offsets[: locations + 1],
            line_function=line_function,
            line_number=line_number,
            node_parent=parent,
            node_location=location,
        )

    @property
    def counts(self) -> SymbolCounts:
        """Rows per table as of the last complete merge."""
        return SymbolCounts(*self._published)

    @property
    def memory_bytes(self) -> int:
        """Total size of the store's arrays in bytes, including spare capacity and hash tables."""
        return self._counts.nbytes + sum(table.memory_bytes for table in self._tables)

    @property
    def _tables(self) -> tuple[InternTable, ...]:
        return self._strings, self._functions, self._mappings, self._locations, self._nodes


def merge_profiles(profiles: Iterable[StackProfile]) -> StackProfile:
    """Return the sum of ``profiles``, adding up the values of equal stacks.

    Profiles are consumed one at a time, so a generator can be passed to limit memory use. A single profile is returned
    unchanged, and an empty input gives an empty profile.
    """
    waiting = iter(profiles)
    first = next(waiting, None)
    if first is None:
        return StackProfile(empty_symbols(), np.zeros(1, np.int64))
    second = next(waiting, None)
    if second is None:
        return first
    store = SymbolStore(like=first.symbols)
    sums = np.zeros(first.symbols.node_count, np.int64)
    for profile in chain((first, second), waiting):
        node_map = store.merge(profile.symbols)
        node_count = store.counts.nodes
        if node_count > len(sums):
            longer = np.zeros(max(node_count, 2 * len(sums)), np.int64)
            longer[: len(sums)] = sums
            sums = longer
        add_values(sums, node_map, np.require(profile.node_self, requirements="W"))
    return StackProfile(store.columns(), sums[: store.counts.nodes])


def writable(symbols: Symbols) -> Symbols:
    """Return ``symbols`` with read-only columns replaced by copies, since kernels are compiled for writable arrays."""
    columns = _columns(symbols)
    if all(map(_is_writable, columns)):
        return symbols
    return Symbols(*[column if column.flags.writeable else column.copy() for column in columns])
