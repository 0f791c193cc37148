"""Reads the hourly sums of one function, or the profile totals, from a function roll-up."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from ingest.profiles.coverage import Coverage
from ingest.profiles.stacks.columns import Labels
from ingest.storage.rollups import schema
from phlareweb.common.time_units import NS_PER_HOUR

_compute: Any = pc


@dataclass(frozen=True, slots=True)
class RollupQuery:
    """Selects the hours that overlap ``start_ns <= time < end_ns`` (Unix nanoseconds) in a function roll-up."""

    function: str | None  #: None for only the profile totals
    profile_type: str
    service: str | None  #: None for all
    start_ns: int
    end_ns: int
    more_functions: tuple[str, ...] = ()
    more_types: tuple[str, ...] = ()

    @property
    def functions(self) -> list[str]:
        return [] if self.function is None else [self.function, *self.more_functions]

    @property
    def profile_types(self) -> list[str]:
        return [self.profile_type, *self.more_types]


@dataclass(frozen=True, slots=True)
class HourSums:
    """The sums for one hour, service and set of retained labels. Entries with the same key must be added up."""

    service: str
    labels: Labels
    time_ns: int  #: start of the hour
    is_whole: bool  #: the total of all profiles, rather than one function
    self_value: int
    total_value: int
    profiles: int
    stands_ns: int | None = None  #: gauges: the time that a value of 1 represents; None for sums and in old files
    present: Coverage | None = None  #: gauges: the time that the profiles cover
    function: str | None = None
    profile_type: str = ""


class RollupDamagedError(Exception):
    """The file is damaged, or is not a roll-up."""


@dataclass(frozen=True, slots=True)
class Owner:
    """The tenant and the inclusive time range (Unix nanoseconds) of the profiles in a roll-up file."""

    tenant: str
    min_time_ns: int
    max_time_ns: int
    gauge_version: int | None = None  #: None in a file without gauges


def read_owner(source: Any) -> Owner:
    """Read the tenant and time range from a file's footer. Raises RollupDamagedError."""
    try:
        footer = pq.read_metadata(source).metadata or {}
        values = {name: footer[name.encode()].decode() for name in schema.OWNER}
        version = footer.get(schema.GAUGE_VERSION_KEY.encode(), b"0")
        times_ns = int(values["min_time_ns"]), int(values["max_time_ns"])
        return Owner(values["tenant"], *times_ns, int(version) if version else None)
    except (pa.ArrowException, OSError, KeyError, ValueError) as error:
        raise RollupDamagedError(str(error)) from error


def read_function(source: Any, wanted: RollupQuery) -> Iterator[HourSums]:
    """Yield the hourly sums of a function together with the profile totals, from a path or an open file.

    Raises pyarrow.ArrowException or OSError if the file is damaged.
    """
    file = pq.ParquetFile(source, page_checksum_verification=True, pre_buffer=True)  # coalesces the reads
    groups = [at for at in range(file.metadata.num_row_groups) if _may_have(file.metadata.row_group(at), wanted)]
    if not groups:
        return
    table = file.read_row_groups(groups)
    function = table["function"]
    chosen = _compute.is_null(function)
    if wanted.function is not None:
        chosen = _compute.or_kleene(chosen, _compute.is_in(function, pa.array(wanted.functions)))
    chosen = _compute.and_(chosen, _compute.is_in(table["profile_type"], pa.array(wanted.profile_types)))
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
            row["function"],
            row["profile_type"],
        )


def _may_have(group: Any, wanted: RollupQuery) -> bool:
    """Return whether a row group may contain a matching row, according to its column statistics."""
    columns = {group.column(at).path_in_schema: group.column(at).statistics for at in range(group.num_columns)}
    functions = columns["function"]
    has_whole = functions is None or functions.null_count > 0
    has_function = has_whole or any(lies_in(functions, name) for name in wanted.functions)
    return (
        has_function
        and any(lies_in(columns["profile_type"], type_id) for type_id in wanted.profile_types)
        and (wanted.service is None or lies_in(columns["service_name"], wanted.service))
    )


def lies_in(bounds: Any, value: str | int) -> bool:
    """Return whether a column may contain ``value``, according to its min/max statistics in ``bounds``."""
    return bounds is None or not bounds.has_min_max or bool(bounds.min <= value <= bounds.max)
