"""The columns of the files of a roll-up, which ``docs/rollup.md`` describes."""

from __future__ import annotations

from typing import Any, Final

import pyarrow as pa

FUNCTIONS_1H: Final = "functions_1h.parquet"
FLAMEGRAPHS_1H: Final = "flamegraphs_1h.parquet"
COSTS: Final = "costs.parquet"


def _field(name: str, of: Any, nullable: bool = False) -> Any:
    return pa.field(name, of, nullable=nullable)


#: Raised when gauges are weighted differently, so that compaction rebuilds the roll-ups.
GAUGE_VERSION: Final = 1
#: Its key in the footer. The value is empty in a file without gauges; a file without the key has version 0.
GAUGE_VERSION_KEY: Final = "gauge_version"
#: Weight of a value of 1, and covered time. Null for other types than gauges; the oldest files lack the columns.
GAUGES: Final = [
    _field("stands_ns", pa.int64(), nullable=True),
    _field("present", pa.list_(_field("element", pa.int64())), nullable=True),
]
LABELS: Final = pa.map_(pa.string(), _field("value", pa.string()))
SCHEMA: Final = pa.schema(
    [
        _field("service_name", pa.string()),
        _field("profile_type", pa.string()),
        _field("function", pa.string(), nullable=True),
        _field("labels", LABELS),
        _field("time_ns", pa.int64()),
        _field("self_value", pa.int64()),
        _field("total_value", pa.int64()),
        _field("profiles", pa.int64()),
        *GAUGES,
    ]
)
#: Keys of the footer that say whose profiles these are.
OWNER: Final = ("tenant", "min_time_ns", "max_time_ns")
#: Columns whose minimum and maximum tell which row groups a reader needs.
STATISTICS: Final = ["service_name", "profile_type", "function", "time_ns"]
DICTIONARIES: Final = ["service_name", "profile_type", "function", "labels.key_value.key", "labels.key_value.value"]


def _list(name: str, of: Any) -> Any:
    return _field(name, pa.list_(_field("element", of)))


FLAMEGRAPHS: Final = pa.schema(
    [
        _field("service_name", pa.string()),
        _field("profile_type", pa.string()),
        _field("labels", LABELS),
        _field("time_ns", pa.int64()),
        _field("step_ns", pa.int64()),
        _field("profiles", pa.int64()),
        _list("parents", pa.uint32()),
        _list("functions", pa.string()),
        _list("values", pa.int64()),
        *GAUGES,
    ]
)
#: The columns that hold trees; the others say what of.
TREES: Final = ["parents", "functions", "values"]
FUNCTION_NAMES: Final = "functions.list.element"
FLAMEGRAPH_STATISTICS: Final = ["service_name", "profile_type", "step_ns"]
FLAMEGRAPH_DICTIONARIES: Final = [
    "service_name", "profile_type", "labels.key_value.key", "labels.key_value.value", FUNCTION_NAMES,
]  # fmt: skip
