"""The roll-up file with hourly totals by service, release and route. Its size does not depend on the number of pods.

Every total is stored twice: by route or task, and for the whole service. A list of all services reads only the latter.

``calls_1h.parquet`` stays beside sums. A day with few rows gets no sums. Without that file, a month of such a tenant's
calls by route takes about five times the CPU time.
"""

import json
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from numpy.typing import NDArray

from ingest.profiles.calls import CALL_LABELS
from ingest.profiles.coverage import ranges
from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64
from ingest.profiles.stacks.projection import function_names, tree_by_name
from ingest.storage.block.label_columns import LabelMaps, dictionary_encoded
from ingest.storage.block.list_columns import flat_lists, list_column
from ingest.storage.block.reader import Block
from ingest.storage.parts.grouping import distinct, group_rows, sum_by
from ingest.storage.parts.label_matrix import LabelMatrix
from ingest.storage.parts.sample_groups import offsets_of
from ingest.storage.parts.series_table import group_series
from ingest.storage.parts.totals import Totals
from ingest.storage.rollups import schema
from ingest.storage.rollups.groups import LabelCombinations, ProfileBatch
from ingest.storage.rollups.write_options import rollup_file
from phlareweb.common.profiles.call_types import BUCKET_CALLS, FAILURES
from phlareweb.common.time_units import NS_PER_HOUR

#: A row group ends with the first service that takes it past this many rows or totals.
ROW_GROUP_ROWS: Final = 512
ROW_GROUP_ENTRIES: Final = 1 << 13
#: Number of totals to buffer before writing. Each takes about 100 bytes while it is sorted.
MAX_ENTRIES: Final = 1 << 19
#: The profiles that are also divided by their leaf frame, which is a histogram bucket or an exception class.
_BY_LEAF: Final = (f"{BUCKET_CALLS.name}:", f"{FAILURES.name}:")
#: Footer key for the label names of the block that the file does not have, as JSON.
_DROPPED: Final = "dropped_labels"
#: Footer key for the level of detail (by handler, by leaf) and the first and last service of each row group, as JSON.
_INDEX: Final = "row_groups"
#: Footer key for the profile types in the file, as JSON.
_TYPES: Final = "profile_types"
_OF_EVERY_ROW: Final = (LABEL_SERVICE_NAME, LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE)


@contextmanager
def calls_writer(block: Block, retained: Collection[str], path: Path) -> Iterator[Callable[[ProfileBatch], None]]:
    """Provide a function that adds a batch to the file."""
    retained = {*retained, *CALL_LABELS, *_OF_EVERY_ROW, "release"}
    combinations = LabelCombinations(block, retained)
    labels = combinations.matrix()
    has_leaves = _has_leaves(labels)
    symbols, node_map = tree_by_name(block.symbols())
    leaves = pa.array(["", *function_names(symbols)])
    leaf_of_node = np.where(node_map, symbols.node_location[node_map] + 1, 0).astype(np.int64)
    waiting: list[I64] = []
    index: list[tuple[bool, bool, str, str]] = []

    def add(batch: ProfileBatch) -> None:
        waiting.append(_entries(batch, combinations.numbers(batch.series, batch.label_set), has_leaves, leaf_of_node))
        if sum(part.shape[1] for part in waiting) > MAX_ENTRIES:
            flush()

    def flush() -> None:
        entries = np.concatenate(waiting, axis=1)
        waiting.clear()
        for by_handler in (False, True):
            for by_leaf, table in _row_groups(labels, entries, leaves, by_handler):
                writer.write_table(table, row_group_size=table.num_rows)
                services = table["service_name"]
                index.append((by_handler, by_leaf, services[0].as_py(), services[-1].as_py()))

    with rollup_file(path, block, schema.CALLS, schema.FLAMEGRAPH_DICTIONARIES, ()) as writer:
        yield add
        if waiting:
            flush()
        names = {*block.series.label_names(), *(block.label_sets.label_names() if block.label_sets else ())}
        footer = {
            _DROPPED: sorted(names - retained),
            _INDEX: index,
            _TYPES: block.series.label_values(LABEL_PROFILE_TYPE),
        }
        writer.add_key_value_metadata({key: json.dumps(value) for key, value in footer.items()})


def _has_leaves(labels: LabelMatrix) -> NDArray[np.bool_]:
    is_by_leaf: NDArray[np.bool_] = np.array([value.startswith(_BY_LEAF) for value in labels.values])
    return is_by_leaf[labels.column(LABEL_PROFILE_TYPE)]


def _entries(batch: ProfileBatch, group: I64, has_leaves: NDArray[np.bool_], leaf_of_node: I64) -> I64:
    """Return five columns: group, hour, leaf, total and number of profiles."""
    hour, first_hour = batch.time_ns // NS_PER_HOUR, batch.time_ns.min() // NS_PER_HOUR
    if has_leaves[group].any():
        row = np.repeat(np.arange(len(group)), np.diff(batch.offsets))
        group, hour, total, count = group[row], hour[row], batch.value, np.diff(row, prepend=-1)
        leaf = leaf_of_node[batch.node] * has_leaves[group]
    else:
        total, count = np.diff(offsets_of(batch.value)[batch.offsets]), np.ones_like(group)
        leaf = np.zeros_like(group)
    entries = np.array(sum_by((group, hour - first_hour, leaf), total, count))
    entries[1] += first_hour
    return entries


def _row_groups(every: LabelMatrix, entries: I64, leaves: Any, by_handler: bool) -> Iterator[tuple[bool, Any]]:
    """Yield tables of whole services. Types with leaves have their own tables, which come with True."""
    used, combination = distinct(entries[0])
    labels = every.take(used).without(() if by_handler else CALL_LABELS)
    keys = [_has_leaves(labels).astype(np.int64), *map(labels.column, (LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE))]
    member, row = group_rows([*keys, *labels.codes.T], len(used))
    by_leaf, service, profile_type = (key[member] for key in keys)
    first_hour = entries[1].min()
    row, hour, leaf, total, count = sum_by((row[combination], entries[1] - first_hour, entries[2]), *entries[3:])
    offsets = np.searchsorted(row, np.arange(len(member) + 1))
    flat = pa.array((hour + first_hour) * NS_PER_HOUR), leaves.take(leaf), pa.array(total), pa.array(count)
    columns = [labels.texts(service), labels.texts(profile_type), labels.take(member).maps(schema.LABELS)]
    columns += pa.repeat(by_handler, len(member)), *(list_column(offsets, values) for values in flat)
    table = pa.table(columns, schema=schema.CALLS)
    start = 0
    for end in (np.flatnonzero(np.diff(by_leaf, append=-1) | np.diff(service, append=-1)) + 1).tolist():
        is_last = end == len(member) or by_leaf[end] != by_leaf[start]
        if is_last or end - start >= ROW_GROUP_ROWS or offsets[end] - offsets[start] >= ROW_GROUP_ENTRIES:
            yield bool(by_leaf[start]), table.slice(start, end - start)
            start = end


@dataclass(frozen=True, slots=True)
class CallsQuery:
    """Selects and groups totals."""

    matchers: Sequence[Matcher]
    group_by: Sequence[str]
    by_leaf: bool


def read_calls(source: Any, query: CallsQuery, first_hour: int, steps: I64) -> tuple[Totals, int] | None:
    """Return the selected totals of a file and their number of profiles, or None if the file lacks that detail.

    ``steps`` has the step of each hour from ``first_hour`` on, or -1 to omit the hour. Raises pyarrow.ArrowException,
    OSError, LookupError or ValueError if the file is damaged.
    """
    file = pq.ParquetFile(
        source, page_checksum_verification=True, pre_buffer=False, read_dictionary=schema.FLAMEGRAPH_DICTIONARIES
    )
    footer = file.metadata.metadata or {}
    names = {*query.group_by, *(matcher.name for matcher in query.matchers)}
    if not names.isdisjoint(json.loads(footer[_DROPPED.encode()])):
        return None
    services = [matcher.value for matcher in query.matchers if (matcher.name, matcher.op) == (LABEL_SERVICE_NAME, "=")]
    on_type = [matcher for matcher in query.matchers if matcher.name == LABEL_PROFILE_TYPE]
    types = [kind for kind in json.loads(footer[_TYPES.encode()]) if all(matcher.matches(kind) for matcher in on_type)]
    details = {(not names.isdisjoint(CALL_LABELS), kind.startswith(_BY_LEAF)) for kind in types}
    if query.by_leaf and not all(has_leaves for _, has_leaves in details):
        return None
    columns = ["labels", "times_ns", "values", "profiles", *["functions"] * query.by_leaf]
    found, profiles = [], 0
    for number, (by_handler, has_leaves, first, last) in enumerate(json.loads(footer[_INDEX.encode()])):
        if (by_handler, has_leaves) not in details or not all(first <= service <= last for service in services):
            continue
        table = file.read_row_group(number, columns, use_threads=False)
        labels = LabelMaps(table["labels"].combine_chunks())
        selected = labels.select(query.matchers)
        (offsets, time_ns), (_, total), (_, count) = (flat_lists(table[name]) for name in columns[1:4])
        row, at = ranges(offsets[selected], np.diff(offsets)[selected])
        step = steps[time_ns[at] // NS_PER_HOUR - first_hour]
        row, at, step = (column[step >= 0] for column in (row, at, step))
        rows, row = distinct(selected[row])
        groups, group = group_series(labels, rows, query.group_by)
        leaves, leaf = [""], np.zeros_like(at)
        if query.by_leaf:
            leaves, codes = dictionary_encoded(table["functions"].combine_chunks().flatten())
            used, leaf = distinct(codes[at])
            leaves = [leaves[index] for index in used.tolist()]
        found.append(Totals(groups, leaves, group[row], step, leaf, total[at]))
        profiles += int(count[at].sum())
    return found[0] if len(found) == 1 else Totals.together(found), profiles
