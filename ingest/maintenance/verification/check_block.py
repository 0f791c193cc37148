"""Verifies a block by reading all of it once, one row group at a time."""

from itertools import pairwise
from typing import Any

import numpy as np
import pyarrow.parquet as pq

from ingest.profiles.stacks.columns import I64, U64
from ingest.storage.block import schema
from ingest.storage.block.errors import BlockDamagedError, reading
from ingest.storage.block.files import footer_checksum
from ingest.storage.block.reader import Block
from ingest.storage.metrics.block import SampleBlock
from ingest.storage.parts.node_sums import NodeSums


def check_block(block: Block) -> None:
    """Raise BlockDamagedError unless all checksums are valid and the rows match ``meta.json`` and the series table."""
    if block.meta.is_of_samples:
        SampleBlock(block).check()
        return
    expected = np.zeros((3, block.meta.stats.series), np.uint64)
    for entry in block.meta.files:
        with reading(block.part_id, entry.path):
            path = block.directory / entry.path
            if footer_checksum(path) != entry.footer_xxh64:
                raise ValueError("the footer does not match meta.json")
            file = pq.ParquetFile(path, page_checksum_verification=True)
            if entry.path == schema.PROFILES:
                continue  # the pages of this file are read and checksummed below
            for group in range(file.metadata.num_row_groups):
                table = file.read_row_group(group)
                if entry.path == schema.SERIES:
                    _add_expected(expected, table)
    counted, totals = _count_rows(block)
    if not np.array_equal(expected, counted):
        raise BlockDamagedError(block.part_id, schema.PROFILES, "the rows do not match series.parquet")
    _check_totals(block, totals)


def _check_totals(block: Block, totals: I64) -> None:
    """Raise BlockDamagedError unless the precomputed stack totals match the sample totals.

    ``totals`` is an int64 array with one sample total per series.
    """
    kinds = block.series.kinds()
    for first, end in pairwise(kinds.tolist()):
        sums = NodeSums(block.node_count)
        rows = np.arange(*block.series.first_rows()[[first, end]])
        if len(rows) and not len(block.known_sums(rows, sums)) and sums.drain()[1].sum() != totals[first:end].sum():
            raise BlockDamagedError(block.part_id, schema.STACKS, "the stack totals do not match profiles.parquet")


def _add_expected(expected: U64, table: Any) -> None:
    numbers = table["series_index"].to_numpy()
    for sums, name in zip(expected, ("rows", "digest_hi", "digest_lo"), strict=True):
        sums[numbers] = table[name].to_numpy().astype(np.uint64)


def _count_rows(block: Block) -> tuple[U64, I64]:
    """Read all rows, and return two arrays of per-series totals.

    The first array has three numbers per series: the row count, the sum of the profile ids' high halves, and the sum of
    their low halves. The second array has the sum of each series' values.
    """
    meta, groups = block.meta, block.row_groups()
    found = np.zeros((3, meta.stats.series), np.uint64)
    totals = np.zeros(meta.stats.series, np.int64)
    rows_read = samples_read = 0
    for group in range(len(groups.extents)):
        rows = groups.rows(group)
        samples_read += int(groups.sample_groups(group, groups.samples(group)).size.sum())
        rows_read += len(rows.series)
        for sums, column in zip(found, (np.ones(len(rows.series), np.uint64), rows.id_hi, rows.id_lo), strict=True):
            np.add.at(sums, rows.series, column)
        np.add.at(totals, rows.series, rows.total)
        if len(rows.time_ns) and not (
            meta.min_time_ns <= int(rows.time_ns.min()) and int(rows.time_ns.max()) <= meta.max_time_ns
        ):
            raise BlockDamagedError(block.part_id, schema.PROFILES, "some rows are outside the time range in meta.json")
    if (rows_read, samples_read) != (meta.stats.rows, meta.stats.samples):
        counts = f"{rows_read} rows with {samples_read} samples"
        raise BlockDamagedError(block.part_id, schema.PROFILES, f"has {counts}, but meta.json says {meta.stats}")
    return found, totals
