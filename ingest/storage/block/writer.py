"""Atomically writes the content of a head, or the output of a compaction, as a block directory."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import xxhash

from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, label_value
from ingest.profiles.stacks.columns import I64, U32, U64, Labels, Symbols
from ingest.profiles.stacks.projection import subset
from ingest.profiles.stacks.projection_kernels import NONE
from ingest.storage.block import schema
from ingest.storage.block.block_kernels import arrange_samples
from ingest.storage.block.meta import (
    FORMATS,
    META_FILE,
    META_VERSION,
    OUT_OF_ORDER_VERSION,
    RULE_VERSION,
    TRACES_FORMATS,
    BlockFile,
    BlockMeta,
    BlockStats,
)
from ingest.storage.block.stack_totals import TotalsWriter
from ingest.storage.block.symbol_groups import MOST_ROWS, symbol_cuts
from ingest.storage.block.symbol_tables import symbol_tables
from ingest.storage.files.fs import DISK, TMP_SUFFIX, Files, fsync_file, rename_durably, write_file_durably
from ingest.storage.parts.content import Content
from ingest.storage.parts.part import ordered_rows, series_digests

#: Samples per row group, which is the unit of reading. See ``docs/block.md`` for measurements.
ROW_GROUP_SAMPLES: Final = 256 * 1024
#: Maximum rows per row group, so that rows with few samples do not all end up in one group.
ROW_GROUP_ROWS: Final = 64 * 1024
#: In a compacted block, each (service, profile type) pair starts a new row group if the pair or the current row group
#: has at least this many samples or rows. A query for one service then reads little unrelated data.
APART_SAMPLES: Final = 32 * 1024
APART_ROWS: Final = 4096
#: Size of the write buffer. Without a buffer, the Parquet writer writes each header and page separately.
_WRITE_BYTES: Final = 256 * 1024
_FOOTER_TAIL_BYTES: Final = 8  # length of the footer (4) and the magic "PAR1" (4)


@dataclass(frozen=True, slots=True)
class BlockIdentity:
    """The metadata of a new block that the caller must supply, because it cannot be derived from the
    block's content.
    """

    ulid: str
    tenant: str
    owner: str
    created_at_ns: int
    level: int = 1  #: level 1 sorts series by profile type, higher levels by service
    sources: tuple[str, ...] = ()  #: empty = the block itself
    out_of_order: bool = False
    retention_rule: str = ""


def write_block(content: Content, identity: BlockIdentity, blocks: Path, files: Files = DISK) -> BlockMeta:
    """Write ``content`` to the directory ``blocks / ulid`` and return the new block's metadata.

    Raises the same errors as :func:`put_block`.
    """
    return put_block(identity.ulid, blocks, files, lambda directory: _write_files(content, identity, directory))


def put_block(ulid: str, blocks: Path, files: Files, write: Callable[[Path], BlockMeta]) -> BlockMeta:
    """Call ``write`` to fill the directory ``blocks / ulid``, and return the block's metadata.

    The directory is named ``<ulid>.tmp`` until all files are fsynced, so an incomplete directory is never read as a
    block after a crash. Raises FileExistsError if the block exists, and OSError if the disk fails or is full. The
    temporary directory is removed on error.
    """
    final = blocks / ulid
    if final.exists():
        raise FileExistsError(f"block {final} already exists")
    temporary = blocks / (ulid + TMP_SUFFIX)
    shutil.rmtree(temporary, ignore_errors=True)
    temporary.mkdir(parents=True)
    try:
        meta = write(temporary)
        for entry in meta.files:
            fsync_file(temporary / entry.path, files)
        write_file_durably(temporary / META_FILE, meta.to_json(), files)  # also fsyncs the directory
        rename_durably(temporary, final, files)
    except BaseException:
        shutil.rmtree(temporary, ignore_errors=True)
        raise
    return meta


def _write_files(content: Content, identity: BlockIdentity, directory: Path) -> BlockMeta:
    by_service = identity.level > 1
    series_order = _series_order(content, service_first if by_service else _type_first)
    new_series = np.empty(len(series_order), np.int64)
    new_series[series_order] = np.arange(len(series_order))
    row_series = new_series[content.row_series]
    row_order = np.lexsort((content.id_lo, content.id_hi, content.time_ns, row_series)).astype(np.int64)
    symbols, node_map = _used_symbols(content)

    cuts = _cuts(content, series_order, row_series, row_order) if by_service else []
    totals = TotalsWriter(_kinds(content, series_order)[:-1], symbols.node_count) if by_service else None
    samples = _write_profiles(directory / schema.PROFILES, content, row_series, row_order, node_map, cuts, totals)
    tables = {schema.SERIES: _series_table(content, series_order, row_series), **symbol_tables(symbols)}
    if totals is not None and (column := totals.column()) is not None:
        tables[schema.STACKS] = tables[schema.STACKS].append_column(schema.TOTALS_FIELD, column)
    symbol_groups = symbol_cuts(symbols) if by_service else {}
    for path, table in tables.items():
        with _parquet_writer(directory / path, table.schema) as writer:
            for start, end in pairwise([0, *symbol_groups.get(path, ()), table.num_rows]):
                writer.write_table(table.slice(start, end - start), row_group_size=MOST_ROWS if by_service else None)
    rows = {path: table.num_rows for path, table in tables.items()} | {schema.PROFILES: len(row_order)}
    has_rows = len(row_order) > 0
    return BlockMeta(
        version=_version(identity),
        ulid=identity.ulid,
        tenant=identity.tenant,
        owner=identity.owner,
        created_at_ns=identity.created_at_ns,
        min_time_ns=int(content.time_ns.min()) if has_rows else 0,
        max_time_ns=int(content.time_ns.max()) if has_rows else -1,
        level=identity.level,
        sources=identity.sources or (identity.ulid,),
        stats=BlockStats(len(series_order), len(row_order), _distinct_ids(content), samples),
        files=tuple(file_entry(directory, path, rows[path]) for path in FORMATS),
        formats=TRACES_FORMATS if content.has_traces() else FORMATS,
        out_of_order=identity.out_of_order,
        retention_rule=identity.retention_rule,
    )


def _version(identity: BlockIdentity) -> int:
    """Return the lowest metadata version that can describe the block, so that older readers can open it."""
    if identity.retention_rule:
        return RULE_VERSION
    return OUT_OF_ORDER_VERSION if identity.out_of_order else META_VERSION


def _type_first(labels: Labels) -> tuple[str, str, Labels]:
    """Return a key that sorts series by profile type, service and labels.

    In this order, the series that a query reads together are adjacent.
    """
    return label_value(labels, LABEL_PROFILE_TYPE), label_value(labels, LABEL_PRIVATE_SERVICE_NAME), labels


def service_first(labels: Labels) -> tuple[str, str, Labels]:
    """Return a key that sorts series by service, profile type and labels.

    Compacted blocks use this order, because they store separate symbols for each service.
    """
    return label_value(labels, LABEL_PRIVATE_SERVICE_NAME), label_value(labels, LABEL_PROFILE_TYPE), labels


def _series_order(content: Content, key: Callable[[Labels], tuple[str, str, Labels]]) -> I64:
    return np.array(sorted(range(len(content.series)), key=lambda index: key(content.series[index])), np.int64)


def _kinds(content: Content, series_order: I64) -> I64:
    """Return the index of the first series of each (service, profile type) pair.

    One extra entry at the end is the total number of series.
    """
    kinds = [service_first(content.series[index])[:2] for index in series_order.tolist()]
    begins = [at for at, kind in enumerate(kinds) if at == 0 or kinds[at - 1] != kind]
    return np.array([*begins, len(kinds)], np.int64)


def _cuts(content: Content, series_order: I64, row_series: I64, row_order: I64) -> list[int]:
    """Return the positions in the sorted rows at which a new row group must start."""
    begins = _kinds(content, series_order)
    places = np.searchsorted(row_series[row_order], begins)
    samples = np.concatenate((np.zeros(1, np.int64), np.cumsum(content.sample_counts[row_order])))[places]

    def is_large(start: int, end: int) -> bool:
        return bool(samples[end] - samples[start] >= APART_SAMPLES or places[end] - places[start] >= APART_ROWS)

    cuts, last = [], 0
    for at in range(1, len(begins) - 1):
        if is_large(last, at) or is_large(at, at + 1):
            cuts.append(int(places[at]))
            last = at
    return cuts


def _used_symbols(content: Content) -> tuple[Symbols, U32]:
    symbols, node_map = subset(content.symbols, content.used_nodes(), depth_first=True)
    node_map[node_map == NONE] = 0
    return symbols, node_map


def _write_profiles(
    path: Path,
    content: Content,
    row_series: I64,
    row_order: I64,
    node_map: U32,
    cuts: list[int],
    totals: TotalsWriter | None,
) -> int:
    """Write ``profiles.parquet`` and return the number of samples in it."""
    with_spans, with_traces = content.has_spans(), content.has_traces()
    table_schema = schema.profiles_schema(with_spans, with_traces)
    samples = 0
    with _parquet_writer(path, table_schema) as writer:
        for rows in _row_groups(content.sample_counts, row_order, cuts):
            table, count = _profiles_table(content, row_series, rows, node_map, with_spans, with_traces, totals)
            writer.write_table(pa.table(table, schema=table_schema), row_group_size=len(rows))
            samples += count
    return samples


def _row_groups(counts: I64, row_order: I64, cuts: list[int]) -> Iterator[I64]:
    """Split the rows into groups of about ROW_GROUP_SAMPLES samples. Each position in ``cuts`` also starts a group."""
    ends = np.cumsum(counts[row_order])
    for start, last in pairwise([0, *cuts, len(row_order)]):
        while start < last:
            before = int(ends[start - 1]) if start else 0
            end = int(np.searchsorted(ends, before + ROW_GROUP_SAMPLES, side="right"))
            end = min(max(end, start + 1), start + ROW_GROUP_ROWS, last)
            yield row_order[start:end]
            start = end


def _profiles_table(
    content: Content,
    row_series: I64,
    rows: I64,
    node_map: U32,
    with_spans: bool,
    with_traces: bool,
    totals: TotalsWriter | None,
) -> tuple[list[Any], int]:
    """Return the columns of one row group, and its number of samples."""
    picked = content.picked(rows)
    capacity = int((picked.offsets[picked.rows + 1] - picked.offsets[picked.rows]).sum())
    offsets = np.empty(len(rows) + 1, np.int64)
    node, value = np.empty(capacity, np.uint32), np.empty(capacity, np.int64)
    span, trace = (
        np.empty(capacity if with_spans else 0, np.uint64),
        np.empty((capacity if with_traces else 0, 2), np.uint64),
    )
    spans, traces = picked.span if with_spans else span, picked.trace if with_traces else trace
    used = arrange_samples(
        picked.rows, picked.offsets, picked.node, picked.value, spans, traces, node_map, offsets, node, value, span,
        trace,
    )  # fmt: skip
    if totals is not None:
        totals.add(row_series[rows], offsets, node, value)
    bounds = pa.array(offsets.astype(np.int32))

    def lists(flat: Any) -> Any:
        return pa.ListArray.from_arrays(bounds, flat, type=pa.list_(pa.field("element", flat.type, nullable=False)))

    ids = np.stack((content.id_hi[rows], content.id_lo[rows]), axis=1)
    columns = [
        pa.array(row_series[rows].astype(np.uint32)),
        _binary16(ids),
        pa.array(content.time_ns[rows]),
        pa.array(content.duration_ns[rows]),
        pa.array(content.period[rows]),
        pa.array(content.total[rows]),
        lists(pa.array(node[:used])),
        lists(pa.array(value[:used])),
    ]
    if with_spans:
        columns.append(lists(pa.array(span[:used])))
    if with_traces:
        columns.append(lists(_binary16(trace[:used])))
    return columns, used


def _binary16(halves: U64) -> Any:
    """Build a column of 16-byte ids from a uint64[n, 2] array of their high and low halves."""
    content = pa.py_buffer(halves.astype(">u8").tobytes())
    return pa.FixedSizeBinaryArray.from_buffers(pa.binary(16), len(halves), [None, content])


def _series_table(content: Content, order: I64, row_series: I64) -> Any:
    rows = ordered_rows(
        np.arange(len(row_series), dtype=np.int64), row_series.astype(np.uint32), content.time_ns, content.id_hi,
        content.id_lo, content.total,
    )  # fmt: skip
    digest = series_digests(rows)
    labels = [content.series[index] for index in order.tolist()]

    def spread(column: Any, missing: int = 0) -> Any:
        """Expand a column so that it has one entry per series. Series without rows get the value ``missing``."""
        full = np.full(len(order), missing, column.dtype)
        full[digest.series] = column
        return full

    return pa.table(
        {
            "series_index": np.arange(len(order), dtype=np.uint32),
            "fingerprint": content.fingerprints[order],
            "profile_type": pa.array([label_value(one, LABEL_PROFILE_TYPE) for one in labels], pa.string()),
            "service_name": pa.array([label_value(one, LABEL_PRIVATE_SERVICE_NAME) for one in labels], pa.string()),
            "labels": pa.array(labels, schema.SERIES_SCHEMA.field("labels").type),
            "rows": spread(digest.count),
            "min_time_ns": spread(digest.min_time_ns),
            "max_time_ns": spread(digest.max_time_ns, -1),
            "digest_hi": spread(digest.digest_hi),
            "digest_lo": spread(digest.digest_lo),
        },
        schema=schema.SERIES_SCHEMA,
    )


@contextmanager
def _parquet_writer(path: Path, table_schema: Any) -> Iterator[Any]:
    """Open a Parquet writer for ``path``. The file name determines the column encodings."""
    with (
        pa.output_stream(str(path), compression=None, buffer_size=_WRITE_BYTES) as sink,
        pq.ParquetWriter(sink, table_schema, **_writer_options(path.name, table_schema)) as writer,
    ):
        yield writer


@cache
def _writer_options(file: str, table_schema: Any) -> dict[str, Any]:
    """Return the Parquet writer options for a file. Cached, because many small blocks share a few schemas."""
    names = set(_leaves(table_schema))
    return {
        "compression": "zstd",
        "compression_level": schema.COMPRESSION_LEVEL,
        "use_dictionary": [column for column in schema.DICTIONARIES[file] if column in names],
        "column_encoding": {column: kind for column, kind in schema.ENCODINGS[file].items() if column in names},
        "data_page_version": "1.0",
        "write_page_checksum": True,
        "store_schema": False,
        "write_statistics": [name for name in names if "." not in name or name in schema.WITH_STATISTICS],
    }


def _leaves(table_schema: Any) -> list[str]:
    """Return the paths of the leaf columns as Parquet writes them."""
    paths: list[str] = []
    for field in table_schema:
        _add_leaves(field.name, field.type, paths)
    return paths


def _add_leaves(path: str, of: Any, paths: list[str]) -> None:
    if pa.types.is_map(of):
        paths += [f"{path}.key_value.key", f"{path}.key_value.value"]
    elif pa.types.is_list(of):
        _add_leaves(f"{path}.list.element", of.value_type, paths)
    elif pa.types.is_struct(of):
        for field in of:
            _add_leaves(f"{path}.{field.name}", field.type, paths)
    else:
        paths.append(path)


def file_entry(directory: Path, path: str, rows: int) -> BlockFile:
    """Return the ``meta.json`` entry for a data file."""
    file = directory / path
    return BlockFile(path, file.stat().st_size, rows, footer_checksum(file))


def footer_checksum(path: Path) -> str:
    """Return the xxhash64 of a Parquet file's footer. Raises ValueError if the file has no footer."""
    size = path.stat().st_size
    with path.open("rb") as file:
        file.seek(max(size - _FOOTER_TAIL_BYTES, 0))
        tail = file.read()
        length = int.from_bytes(tail[:4], "little") + _FOOTER_TAIL_BYTES
        if len(tail) != _FOOTER_TAIL_BYTES or length > size:
            raise ValueError("no Parquet footer")
        file.seek(size - length)
        return xxhash.xxh64_hexdigest(file.read(length))


def _distinct_ids(content: Content) -> int:
    ids = np.stack((content.id_hi, content.id_lo), axis=1)
    return len(np.unique(ids, axis=0))
