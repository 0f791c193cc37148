"""The columns and encodings of a block's Parquet files.

``docs/block.md`` has the measurements that justify the encodings. Every file is plain Parquet with standard types, so
any Parquet reader can open a block.
"""

from typing import Any, Final

import pyarrow as pa

PROFILES: Final = "profiles.parquet"
SERIES: Final = "series.parquet"
LABEL_SETS: Final = "label_sets.parquet"
SPANS: Final = "spans.parquet"
STACKS: Final = "stacks.parquet"
LOCATIONS: Final = "locations.parquet"
FUNCTIONS: Final = "functions.parquet"
MAPPINGS: Final = "mappings.parquet"
#: Path of the column in ``profiles.parquet`` that has each sample's stack.
STACK_IDS: Final = "stack_ids.list.element"

#: Compared with level 6, zstd level 9 is 2 % smaller and 25 % slower, and level 3 is 13 % larger.
COMPRESSION_LEVEL: Final = 6
#: For compacted blocks with label sets, whose many short lists take twice as long at level 6 and shrink by 6 %.
LABEL_SETS_COMPRESSION_LEVEL: Final = 3
#: For span ids, which are random, and for ingesters' blocks with label sets, which compaction soon rewrites.
FAST_COMPRESSION_LEVEL: Final = 1


def _field(name: str, of: Any) -> Any:
    return pa.field(name, of, nullable=False)


def _list(name: str, of: Any) -> Any:
    return _field(name, pa.list_(_field("element", of)))


def profiles_schema(with_spans: bool, with_traces: bool, with_label_sets: bool = False) -> Any:
    """One row per profile and sample type, ordered by series_index, time_ns and profile_id."""
    fields = [
        _field("series_index", pa.uint32()),
        _field("profile_id", pa.binary(16)),
        _field("time_ns", pa.int64()),
        _field("duration_ns", pa.int64()),
        _field("period", pa.int64()),
        _field("total_value", pa.int64()),
        _list("stack_ids", pa.uint32()),
        _list("values", pa.int64()),
    ]
    if with_label_sets:
        fields.append(_field("label_set_count", pa.uint32()))
        fields += [_list(name, pa.uint32()) for name in ("label_set_ids", "label_set_sizes")]
        if with_spans or with_traces:
            fields += [SPANS_SCHEMA.field("span_list_id"), _list("span_indexes", pa.uint32())]
    else:
        fields += [SPANS_SCHEMA.field("span_ids")] * with_spans + [SPANS_SCHEMA.field("trace_ids")] * with_traces
    return pa.schema(fields)


SPANS_SCHEMA: Final = pa.schema(
    [_field("span_list_id", pa.uint32()), _list("span_ids", pa.uint64()), _list("trace_ids", pa.binary(16))]
)


SERIES_SCHEMA: Final = pa.schema(
    [
        _field("series_index", pa.uint32()),
        _field("fingerprint", pa.uint64()),
        _field("profile_type", pa.string()),
        _field("service_name", pa.string()),
        _field("labels", pa.map_(pa.string(), _field("value", pa.string()))),
        _field("rows", pa.int64()),
        _field("min_time_ns", pa.int64()),
        _field("max_time_ns", pa.int64()),
        _field("digest_hi", pa.uint64()),
        _field("digest_lo", pa.uint64()),
    ]
)
#: The additional columns of ``series.parquet`` in a block with label sets.
SERIES_LABEL_SETS: Final = (
    _field("profiles", pa.int64()),
    _list("label_set_ids", pa.uint32()),
    _list("label_set_rows", pa.uint32()),
)

LABEL_SETS_SCHEMA: Final = pa.schema(
    [_field("label_set_id", pa.uint32()), SERIES_SCHEMA.field("fingerprint"), SERIES_SCHEMA.field("labels")]
)

STACKS_SCHEMA: Final = pa.schema(
    [_field("stack_id", pa.uint32()), _field("parent_id", pa.uint32()), _field("location_id", pa.uint32())]
)
#: An extra column in the stacks of a compacted block; see :mod:`ingest.storage.block.stack_totals`.
TOTALS: Final = "totals"
TOTALS_FIELD: Final = _list(TOTALS, pa.struct([_field("series", pa.uint32()), _field("value", pa.int64())]))
#: Path of the nested column that identifies the series of each total.
TOTALS_SERIES: Final = "totals.list.element.series"
#: Nested columns that get statistics. Top-level columns always do.
WITH_STATISTICS: Final = (STACK_IDS, TOTALS_SERIES)
_LINE: Final = pa.struct([_field("function_id", pa.uint32()), _field("line", pa.int64())])
LOCATIONS_SCHEMA: Final = pa.schema(
    [
        _field("location_id", pa.uint32()),
        _field("mapping_id", pa.uint32()),
        _field("address", pa.uint64()),
        _field("folded", pa.bool_()),
        _list("lines", _LINE),
    ]
)
FUNCTIONS_SCHEMA: Final = pa.schema(
    [
        _field("function_id", pa.uint32()),
        _field("name", pa.string()),
        _field("system_name", pa.string()),
        _field("filename", pa.string()),
        _field("start_line", pa.int64()),
    ]
)
MAPPINGS_SCHEMA: Final = pa.schema(
    [
        _field("mapping_id", pa.uint32()),
        _field("start", pa.uint64()),
        _field("limit", pa.uint64()),
        _field("offset", pa.uint64()),
        _field("filename", pa.string()),
        _field("build_id", pa.string()),
        _field("flags", pa.uint32()),
    ]
)

_DELTA: Final = "DELTA_BINARY_PACKED"
#: Columns with an explicit encoding. Other columns are dictionary-encoded; Parquet falls back to plain encoding if a
#: dictionary grows too large.
ENCODINGS: Final[dict[str, dict[str, str]]] = {
    PROFILES: {
        "series_index": _DELTA,
        "profile_id": "PLAIN",
        "time_ns": _DELTA,
        "total_value": _DELTA,
        "span_list_id": _DELTA,
        # Profiles often repeat byte for byte. Bit-packed deltas would hide that from zstd.
        STACK_IDS: "PLAIN",
    },
    SERIES: {"series_index": _DELTA, "fingerprint": "PLAIN", "digest_hi": "PLAIN", "digest_lo": "PLAIN"},
    SPANS: {"span_list_id": _DELTA},
    LABEL_SETS: {"label_set_id": _DELTA, "fingerprint": "PLAIN"},
    STACKS: {"stack_id": _DELTA, "parent_id": _DELTA, "location_id": _DELTA},
    LOCATIONS: {
        "location_id": _DELTA,
        "address": _DELTA,
        "lines.list.element.function_id": _DELTA,
        "lines.list.element.line": _DELTA,
    },
    FUNCTIONS: {"function_id": _DELTA},
    MAPPINGS: {},
}
#: Columns that benefit from dictionary encoding.
DICTIONARIES: Final[dict[str, list[str]]] = {
    PROFILES: ["duration_ns", "period", "values.list.element", "span_ids.list.element", "trace_ids.list.element"],
    SERIES: ["profile_type", "service_name", "labels.key_value.key", "labels.key_value.value"],
    SPANS: [],
    LABEL_SETS: ["labels.key_value.key", "labels.key_value.value"],
    STACKS: [TOTALS_SERIES],
    LOCATIONS: ["mapping_id"],
    FUNCTIONS: ["name", "system_name", "filename"],
    MAPPINGS: [],
}
