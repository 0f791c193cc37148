"""The roll-up file with the CPU time of each library and function over a whole compacted block.

The file contains precomputed lists of libraries and functions, followed by one row per (service, function, caller),
sorted by library.
"""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from ingest.profiles.cost_filter import CostFilter, CostView
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.stacks.columns import I64
from ingest.storage.block.reader import Block
from ingest.storage.parts import costs
from ingest.storage.parts.costs import Costs, GroupedSamples
from ingest.storage.rollups.groups import GroupedProfiles
from ingest.storage.rollups.reader import lies_in
from ingest.storage.rollups.write_options import rollup_file
from phlareweb.common.profiles.call_types import CPU_SURPLUS
from phlareweb.common.profiles.profile_type import ProfileType

SCHEMA: Final = pa.schema([("profile_type", pa.string()), ("view", pa.string()), *costs.SCHEMA])
ROW_GROUP_ROWS: Final = 1 << 14
#: Footer key for the number of profiles per profile type and service, as JSON.
_PROFILES: Final = "profiles"
#: Footer key for the time of the oldest profile (Unix nanoseconds) per profile type and service, as JSON. Version 0.7
#: did not write this key.
_FIRST_NS: Final = "first_ns"
#: Footer key of files whose list of functions includes those without self time. Versions before 0.16 left them out.
_HAS_ALL_TOTALS: Final = "has_all_totals"
_BOUNDED: Final = ("profile_type", "view", "library")
_ORDER: Final = [(name, "ascending") for name in ("library", "function", "caller")]
_compute: Any = pc


def write_costs(block: Block, path: Path) -> None:
    """Write the CPU time of ``block`` to ``path``. The service is the only label that is retained.

    Raises BlockDamagedError, or OSError if the disk fails.
    """
    grouped = GroupedProfiles(block, ())
    groups, series_group = grouped.groups, grouped.series_group
    digests = block.digests(np.arange(len(series_group)))
    services = [group.service for group in groups]
    counts = np.bincount(series_group, digests.profiles, len(groups))
    oldest_ns = np.full(len(groups), block.max_time_ns)
    np.minimum.at(oldest_ns, series_group, digests.min_time_ns)
    profiles: dict[str, dict[str, int]] = {}
    first_ns: dict[str, dict[str, int]] = {}
    with rollup_file(path, block, SCHEMA, ["profile_type", "view", *costs.KEYS], _BOUNDED) as writer:
        for type_id in sorted(filter(_is_cpu_time, {group.profile_type for group in groups})):
            is_of_type = np.array([group.profile_type == type_id for group in groups])
            profiles[type_id] = {services[at]: int(counts[at]) for at in np.flatnonzero(is_of_type).tolist()}
            first_ns[type_id] = {services[at]: int(oldest_ns[at]) for at in np.flatnonzero(is_of_type).tolist()}
            samples = _samples(block, np.where(is_of_type[series_group], series_group, -1))
            for table in costs.calls(block.symbols(), services, samples):
                for view in CostView:
                    is_all = view is CostView.CALLS
                    rows = table.sort_by(_ORDER) if is_all else costs.narrowed(table, CostFilter(view))
                    keys = (pa.repeat(str(text), rows.num_rows) for text in (type_id, view))
                    writer.write_table(pa.table([*keys, *rows.columns], schema=SCHEMA), row_group_size=ROW_GROUP_ROWS)
        writer.add_key_value_metadata(
            {_PROFILES: json.dumps(profiles), _FIRST_NS: json.dumps(first_ns), _HAS_ALL_TOTALS: "true"}
        )


def _is_cpu_time(type_id: str) -> bool:
    found = parse_profile_type(type_id)
    return isinstance(found, ProfileType) and (found.is_cpu_time or found == CPU_SURPLUS)


def _samples(block: Block, series_service: I64) -> Iterator[GroupedSamples]:
    """Yield the block's samples, one row group at a time. Series with the service number -1 are skipped."""
    rows = block.row_groups()
    for number in range(len(rows.extents)):
        service = series_service[rows.rows(number).series]
        at = np.flatnonzero(service >= 0)
        if len(at):
            found = rows.samples(number, False, False)
            count = np.diff(found.offsets)
            yield GroupedSamples.of_rows(service[at], found.offsets[at], count[at], found.node, found.value)


@dataclass(frozen=True, slots=True)
class StoredCosts:
    """The result of reading one costs file."""

    profiles: int
    table: Costs
    first_ns: int | None  #: time of the oldest of these profiles; None if there are none or the file lacks it


def read_costs(source: Any, type_id: str, is_wanted: Callable[[str], bool], choice: CostFilter) -> StoredCosts:
    """Read the costs of the services that ``is_wanted`` accepts, from a path or an open file.

    Raises pyarrow.ArrowException, OSError or ValueError if the file is damaged.
    """
    file = pq.ParquetFile(source, page_checksum_verification=True, pre_buffer=True)
    footer = file.metadata.metadata or {}
    profiles = json.loads(footer.get(_PROFILES.encode(), b"")).get(type_id, {})
    first_ns = json.loads(footer.get(_FIRST_NS.encode(), b"{}")).get(type_id, {})
    services = [name for name in profiles if is_wanted(name)]
    is_of_all = len(services) == len(profiles)
    # The precomputed function list covers all services. For a subset of services, compute the list from the calls.
    has_functions = is_of_all and _HAS_ALL_TOTALS.encode() in footer
    view = choice.view if has_functions or choice.view is CostView.LIBRARIES else CostView.CALLS
    bounds = {"profile_type": type_id, "view": str(view)}
    if choice.view is CostView.CALLS:
        bounds["library"] = choice.library
    groups = [
        at
        for at in range(file.num_row_groups)
        if all(
            lies_in(file.metadata.row_group(at).column(SCHEMA.names.index(name)).statistics, value)
            for name, value in bounds.items()
        )
    ]
    table = file.read_row_groups(groups, columns=costs.SCHEMA.names, use_threads=False)
    if not is_of_all:
        table = table.filter(_compute.is_in(table["service"], pa.array(services, pa.string())))
    if view is CostView.CALLS:
        table = costs.narrowed(table, choice)
    oldest_ns = min((first_ns[name] for name in services if name in first_ns), default=None)
    return StoredCosts(sum(profiles[name] for name in services), table, oldest_ns)
