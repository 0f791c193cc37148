"""``phlareweb.open``: read-only access to stored data as tables, for notebooks. It needs no server."""

from __future__ import annotations

import os
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from types import TracebackType
from typing import Any

from phlareweb.archive import views
from phlareweb.archive.blocks import StoredBlock, find_blocks, overlapping
from phlareweb.archive.deletions import (
    NEEDED_SYMBOLS,
    REMAINING_SERIES,
    REMAINING_SYMBOLS,
    StoredDeletion,
    find_deleted_groups,
    metrics_condition,
    read_deletions,
    remaining_rows,
)
from phlareweb.archive.errors import ArchiveError, library, utf8
from phlareweb.archive.location import BucketLocation, find_place
from phlareweb.archive.recent import recency_notice, upload_recent
from phlareweb.archive.tables import BlockSlice, dataset, stack_range


@dataclass(frozen=True, slots=True)
class ArchiveFilter:
    """Selects the profiles of an archive. A field that is None matches everything.

    Times are Unix nanoseconds, and ``until_ns`` is exclusive.
    """

    tenant: str | None = None
    service: str | None = None
    profile_type: str | None = None  #: the full profile type, or just the sample type, such as ``cpu``
    since_ns: int | None = None
    until_ns: int | None = None


class Archive:
    """Stored data as DuckDB views, with replicas deduplicated, and without deleted or expired profiles.

    The views for profiles are ``profiles``, ``whole_profiles``, ``samples``, ``gauges``, ``stacks``, ``functions``,
    ``series``, ``blocks`` and ``locations``. The views for metrics are ``metrics`` and ``histograms``.
    ``cpu_samples(condition)`` has CPU time by stack as flame graphs show it.
    """

    def __init__(self, place: BucketLocation, wanted: ArchiveFilter) -> None:
        duckdb = library("duckdb")
        is_flushed = upload_recent(place)
        found = find_blocks(place)
        blocks = [block for block in found.blocks if _can_match(block, wanted)]
        deletions = [
            deletion for deletion in read_deletions(place, found.deletion_paths) if any(map(deletion.overlaps, blocks))
        ]
        notice = None if is_flushed else recency_notice(place, blocks, wanted.until_ns)
        #: One message per unreadable block, and one if recent profiles may be missing.
        self.left_out = found.left_out if notice is None else (*found.left_out, notice)
        self.duckdb = duckdb.connect()  #: the underlying connection
        try:
            _create(self.duckdb, place, wanted, blocks, deletions)
        except BaseException as error:
            self.duckdb.close()
            if isinstance(error, (OSError, library("pyarrow").ArrowException, duckdb.Error)):
                raise ArchiveError(
                    f"A file cannot be read. Run `phlareweb verify` to see how to repair it. {error}"
                ) from error
            raise

    def sql(self, query: str) -> Any:
        """Run a query and return a DuckDB relation, which can be printed or read with ``fetchall()``."""
        return self.duckdb.sql(utf8(query))

    def arrow(self, query: str) -> Any:
        """Return a view or a query result as an Arrow table."""
        return self._relation(query).to_arrow_table()

    def pandas(self, query: str) -> Any:
        """Return a view or a query result as a pandas DataFrame."""
        library("pandas")
        return self._relation(query).df()

    def polars(self, query: str) -> Any:
        """Return a view or a query result as a Polars DataFrame."""
        library("polars")
        return self._relation(query).pl()

    def close(self) -> None:
        """Close the DuckDB connection, releasing its files and memory."""
        self.duckdb.close()

    def __enter__(self) -> Archive:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.close()

    def _relation(self, query: str) -> Any:
        return self.sql(f"FROM {query}" if query.isidentifier() else query)


def open_archive(
    address: str | os.PathLike[str],
    *,
    tenant: str | None = None,
    service: str | None = None,
    profile_type: str | None = None,
    since: datetime | str | None = None,
    until: datetime | str | None = None,
) -> Archive:
    """Open the profiles in a data directory, a bucket folder, or ``s3://bucket/prefix``.

    ``profile_type`` is a full profile type or just the sample type, such as ``cpu``. Times are datetimes or strings
    such as ``2026-12-20 08:00``, in UTC by default; ``until`` is exclusive. Only files that can match are read. Raises
    ``ArchiveError`` if the archive cannot be opened.

    If this user runs the server of a data directory, the server first uploads its recent profiles. Otherwise there is a
    warning if they may be missing.
    """
    wanted = ArchiveFilter(
        tenant,
        service,
        profile_type,
        None if since is None else _time_ns(since),
        None if until is None else _time_ns(until),
    )
    archive = Archive(find_place(address, os.environ), wanted)
    for message in archive.left_out:
        warnings.warn(message, stacklevel=2)
    return archive


def _time_ns(value: datetime | str) -> int:
    try:
        read = datetime.fromisoformat(value) if isinstance(value, str) else value
    except ValueError as error:
        raise ArchiveError(f"{value!r} is not a time: write it as 2026-12-20 08:00.") from error
    since_1970 = (read if read.tzinfo else read.replace(tzinfo=UTC)) - datetime(1970, 1, 1, tzinfo=UTC)
    return ((since_1970.days * 86_400 + since_1970.seconds) * 10**6 + since_1970.microseconds) * 1000


def _can_match(block: StoredBlock, wanted: ArchiveFilter) -> bool:
    is_early = wanted.since_ns is not None and block.max_time_ns < wanted.since_ns
    is_late = wanted.until_ns is not None and block.min_time_ns >= wanted.until_ns
    return not is_early and not is_late and wanted.tenant in (None, block.tenant)


def _create(
    connection: Any,
    place: BucketLocation,
    wanted: ArchiveFilter,
    blocks: Sequence[StoredBlock],
    deletions: Sequence[StoredDeletion],
) -> None:
    """Create the views over these blocks."""
    parts = [BlockSlice(number, block) for number, block in enumerate(blocks)]
    _create_blocks(connection, parts)
    _create_metrics(connection, place, wanted, [part for part in parts if part.block.is_of_metrics], deletions)
    parts = [part for part in parts if not part.block.is_of_metrics]
    connection.register("series_file", dataset(place, "series", parts))
    labelled = [part for part in parts if part.block.has_label_sets]
    connection.register("label_sets", dataset(place, "label_sets", labelled))
    connection.execute(views.SENDERS.format(chosen=_chosen_with_surplus(wanted)))
    connection.execute(views.LABELLED_SERIES)
    affected = find_deleted_groups(connection, deletions)
    stacks = parts
    if wanted.service is not None or wanted.profile_type is not None:
        parts = _matching(connection, parts)
        stacks = [_stacks_of(place, part) for part in parts]
    whole = [BlockSlice(part.number, part.block) for part in parts]
    symbols = {"stack_nodes": dataset(place, "stacks", stacks)}
    symbols |= {name: dataset(place, name, whole) for name in ("locations", "functions", "mappings")}
    connection.register("span_lists", dataset(place, "spans", [part for part in whole if part.block.has_span_file]))
    has_shared = _register(connection, place, "profiles", parts, ("alone_rows", "shared_rows"))
    rows = [views.ALONE, views.SHARED] if has_shared else [views.ALONE]
    all_rows = " UNION ALL ".join(rows).format(range=_in_range(wanted))
    if affected:
        all_rows = remaining_rows(all_rows)
        _create_remaining_symbols(connection, place, symbols, [part for part in parts if part.number in affected])
    else:
        for name, table in symbols.items():
            connection.register(name, table)
    connection.execute(views.WHOLE_PROFILES.format(rows=all_rows))
    if labelled:
        connection.execute(views.LABELLED_ROWS.format(rows=all_rows))
        connection.execute(views.LABELLED_PROFILES)
    else:
        connection.execute(views.PROFILES)
    with_sets = [part for part in parts if part.block.has_label_sets and part.number not in affected]
    connection.register("rows_with_label_sets", dataset(place, "profiles", with_sets))
    connection.execute(views.SERIES.format(series=f"({REMAINING_SERIES})" if affected else "labelled_series"))
    connection.execute(views.SAMPLES)
    for name in views.FILTERED_VIEWS:
        connection.execute(f"CREATE VIEW {name} AS FROM all_{name} WHERE {_filter_condition(wanted)}")
    connection.execute(views.GAUGES)
    connection.execute(views.STACKS)
    connection.execute(views.CPU_SAMPLES)


def _create_remaining_symbols(
    connection: Any, place: BucketLocation, symbols: Mapping[str, Any], affected: Sequence[BlockSlice]
) -> None:
    """Create the views of stacks and symbols without those that only the deleted profiles of some blocks have."""
    connection.register("stored_affected_rows", dataset(place, "profiles", affected))
    connection.execute(f"CREATE VIEW affected_rows AS {remaining_rows('FROM stored_affected_rows')}")
    for name, (key, needed) in NEEDED_SYMBOLS.items():
        connection.register(f"stored_{name}", symbols[name])
        connection.execute(REMAINING_SYMBOLS.format(name=name, key=key, needed=needed))


def _register(
    connection: Any, place: BucketLocation, table: str, parts: Sequence[BlockSlice], names: tuple[str, str]
) -> bool:
    """Register the blocks with DuckDB as two tables: blocks that overlap another block in time, and blocks that do not.

    Returns whether any blocks overlap.
    """
    shared = overlapping(part.block for part in parts)
    for name, is_shared in zip(names, (False, True), strict=True):
        some = [part for part in parts if (part.block.ulid in shared) == is_shared]
        connection.register(name, dataset(place, table, some))
    return bool(shared)


def _create_metrics(
    connection: Any,
    place: BucketLocation,
    wanted: ArchiveFilter,
    parts: Sequence[BlockSlice],
    deletions: Sequence[StoredDeletion],
) -> None:
    """Create the metric views. The service and profile type filters do not apply to them."""
    inside = _in_range(wanted).replace("time_ns", "epoch_ns(time)")
    remains = metrics_condition(connection, deletions)
    for view, table, select, some in (
        ("metrics", "samples", views.METRICS, parts),
        ("histograms", "histograms", views.HISTOGRAMS, [part for part in parts if part.block.has_histograms]),
    ):
        rows = {f"alone_{view}": "", f"shared_{view}": "DISTINCT"}
        _register(connection, place, table, some, (f"alone_{view}", f"shared_{view}"))
        selects = (select.format(rows=name, distinct=distinct, range=inside) for name, distinct in rows.items())
        connection.execute(f"CREATE VIEW {view} AS FROM ({' UNION ALL '.join(selects)}) m WHERE {remains}")


def _create_blocks(connection: Any, parts: Sequence[BlockSlice]) -> None:
    pa = library("pyarrow")
    columns = ("ulid", "tenant", "level", "min_time_ns", "max_time_ns", "profiles", "samples", "size_bytes")
    kinds = (pa.string(), pa.string(), *[pa.int64()] * 6)
    table = pa.table(
        {"block": pa.array([part.number for part in parts], pa.uint32())}
        | {
            name: pa.array([getattr(part.block, name) for part in parts], kind)
            for name, kind in zip(columns, kinds, strict=True)
        }
    )
    connection.register("blocks", table)


def _in_range(wanted: ArchiveFilter) -> str:
    """Return the SQL condition for the time range."""
    since = "true" if wanted.since_ns is None else f"time_ns >= {wanted.since_ns}"
    return since if wanted.until_ns is None else f"{since} AND time_ns < {wanted.until_ns}"


def _filter_condition(wanted: ArchiveFilter) -> str:
    """Return the SQL condition for the service and profile type."""
    conditions = ["true"]
    if wanted.service is not None:
        conditions.append(f"service_name = {_quoted(wanted.service)}")
    if wanted.profile_type is not None:
        conditions.append(f"{_quoted(wanted.profile_type)} IN (profile_type, type)")
    return " AND ".join(conditions)


def _chosen_with_surplus(wanted: ArchiveFilter) -> str:
    if wanted.profile_type not in ("cpu", views.CPU_TIME):
        return _filter_condition(wanted)
    return f"({_filter_condition(wanted)}) OR ({_filter_condition(replace(wanted, profile_type=views.CPU_SURPLUS))})"


def _quoted(value: str) -> str:
    return "'" + utf8(value).replace("'", "''") + "'"


def _matching(connection: Any, parts: Sequence[BlockSlice]) -> list[BlockSlice]:
    """Return the blocks that contain selected series, narrowed to the row groups of those series."""
    found = connection.execute("SELECT block, min(series_index), max(series_index) FROM senders GROUP BY block")
    ranges = {number: (first, last) for number, first, last in found.fetchall()}
    return [
        BlockSlice(part.number, part.block, "series_index", *ranges[part.number])
        for part in parts
        if part.number in ranges
    ]


def _stacks_of(place: BucketLocation, part: BlockSlice) -> BlockSlice:
    bounds = stack_range(place, part)
    return BlockSlice(part.number, part.block, "stack_id", *bounds) if bounds else BlockSlice(part.number, part.block)
