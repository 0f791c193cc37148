"""Converts between symbols and the four Parquet symbol tables of a block."""

from collections.abc import Mapping
from typing import Any, Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U8, U32, Symbols
from ingest.storage.block import schema

#: The string columns of each file, which are read as dictionaries.
TEXTS: Final = {schema.FUNCTIONS: ("name", "system_name", "filename"), schema.MAPPINGS: ("filename", "build_id")}


def symbol_tables(symbols: Symbols) -> dict[str, Any]:
    """Return the four symbol tables (stacks, locations, functions and mappings), keyed by file name.

    The stacks table has no row for the root node.
    """
    nodes = np.arange(1, symbols.node_count, dtype=np.uint32)
    strings = pa.LargeStringArray.from_buffers(
        symbols.string_count,
        pa.py_buffer(np.ascontiguousarray(symbols.string_offsets)),
        pa.py_buffer(np.ascontiguousarray(symbols.string_bytes)),
    )

    def text(index: U32) -> Any:
        return strings.take(pa.array(index)).cast(pa.string())

    def numbers(count: int) -> U32:
        return np.arange(count, dtype=np.uint32)

    lines = pa.StructArray.from_arrays(
        [pa.array(symbols.line_function), pa.array(symbols.line_number)],
        fields=list(schema.LOCATIONS_SCHEMA.field("lines").type.value_type),
    )
    line_lists = pa.ListArray.from_arrays(
        pa.array(symbols.location_line_offsets.astype(np.int32)),
        lines,
        type=schema.LOCATIONS_SCHEMA.field("lines").type,
    )
    return {
        schema.STACKS: pa.table(
            [nodes, symbols.node_parent[1:], symbols.node_location[1:]], schema=schema.STACKS_SCHEMA
        ),
        schema.LOCATIONS: pa.table(
            [
                numbers(len(symbols.location_mapping)),
                symbols.location_mapping,
                symbols.location_address,
                symbols.location_folded.astype(np.bool_),
                line_lists,
            ],
            schema=schema.LOCATIONS_SCHEMA,
        ),
        schema.FUNCTIONS: pa.table(
            [
                numbers(len(symbols.function_name)),
                text(symbols.function_name),
                text(symbols.function_system_name),
                text(symbols.function_filename),
                symbols.function_start_line,
            ],
            schema=schema.FUNCTIONS_SCHEMA,
        ),
        schema.MAPPINGS: pa.table(
            [
                numbers(len(symbols.mapping_start)),
                symbols.mapping_start,
                symbols.mapping_limit,
                symbols.mapping_offset,
                text(symbols.mapping_filename),
                text(symbols.mapping_build_id),
                symbols.mapping_flags,
            ],
            schema=schema.MAPPINGS_SCHEMA,
        ),
    }


def symbols_of(tables: dict[str, Any], first_rows: Mapping[str, int]) -> Symbols:
    """Rebuild symbols from the output of :func:`symbol_tables`. Raises ValueError if an index is out of range.

    Each table may be a slice that starts at the row given in ``first_rows``. The result is renumbered from 0.
    """
    stacks, locations = tables[schema.STACKS], tables[schema.LOCATIONS]
    functions, mappings = tables[schema.FUNCTIONS], tables[schema.MAPPINGS]
    texts = [
        functions["name"], functions["system_name"], functions["filename"], mappings["filename"], mappings["build_id"],
    ]  # fmt: skip
    offsets, data, indexes = _strings(texts)
    lines = locations["lines"].combine_chunks()
    parent = column(stacks, "parent_id", np.uint32)
    # A reference to a row before the slice wraps around to a huge index, which fails validation.
    first_stack, first_location, first_function = (
        np.uint32(first_rows[path]) for path in (schema.STACKS, schema.LOCATIONS, schema.FUNCTIONS)
    )
    symbols = Symbols(
        string_offsets=offsets,
        string_bytes=data,
        function_name=indexes[0],
        function_system_name=indexes[1],
        function_filename=indexes[2],
        function_start_line=column(functions, "start_line", np.int64),
        mapping_start=column(mappings, "start", np.uint64),
        mapping_limit=column(mappings, "limit", np.uint64),
        mapping_offset=column(mappings, "offset", np.uint64),
        mapping_filename=indexes[3],
        mapping_build_id=indexes[4],
        mapping_flags=column(mappings, "flags", np.uint32),
        location_mapping=column(locations, "mapping_id", np.uint32),
        location_address=column(locations, "address", np.uint64),
        location_folded=column(locations, "folded", np.uint8),
        location_line_offsets=_offsets(lines),
        line_function=writable_copy(lines.flatten().field("function_id"), np.uint32) - first_function,
        line_number=writable_copy(lines.flatten().field("line"), np.int64),
        node_parent=np.concatenate((np.zeros(1, np.uint32), np.where(parent > 0, parent - first_stack, parent))),
        node_location=np.concatenate(
            (np.zeros(1, np.uint32), column(stacks, "location_id", np.uint32) - first_location)
        ),
    )
    for path, name in (
        (schema.STACKS, "stack_id"),
        (schema.LOCATIONS, "location_id"),
        (schema.FUNCTIONS, "function_id"),
        (schema.MAPPINGS, "mapping_id"),
    ):
        table, first = tables[path], first_rows[path] + (path == schema.STACKS)
        numbers = column(table, name, np.int64)
        if not np.array_equal(numbers, np.arange(first, first + len(numbers))):
            raise ValueError(f"the values of {name} are not consecutive")
    _check(symbols)
    return symbols


def decoded_bytes(symbols: Symbols) -> int:
    """Estimate the size in bytes of :func:`symbol_tables` for these symbols."""
    lengths = np.diff(symbols.string_offsets)
    texts = (symbols.function_name, symbols.function_system_name, symbols.function_filename)
    size = 8 * symbols.node_count + 21 * len(symbols.location_mapping) + 20 * len(symbols.function_name)
    return size + 12 * len(symbols.line_function) + sum(int(lengths[text].sum()) for text in texts)


def decoded_bytes_of_files(footers: dict[str, Any]) -> int:
    """Estimate the memory size of a block's symbols from the footers of its files."""
    rows = {path: footer.num_rows for path, footer in footers.items()}
    size = 8 * rows[schema.STACKS] + 21 * rows[schema.LOCATIONS] + 20 * rows[schema.FUNCTIONS]
    for path, footer in footers.items():
        for group in map(footer.row_group, range(footer.num_row_groups)):
            for leaf in map(group.column, range(group.num_columns)):
                if leaf.path_in_schema in TEXTS.get(path, ()):
                    size += leaf.total_uncompressed_size
                elif leaf.path_in_schema == "lines.list.element.line":
                    size += 12 * leaf.num_values
    return int(size)


def column(table: Any, name: str, dtype: Any) -> NDArray[Any]:
    """Return a column as a new, writable numpy array. Raises ValueError if it has nulls."""
    return writable_copy(table[name], dtype)


def writable_copy(values: Any, dtype: Any) -> NDArray[Any]:
    """Copy Arrow values to a new, writable numpy array. Raises ValueError if there are nulls."""
    if values.null_count:
        raise ValueError("a required column contains a null")
    return np.array(values.to_numpy(zero_copy_only=False) if isinstance(values, pa.Array) else values.to_numpy(), dtype)


def whole(values: Any) -> Any:
    """Return a chunked column as a single array, copying only if necessary."""
    return values.chunk(0) if values.num_chunks == 1 else pa.concat_arrays(values.chunks)


def _offsets(lists: Any) -> I64:
    offsets: I64 = np.array(lists.offsets, np.int64)
    offsets -= offsets[0]
    return offsets


def _strings(columns: list[Any]) -> tuple[I64, U8, list[U32]]:
    """Build one string table for these columns.

    Returns the table's offsets, the table's bytes, and each column converted to indexes into the table. The empty
    string has index 0. The columns are dictionary-encoded, so each distinct string is processed only once.
    """
    dictionaries = [pa.array([""], pa.large_string())]
    references = []
    known = 1
    for texts in columns:
        places = [np.zeros(0, np.int64)]
        for chunk in texts.dictionary_encode().chunks:
            if chunk.null_count:
                raise ValueError("a required column contains a null")
            places.append(chunk.indices.to_numpy().astype(np.int64) + known)
            dictionaries.append(chunk.dictionary.cast(pa.large_string()))
            known += len(chunk.dictionary)
        references.append(np.concatenate(places))
    encoded = pa.concat_arrays(dictionaries).dictionary_encode()
    numbers = np.asarray(encoded.indices).astype(np.uint32)
    _, offset_buffer, byte_buffer = encoded.dictionary.buffers()
    offsets = np.frombuffer(offset_buffer, np.int64)[: len(encoded.dictionary) + 1].copy()
    data = np.array(np.frombuffer(byte_buffer or b"", np.uint8)[: int(offsets[-1])])
    return offsets, data, [numbers[places] for places in references]


def _check(symbols: Symbols) -> None:
    """Raise ValueError if any index in ``symbols`` is out of range for the table that it refers to."""
    functions, locations, mappings = (
        len(symbols.function_name),
        len(symbols.location_mapping),
        len(symbols.mapping_start),
    )
    if mappings == 0:
        raise ValueError("no unknown mapping")
    _check_bounds(symbols.location_mapping, mappings, "mapping_id")
    _check_bounds(symbols.line_function, functions, "function_id")
    _check_bounds(symbols.node_location[1:], locations, "location_id")
    if np.any(symbols.node_parent[1:] >= np.arange(1, symbols.node_count)):
        raise ValueError("a stack's parent_id is not less than its stack_id")


def _check_bounds(index: U32, count: int, name: str) -> None:
    if len(index) and int(index.max()) >= count:
        raise ValueError(f"{name} {int(index.max())} is out of range: the table has {count} entries")
