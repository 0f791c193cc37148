"""Atomically writes the content of a head, or the output of a compaction, as a block directory."""

import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, label_value
from ingest.profiles.stacks.columns import I64, U32, Labels, Symbols
from ingest.profiles.stacks.projection import subset
from ingest.profiles.stacks.projection_kernels import NONE
from ingest.storage.block import schema
from ingest.storage.block.block_kernels import arrange_samples
from ingest.storage.block.files import footer_checksum
from ingest.storage.block.label_columns import ROW_GROUP_LABELS
from ingest.storage.block.label_set_writer import LabelSetWriter
from ingest.storage.block.list_columns import binary16, list_column
from ingest.storage.block.meta import (
    FORMATS,
    LABEL_SETS_FORMATS,
    LABEL_SETS_SPANS_FORMATS,
    LABEL_SETS_TRACES_FORMATS,
    LABEL_SETS_VERSION,
    META_FILE,
    META_VERSION,
    OUT_OF_ORDER_VERSION,
    RULE_VERSION,
    TRACES_FORMATS,
    BlockFile,
    BlockMeta,
    BlockStats,
)
from ingest.storage.block.spans import SpanWriter
from ingest.storage.block.stack_totals import TotalsWriter
from ingest.storage.block.symbol_groups import MAX_ROWS, symbol_cuts
from ingest.storage.block.symbol_tables import symbol_tables
from ingest.storage.files.fs import DISK, TMP_SUFFIX, Files, fsync_file, rename_durably, write_file_durably
from ingest.storage.parts.content import Content, PickedSamples
from ingest.storage.parts.grouping import first_occurrences
from ingest.storage.parts.part import Rows, series_digests
from ingest.storage.parts.sample_groups import SampleGroups

#: Samples per row group, which is the unit of reading. See ``docs/block.md`` for measurements.
ROW_GROUP_SAMPLES: Final = 256 * 1024
#: Maximum rows per row group, so that rows with few samples do not all end up in one group.
ROW_GROUP_ROWS: Final = 64 * 1024
#: Each (service, profile type) pair starts a new row group if the pair or the current row group has at least this many
#: samples or rows. A query for one service then reads little unrelated data.
APART_SAMPLES: Final = 32 * 1024
APART_ROWS: Final = 4096
#: Size of the write buffer. Without a buffer, the Parquet writer writes each header and page separately.
_WRITE_BYTES: Final = 256 * 1024


@dataclass(frozen=True, slots=True)
class BlockIdentity:
    """The metadata of a new block that the caller must supply, because it cannot be derived from the
    block's content.
    """

    ulid: str
    tenant: str
    owner: str
    created_at_ns: int
    level: int = 1  #: above level 1, each service has its own symbols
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
    # Senders with sample labels have many small profile types. Changing their order would make compaction decode each
    # row group of its sources once per service.
    series_order = _series_order(content, service_first if by_service and content.label_sets is None else _type_first)
    new_series = np.empty(len(series_order), np.int64)
    new_series[series_order] = np.arange(len(series_order))
    row_series = new_series[content.row_series]
    row_order = np.lexsort((content.id_lo, content.id_hi, content.time_ns, row_series)).astype(np.int64)
    symbols, node_map = _used_symbols(content)

    cuts = _cuts(content, series_order, row_series, row_order)
    label_sets = None if content.label_sets is None else LabelSetWriter(content.label_sets)
    totals = TotalsWriter(_kinds(content, series_order)[:-1], symbols.node_count) if by_service else None
    profiles = _ProfilesWriter(content, row_series, node_map, totals, label_sets)
    level = schema.COMPRESSION_LEVEL
    if label_sets is not None:
        level = schema.LABEL_SETS_COMPRESSION_LEVEL if by_service else schema.FAST_COMPRESSION_LEVEL
    samples = profiles.write(directory, _row_groups(content.sample_counts, row_order, cuts), level)
    tables = {schema.SERIES: _series_table(content, series_order, row_series), **symbol_tables(symbols)}
    if label_sets is not None:
        tables |= {
            schema.SERIES: label_sets.extend_series(tables[schema.SERIES]),
            schema.LABEL_SETS: label_sets.table(),
        }
    if totals is not None and (column := totals.column()) is not None:
        tables[schema.STACKS] = tables[schema.STACKS].append_column(schema.TOTALS_FIELD, column)
    symbol_groups = symbol_cuts(symbols) if by_service else {}
    for path, table in tables.items():
        most_rows = ROW_GROUP_LABELS if "labels" in table.schema.names else MAX_ROWS if by_service else None
        with _parquet_writer(directory / path, table.schema, level) as writer:
            for start, end in pairwise([0, *symbol_groups.get(path, ()), table.num_rows]):
                writer.write_table(table.slice(start, end - start), row_group_size=most_rows)
    rows = {path: table.num_rows for path, table in tables.items()} | {schema.PROFILES: len(row_order)}
    rows[schema.SPANS] = profiles.spans.rows if profiles.spans else 0
    has_rows = len(row_order) > 0
    return BlockMeta(
        version=_version(identity) if label_sets is None else LABEL_SETS_VERSION,
        ulid=identity.ulid,
        tenant=identity.tenant,
        owner=identity.owner,
        created_at_ns=identity.created_at_ns,
        min_time_ns=int(content.time_ns.min()) if has_rows else 0,
        max_time_ns=int(content.time_ns.max()) if has_rows else -1,
        level=identity.level,
        sources=identity.sources or (identity.ulid,),
        stats=BlockStats(len(series_order), len(row_order), _distinct_ids(content), samples),
        files=tuple(file_entry(directory, path, rows[path]) for path in profiles.formats),
        formats=profiles.formats,
        out_of_order=identity.out_of_order,
        retention_rule=identity.retention_rule,
    )


def _version(identity: BlockIdentity) -> int:
    """Return the lowest metadata version that can describe the block."""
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


class _ProfilesWriter:
    """Writes ``profiles.parquet``, and passes the rows on to the writers of totals, label sets and spans."""

    def __init__(
        self, content: Content, row_series: I64, node_map: U32, totals: TotalsWriter | None, sets: LabelSetWriter | None
    ) -> None:
        self._content, self._row_series, self._node_map = content, row_series, node_map
        self._totals, self._label_sets = totals, sets
        self._with_spans, self._with_traces = content.has_spans(), content.has_traces()
        self.spans: SpanWriter | None = None

    @property
    def formats(self) -> dict[str, int]:
        """The files of the block, and their schema versions."""
        if self._label_sets is None:
            return TRACES_FORMATS if self._with_traces else FORMATS
        if self._with_traces:
            return LABEL_SETS_TRACES_FORMATS
        return LABEL_SETS_SPANS_FORMATS if self._with_spans else LABEL_SETS_FORMATS

    def write(self, directory: Path, row_groups: Iterator[I64], compression_level: int) -> int:
        """Write the file and return the number of samples in it."""
        table_schema = schema.profiles_schema(self._with_spans, self._with_traces, self._label_sets is not None)
        count = 0
        with ExitStack() as files:
            writer = files.enter_context(_parquet_writer(directory / schema.PROFILES, table_schema, compression_level))
            if schema.SPANS in self.formats:
                spans = _parquet_writer(directory / schema.SPANS, schema.SPANS_SCHEMA, schema.FAST_COMPRESSION_LEVEL)
                self.spans = SpanWriter(files.enter_context(spans))
            for rows in row_groups:
                samples = self._arrange_samples(self._content.samples_at(rows))
                if self._totals is not None:
                    self._totals.add(self._row_series[rows], samples.offsets, samples.node, samples.value)
                writer.write_table(
                    pa.table(self._columns(rows, samples), schema=table_schema), row_group_size=len(rows)
                )
                count += len(samples.node)
        return count

    def _arrange_samples(self, picked: PickedSamples) -> PickedSamples:
        """Renumber the nodes, and sort and merge the samples within each group."""
        first = picked.offsets[picked.rows]
        groups = picked.groups or SampleGroups.unlabelled(picked.offsets[picked.rows + 1] - first)
        capacity = int(groups.size.sum())
        offsets = np.empty(len(groups.size) + 1, np.int64)
        node, value = np.empty(capacity, np.uint32), np.empty(capacity, np.int64)
        span = np.empty(capacity if self._with_spans else 0, np.uint64)
        trace = np.empty((capacity if self._with_traces else 0, 2), np.uint64)
        used = arrange_samples(
            np.repeat(first, groups.counts) + groups.starts(), groups.size, picked.node, picked.value,
            picked.span if self._with_spans else span, picked.trace if self._with_traces else trace, self._node_map,
            offsets, node, value, span, trace,
        )  # fmt: skip
        groups = SampleGroups(groups.offsets, groups.label_set, np.diff(offsets).astype(np.uint32))
        rows = np.arange(len(first))
        return PickedSamples(
            rows, offsets[groups.offsets], node[:used], value[:used], span[:used], trace[:used], groups
        )

    def _columns(self, rows: I64, samples: PickedSamples) -> list[Any]:
        content = self._content
        columns = [
            pa.array(self._row_series[rows].astype(np.uint32)),
            binary16(np.stack((content.id_hi[rows], content.id_lo[rows]), axis=1)),
            *(
                pa.array(column[rows])
                for column in (content.time_ns, content.duration_ns, content.period, content.total)
            ),
            list_column(samples.offsets, pa.array(samples.node)),
            list_column(samples.offsets, pa.array(samples.value)),
        ]
        if self._label_sets is not None and samples.groups is not None:
            columns += self._label_sets.add(self._row_series[rows], samples.groups)
        if self.spans is not None:
            return columns + self.spans.add(samples)
        if self._with_spans:
            columns.append(list_column(samples.offsets, pa.array(samples.span)))
        if self._with_traces:
            columns.append(list_column(samples.offsets, binary16(samples.trace)))
        return columns


def _series_table(content: Content, order: I64, row_series: I64) -> Any:
    numbers = np.arange(len(row_series))
    ids = content.id_hi, content.id_lo
    rows = Rows(numbers, row_series.astype(np.uint32), content.time_ns, *ids, content.total, np.ones_like(numbers))
    digest = series_digests(rows.take(np.argsort(row_series)))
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
            "profile_type": pa.array([label_value(label_set, LABEL_PROFILE_TYPE) for label_set in labels], pa.string()),
            "service_name": pa.array(
                [label_value(label_set, LABEL_PRIVATE_SERVICE_NAME) for label_set in labels], pa.string()
            ),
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
def _parquet_writer(path: Path, table_schema: Any, level: int) -> Iterator[Any]:
    """Open a Parquet writer for ``path``. The file name determines the column encodings."""
    with (
        pa.output_stream(str(path), compression=None, buffer_size=_WRITE_BYTES) as sink,
        pq.ParquetWriter(
            sink, table_schema, compression_level=level, **_writer_options(path.name, table_schema)
        ) as writer,
    ):
        yield writer


@cache
def _writer_options(file: str, table_schema: Any) -> dict[str, Any]:
    """Return the Parquet writer options for a file. Cached, because many small blocks share a few schemas."""
    names = set(_leaves(table_schema))
    return {
        "compression": "zstd",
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


def _distinct_ids(content: Content) -> int:
    return int(np.count_nonzero(first_occurrences((content.id_hi, content.id_lo)) == np.arange(len(content.id_hi))))
