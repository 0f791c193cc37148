"""Find out where functions run, from files of sums by function: in which services and releases, and when."""

from __future__ import annotations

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
#: What a column begins with that has the values of a label.
LABEL: Final = "label "


@dataclass(frozen=True, slots=True)
class FunctionSearch:
    """Functions that are looked for. Times are Unix nanoseconds; hours from ``start_ns`` to ``end_ns`` are read."""

    name: str
    is_prefix: bool  #: whether names may go on behind it
    start_ns: int  #: start of an hour
    end_ns: int  #: exclusive


def read_occurrences(source: Any, sought: FunctionSearch, labels: Sequence[str]) -> Any | None:
    """Return a table of the functions by service, profile type and the ``labels``, from a path or an open file.

    ``first_ns`` and ``last_ns`` are the starts of the first and the last hour, ``profiles`` those that have the
    function. None without any. Raises pyarrow.ArrowException or OSError for a damaged file.
    """
    file = pq.ParquetFile(source, page_checksum_verification=True, pre_buffer=True)
    groups = [at for at in range(file.metadata.num_row_groups) if _may_have(file.metadata.row_group(at), sought)]
    # Names first: in most files this is all that is read for a function which seldom runs.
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
    """Return several tables added up."""
    table = pa.concat_tables(tables)
    keys = [name for name in table.column_names if name not in dict(_SUMS)]
    summed = table.group_by(keys, use_threads=False).aggregate(_SUMS)
    return summed.rename_columns({f"{name}_{how}": name for name, how in _SUMS})


def _may_have(group: Any, sought: FunctionSearch) -> bool:
    """Return whether a row group can hold one of the functions, by the bounds of its names."""
    [names] = [
        group.column(at).statistics for at in range(group.num_columns) if group.column(at).path_in_schema == "function"
    ]
    if names is None or not names.has_min_max:
        return names is None or names.num_values > 0  # without any there are only profiles as a whole
    # Whatever begins with the name lies between it and itself with the last of all characters behind.
    first, last = sought.name, sought.name + "\U0010ffff" * sought.is_prefix
    return bool(names.min <= last and first <= names.max)
