"""The Parquet schemas of the roll-up files. See ``docs/rollup.md``."""

from typing import Any, Final

import pyarrow as pa

FUNCTIONS_1H: Final = "functions_1h.parquet"
FLAMEGRAPHS_1H: Final = "flamegraphs_1h.parquet"
COSTS: Final = "costs.parquet"
CALLS_1H: Final = "calls_1h.parquet"


def _field(name: str, of: Any, nullable: bool = False) -> Any:
    return pa.field(name, of, nullable=nullable)


#: Increment this when the weighting of gauges changes, so that compaction rebuilds the roll-ups.
GAUGE_VERSION: Final = 1
#: Footer key of the version. The value is empty in a file without gauges; a missing key means version 0.
GAUGE_VERSION_KEY: Final = "gauge_version"
#: The weight of a value of 1, and the covered time. Null except for gauges; the oldest files lack these columns.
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
#: Footer keys for the tenant and time range of the profiles.
OWNER: Final = ("tenant", "min_time_ns", "max_time_ns")
#: Columns with min/max statistics, which let readers skip row groups.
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
#: The columns that contain the trees. The other columns describe them.
TREES: Final = ["parents", "functions", "values"]
FUNCTION_NAMES: Final = "functions.list.element"
FLAMEGRAPH_STATISTICS: Final = ["service_name", "profile_type", "step_ns"]
FLAMEGRAPH_DICTIONARIES: Final = [
    "service_name", "profile_type", "labels.key_value.key", "labels.key_value.value", FUNCTION_NAMES,
]  # fmt: skip


CALLS: Final = pa.schema(
    [
        _field("service_name", pa.string()),
        _field("profile_type", pa.string()),
        _field("labels", LABELS),
        _field("by_handler", pa.bool_()),
        _list("times_ns", pa.int64()),
        _list("functions", pa.string()),
        _list("values", pa.int64()),
        _list("profiles", pa.int64()),
    ]
)
