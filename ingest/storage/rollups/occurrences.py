"""Searches function roll-ups for the services, releases and hours in which a function ran."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

_compute: Any = pc
_OTHERS: Final = ["service_name", "profile_type", "labels", "time_ns", "profiles"]
_KEYS: Final = ["function", "service_name", "profile_type"]
_SUMS: Final = [("first_ns", "min"), ("last_ns", "max"), ("profiles", "sum")]
#: Name prefix of the result columns that contain label values.
LABEL: Final = "label "


@dataclass(frozen=True, slots=True)
class FunctionSearch:
    """A search for functions by name, in the hours from ``start_ns`` to ``end_ns`` (Unix nanoseconds)."""

    name: str
    is_prefix: bool  #: whether ``name`` is a prefix rather than a full name
    start_ns: int  #: start of an hour
    end_ns: int  #: exclusive


def read_occurrences(source: Any, sought: FunctionSearch, labels: Sequence[str]) -> Any | None:
    """Return a table of the matching functions, or None if no function name matches.

    The table is grouped by function, service, profile type and ``labels``. The columns ``first_ns`` and ``last_ns`` are
    the starts of the first and last hour in which the function ran. The column ``profiles`` counts the profiles that
    contain the function.

    ``source`` is a path or an open file. Raises pyarrow.ArrowException or OSError if the file is damaged.
    """
    file = pq.ParquetFile(source, page_checksum_verification=True, pre_buffer=True)
    groups = [at for at in range(file.metadata.num_row_groups) if _may_have(file.metadata.row_group(at), sought)]
    # Read the names first: for a function that rarely runs, most files need nothing else.
    names = file.read_row_groups(groups, columns=["function"])["function"]
    has_name = (_compute.starts_with if sought.is_prefix else _compute.equal)(names, sought.name)
    if not _compute.any(has_name).as_py():
        return None
    table = file.read_row_groups(groups, columns=_OTHERS).append_column("function", names)
    is_late_enough = _compute.greater_equal(table["time_ns"], pa.scalar(sought.start_ns, pa.int64()))
    is_early_enough = _compute.less(table["time_ns"], pa.scalar(sought.end_ns, pa.int64()))
    found = table.filter(_compute.and_(has_name, _compute.and_(is_late_enough, is_early_enough)))
    columns = {name: found[name] for name in _KEYS}
    columns |= {LABEL + name: _compute.map_lookup(found["labels"], name, "first") for name in labels}
    times = {"first_ns": found["time_ns"], "last_ns": found["time_ns"]}
    return added([pa.table({**columns, **times, "profiles": found["profiles"]})])


def added(tables: Sequence[Any]) -> Any:
    """Combine occurrence tables, aggregating the rows that have the same key."""
    table = pa.concat_tables(tables)
    keys = [name for name in table.column_names if name not in dict(_SUMS)]
    summed = table.group_by(keys, use_threads=False).aggregate(_SUMS)
    return summed.rename_columns({f"{name}_{how}": name for name, how in _SUMS})


def _may_have(group: Any, sought: FunctionSearch) -> bool:
    """Return whether a row group may contain a matching function, according to the statistics of its name column."""
    [names] = [
        group.column(at).statistics for at in range(group.num_columns) if group.column(at).path_in_schema == "function"
    ]
    if names is None or not names.has_min_max:
        return names is None or names.num_values > 0  # a group without names has only profile totals
    # Every name with this prefix sorts between the prefix and the prefix plus the highest code point.
    first, last = sought.name, sought.name + "\U0010ffff" * sought.is_prefix
    return bool(names.min <= last and first <= names.max)
