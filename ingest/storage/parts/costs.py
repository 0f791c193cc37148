"""CPU time by service, library, function and caller, in tables that can be summed across heads and blocks.

:func:`calls` produces one row per (service, function, caller), with three value columns. A sample is added to the
``self`` column for its leaf frame. It is added to the ``total`` column once for each function on its stack, at that
function's outermost frame. It is added to the ``entered`` column once for each library on its stack, at that library's
outermost frame.

A recursive function, or a library with several frames on a stack, is therefore not counted twice. The values for the
callers of a function or library add up to its total.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from ingest.profiles.cost_filter import CostFilter, CostView
from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, label_value
from ingest.profiles.libraries import UNKNOWN, library_of
from ingest.profiles.stacks.columns import I64, U32, Symbols
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.projection import subset
from ingest.profiles.stacks.projection_kernels import project_nodes
from ingest.storage.parts.function_kernels import function_sums, outermost
from ingest.storage.parts.part import Rows, RowSource
from ingest.storage.parts.sample_kernels import cell_totals
from ingest.storage.parts.series_table import group_rows_by

#: An Arrow table with :data:`SCHEMA`. If the table is not grouped by a key column, that column has empty strings.
Costs = Any

KEYS: Final = ("service", "library", "function", "caller")
VALUES: Final = ("self", "total", "entered")
SCHEMA: Final = pa.schema([*((name, pa.string()) for name in KEYS), *((name, pa.int64()) for name in VALUES)])
#: The function list contains at most this many functions per part: those with the most self time.
MAX_FUNCTIONS: Final = 2000
#: Number of entries to buffer in memory before they are summed or yielded.
MAX_ENTRIES: Final = 1 << 19

_compute: Any = pc
_CELL, _NAME, _SELF, _TOTAL = range(4)  #: columns of :func:`~ingest.storage.parts.function_kernels.function_sums`


def narrowed(table: Costs, choice: CostFilter) -> Costs:
    """Reduce a table from :func:`calls` to the view that ``choice`` selects."""
    if choice.view is CostView.LIBRARIES:
        # Use ``entered``, because the totals of a library's functions overlap.
        return summed(table.set_column(SCHEMA.names.index("total"), "total", table["entered"]), ("service", "library"))
    if choice.view is CostView.FUNCTIONS:
        return _most_expensive(summed(table, ("library", "function")))
    table = table.filter(_compute.equal(table["library"], choice.library))
    return table if choice.function is None else table.filter(_compute.equal(table["function"], choice.function))


def summed(table: Costs, keys: Sequence[str] = KEYS) -> Costs:
    """Group the table by ``keys`` and sum its values."""
    sums = table.group_by(list(keys), use_threads=False).aggregate([(name, "sum") for name in VALUES])
    empty = pa.repeat("", sums.num_rows)
    columns = [*(sums[name] if name in keys else empty for name in KEYS), *(sums[f"{name}_sum"] for name in VALUES)]
    return pa.table(columns, schema=SCHEMA)


def added(tables: Iterable[Costs]) -> Costs:
    """Sum a stream of tables, without holding all of them in memory."""
    waiting, rows = [SCHEMA.empty_table()], 0
    for table in tables:
        waiting.append(table)
        rows += table.num_rows
        if rows > max(MAX_ENTRIES, waiting[0].num_rows):
            waiting, rows = [summed(pa.concat_tables(waiting))], 0
    return summed(pa.concat_tables(waiting))


def _most_expensive(functions: Costs) -> Costs:
    """Return the ``MAX_FUNCTIONS`` rows with most self time.

    A function without self time stays, because its total counts if it has self time in another part.
    """
    order = [("self", "descending"), ("total", "descending"), *((name, "ascending") for name in KEYS)]
    return functions.take(_compute.sort_indices(functions, order)[:MAX_FUNCTIONS])


def encode_costs(table: Costs) -> bytes:
    """Serialize a table as a compressed Arrow stream."""
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, SCHEMA, options=pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False)) as out:
        out.write_table(table)
    return bytes(sink.getvalue())


def decode_costs(data: bytes) -> Costs:
    """Deserialize the output of :func:`encode_costs`."""
    return pa.ipc.open_stream(data, options=pa.ipc.IpcReadOptions(use_threads=False)).read_all()


def costs_of_rows(part: RowSource, rows: Rows, choice: CostFilter) -> Costs:
    """Return the cost table of these rows, in the view that ``choice`` selects."""
    groups, service = group_rows_by(part.series, rows.series, [LABEL_PRIVATE_SERVICE_NAME])
    names = [label_value(group, LABEL_PRIVATE_SERVICE_NAME) for group in groups]
    samples = (
        GroupedSamples.of_rows(service[run.at], run.offset, run.count, run.node, run.value)
        for run in part.runs(rows.row_index, False, False)
    )
    return added(_view(part.symbols(), names, batch, choice) for batch in _batches(samples))


@dataclass(frozen=True, slots=True)
class GroupedSamples:
    """Sample values summed per (service, stack), and sorted by that key."""

    key: I64  #: service number in the upper 32 bits, node in the lower 32
    value: I64

    @classmethod
    def of_rows(cls, service: I64, offset: I64, count: I64, node: U32, value: I64) -> GroupedSamples:
        """Sum the samples of some rows, given each row's service, first sample and sample count."""
        sum_service, sum_node, total = cell_totals(node, value, offset, count, service)
        return cls.together([cls(sum_service << 32 | sum_node, total)])

    @classmethod
    def together(cls, each: Sequence[GroupedSamples]) -> GroupedSamples:
        """Merge one or more :class:`GroupedSamples`, summing the values of equal keys."""
        key, value = np.concatenate([table.key for table in each]), np.concatenate([table.value for table in each])
        order = np.argsort(key)
        starts = np.flatnonzero(np.diff(key[order], prepend=-1))
        return cls(key[order[starts]], np.add.reduceat(value[order], starts) if len(starts) else value)


def calls(symbols: Symbols, services: Sequence[str], samples: Iterable[GroupedSamples]) -> Iterator[Costs]:
    """Yield cost tables for these samples, with one row per (service, function, caller). The caller must sum the
    tables.
    """
    for batch in _batches(samples):
        yield _calls(_Tree.of(symbols, batch), services)


def _batches(samples: Iterable[GroupedSamples]) -> Iterator[GroupedSamples]:
    waiting: list[GroupedSamples] = []
    entries = 0
    for more in samples:
        waiting.append(more)
        entries += len(more.key)
        if entries > MAX_ENTRIES:
            waiting = [GroupedSamples.together(waiting)]
            entries = len(waiting[0].key)
            if entries > MAX_ENTRIES // 2:
                yield waiting.pop()
                entries = 0
    if entries:
        yield GroupedSamples.together(waiting)


def _view(symbols: Symbols, services: Sequence[str], samples: GroupedSamples, choice: CostFilter) -> Costs:
    """Return the equivalent of narrowing the table of all calls, which has hundreds of rows per service."""
    if choice.view is CostView.CALLS and choice.function is not None:
        # Naming the libraries takes most of the time, so first drop the stacks that lack the function's name.
        by_name = _Tree.of(symbols, samples, lambda *_: choice.library)
        needed = by_name.samples_with(choice)
        if not len(needed):
            return SCHEMA.empty_table()
        samples = GroupedSamples(samples.key[needed], samples.value[needed])
    tree = _Tree.of(symbols, samples)
    if choice.view is CostView.LIBRARIES:
        return _libraries(tree, services)
    return narrowed(_calls(tree.with_calls_into(choice) if choice.view is CostView.CALLS else tree, services), choice)


def _libraries(tree: _Tree, services: Sequence[str]) -> Costs:
    libraries, library = tree.library_numbers()
    sums = tree.sums(library, len(libraries), library)
    empty = pa.repeat("", len(sums))
    keys = pa.array(services, pa.string()).take(sums[:, _CELL]), libraries.take(sums[:, _NAME]), empty, empty
    return pa.table([*keys, sums[:, _SELF], sums[:, _TOTAL], sums[:, _TOTAL]], schema=SCHEMA)


def _calls(tree: _Tree, services: Sequence[str]) -> Costs:
    pairs, call = np.unique(tree.function.astype(np.int64) << 32 | tree.function[tree.parents], return_inverse=True)
    by_function = tree.sums(call.astype(np.uint32), len(pairs), tree.function)
    by_library = tree.sums(call.astype(np.uint32), len(pairs), tree.library_numbers()[1])
    function, caller = np.divmod(pairs[by_function[:, _NAME]], 1 << 32)
    libraries, names = pa.array(tree.libraries, pa.string()), pa.array(tree.names, pa.string())
    service_names = pa.array(services, pa.string()).take(by_function[:, _CELL])
    keys = service_names, libraries.take(function), names.take(function), names.take(caller)
    return pa.table([*keys, by_function[:, _SELF], by_function[:, _TOTAL], by_library[:, _TOTAL]], schema=SCHEMA)


@dataclass(frozen=True, slots=True)
class _Tree:
    """Samples on a call tree whose functions are identified by library and name.

    The root uses function 0, which has no library or name.
    """

    parents: U32
    function: U32  #: indexed by node
    libraries: list[str]  #: indexed by function
    names: list[str]
    leaves: U32  #: the node of each sample
    service: I64  #: of each sample, ascending
    value: I64

    @classmethod
    def of(
        cls, symbols: Symbols, samples: GroupedSamples, library: Callable[[str, str, str], str] = library_of
    ) -> _Tree:
        """Build the tree of these samples' stacks. Inlined functions become separate frames."""
        service, sample_node = np.divmod(samples.key, 1 << 32)
        is_used = np.zeros(symbols.node_count, np.bool_)
        is_used[sample_node] = True
        used, in_used = subset(symbols, is_used)
        used = with_named_frames(used, np.ones(len(used.location_mapping), np.bool_))
        line_mapping = np.repeat(used.location_mapping, np.diff(used.location_line_offsets))
        frames, line_frame = np.unique(used.line_function.astype(np.int64) << 32 | line_mapping, return_inverse=True)
        function, mapping = np.divmod(frames, 1 << 32)
        texts = used.strings()
        columns = used.function_name[function], used.function_filename[function], used.mapping_filename[mapping]
        numbers = {(UNKNOWN, ""): 0}
        number_of_frame = [
            numbers.setdefault((library(texts[name], texts[file], texts[binary]), texts[name]), len(numbers))
            for name, file, binary in zip(*(column.tolist() for column in columns), strict=True)
        ]
        every = np.ones(used.node_count, np.int64)
        parents, functions, _, node_map = project_nodes(
            used.node_parent, used.node_location, every, every, used.location_line_offsets,
            line_frame.astype(np.uint32), np.array(number_of_frame, np.uint32),
        )  # fmt: skip
        # Samples without a stack get an unnamed frame, so that all time is attributed to some library.
        leaves = node_map[in_used[sample_node]]
        leaves[leaves == 0] = len(parents)
        nothing = np.uint32(0)
        libraries, names = map(list, zip(*numbers, strict=True))
        parents, functions = np.append(parents, nothing), np.append(functions, nothing)
        return cls(parents, functions, libraries, names, leaves, service, samples.value)

    def with_calls_into(self, choice: CostFilter) -> _Tree:
        """Return the tree with only those samples whose stack has a function that ``choice`` selects."""
        needed = self.samples_with(choice)
        return replace(self, leaves=self.leaves[needed], service=self.service[needed], value=self.value[needed])

    def samples_with(self, choice: CostFilter) -> I64:
        """Return the indexes of the samples whose stack has a function that ``choice`` selects."""
        is_chosen = np.array(
            [
                library == choice.library and choice.function in (None, name)
                for library, name in zip(self.libraries, self.names, strict=True)
            ]
        )
        is_below, ancestors = is_chosen[self.function], self.parents
        while ancestors.any():  # each round doubles the distance
            is_below, ancestors = is_below | is_below[ancestors], ancestors[ancestors]
        return np.flatnonzero(is_below[self.leaves])

    def library_numbers(self) -> tuple[Any, U32]:
        """Return the distinct libraries as an Arrow array, and each node's index into it."""
        encoded = pa.array(self.libraries, pa.string()).dictionary_encode()
        return encoded.dictionary, np.asarray(encoded.indices).astype(np.uint32)[self.function]

    def sums(self, node_key: U32, key_count: int, counted_once: U32) -> I64:
        """Return the rows of :func:`function_sums` by service and ``node_key``.

        Of the nodes on a stack that have the same ``counted_once``, only the outermost adds to a total.
        """
        starts, nodes = np.flatnonzero(np.diff(self.service, prepend=-1)), len(self.parents)
        # The kernel treats all samples of a service as one row.
        found: I64 = function_sums(
            self.service[starts], np.arange(len(starts)), starts, np.append(starts[1:], len(self.service)), self.leaves,
            self.value, self.parents, node_key, outermost(self.parents, counted_once), key_count,
            np.zeros(nodes, np.int64), np.zeros(nodes, np.bool_), np.zeros(nodes, np.uint32),
        )  # fmt: skip
        return found[found[:, _NAME] < key_count]
