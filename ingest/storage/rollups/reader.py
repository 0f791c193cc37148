"""Reads the sums of one function, or of the profiles as a whole, from a file of sums by function."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from ingest.profiles.coverage import Coverage
from ingest.profiles.stacks.columns import Labels
from ingest.storage.rollups import schema
from ingest.time_units import NS_PER_HOUR

_compute: Any = pc


@dataclass(frozen=True, slots=True)
class RollupQuery:
    """A query. Times are Unix nanoseconds; hours that overlap ``start_ns <= time < end_ns`` are read."""

    function: str | None  #: None for the profiles as a whole
    profile_type: str
    service: str | None  #: None for all
    start_ns: int
    end_ns: int


@dataclass(frozen=True, slots=True)
class HourSums:
    """Sums of one hour, service and set of kept labels. There may be several of the same: add them up."""

    service: str
    labels: Labels
    time_ns: int  #: start of the hour
    is_whole: bool  #: of all profiles, with or without the function
    self_value: int
    total_value: int
    profiles: int
    stands_ns: int | None = None  #: of a gauge: how long a value of 1 holds; None for sums, and in the oldest files
    present: Coverage | None = None  #: likewise: the time that its profiles cover


class RollupDamagedError(Exception):
    """A file is no roll-up, or a damaged one."""


@dataclass(frozen=True, slots=True)
class Owner:
    """Tenant and times of the profiles in a file: Unix nanoseconds, inclusive."""

    tenant: str
    min_time_ns: int
    max_time_ns: int
    gauge_version: int | None = None  #: None in a file without gauges


def read_owner(source: Any) -> Owner:
    """Return the owner in the footer of a file. Raises RollupDamagedError."""
    try:
        said = pq.read_metadata(source).metadata or {}
        values = {name: said[name.encode()].decode() for name in schema.OWNER}
        version = said.get(schema.GAUGE_VERSION_KEY.encode(), b"0")
        times_ns = int(values["min_time_ns"]), int(values["max_time_ns"])
        return Owner(values["tenant"], *times_ns, int(version) if version else None)
    except (pa.ArrowException, OSError, KeyError, ValueError) as error:
        raise RollupDamagedError(str(error)) from error


def read_function(source: Any, wanted: RollupQuery) -> Iterator[HourSums]:
    """Yield the sums of a function, and those of all profiles beside them, from a path or an open file.

    Raises pyarrow.ArrowException or OSError for a damaged file.
    """
    file = pq.ParquetFile(source, page_checksum_verification=True, pre_buffer=True)  # few reads, all at once
    groups = [at for at in range(file.metadata.num_row_groups) if _may_have(file.metadata.row_group(at), wanted)]
    if not groups:
        return
    table = file.read_row_groups(groups)
    function = table["function"]
    chosen = _compute.is_null(function)
    if wanted.function is not None:
        chosen = _compute.or_kleene(chosen, _compute.equal(function, wanted.function))
    chosen = _compute.and_(chosen, _compute.equal(table["profile_type"], wanted.profile_type))
    first_ns = wanted.start_ns // NS_PER_HOUR * NS_PER_HOUR
    in_range = _compute.and_(
        _compute.greater_equal(table["time_ns"], pa.scalar(first_ns, pa.int64())),
        _compute.less(table["time_ns"], pa.scalar(wanted.end_ns, pa.int64())),
    )
    chosen = _compute.and_(chosen, in_range)
    if wanted.service is not None:
        chosen = _compute.and_(chosen, _compute.equal(table["service_name"], wanted.service))
    for row in table.filter(chosen).to_pylist():
        yield HourSums(
            row["service_name"],
            tuple(row["labels"]),
            row["time_ns"],
            row["function"] is None,
            row["self_value"],
            row["total_value"],
            row["profiles"],
            row.get("stands_ns"),
            None if row.get("present") is None else Coverage.from_pairs(row["present"]),
        )


def _may_have(group: Any, wanted: RollupQuery) -> bool:
    """Return whether a row group can hold a wanted row, by the bounds of its columns."""
    columns = {group.column(at).path_in_schema: group.column(at).statistics for at in range(group.num_columns)}
    functions = columns["function"]
    has_whole = functions is None or functions.null_count > 0
    has_function = has_whole or (wanted.function is not None and lies_in(functions, wanted.function))
    return (
        has_function
        and lies_in(columns["profile_type"], wanted.profile_type)
        and (wanted.service is None or lies_in(columns["service_name"], wanted.service))
    )


def lies_in(bounds: Any, value: str | int) -> bool:
    """Return whether a value can be in a column with these bounds."""
    return bounds is None or not bounds.has_min_max or bool(bounds.min <= value <= bounds.max)
