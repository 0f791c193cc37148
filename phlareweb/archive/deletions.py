"""Applies the deletions that a bucket records to an archive's views, because blocks have the data until compaction.

This reimplements ``ingest.storage.parts.deletions`` in SQL, because an archive is read without the server's packages.
A test compares the two.

SQL applies deletions itself, from their copies in the bucket. Waiting for compaction would show a secret for hours.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Final

from phlareweb.archive.blocks import StoredBlock
from phlareweb.archive.errors import ArchiveError, library
from phlareweb.archive.location import BucketLocation
from phlareweb.archive.views import CPU_SURPLUS, CPU_TIME

#: The number of deletions that are read concurrently.
_AT_ONCE: Final = 16
_JSON_STRING: Final = r'"(?:[^"\\]|\\.)*"'
#: One matcher of a selector in the canonical form, which the server stores.
_MATCHER: Final = re.compile(rf"(\w+|{_JSON_STRING})(=~|!~|!=|=)({_JSON_STRING})(?:, |$)")
_TYPE_LABELS: Final = ("__name__", "__type__", "__unit__", "__period_type__", "__period_unit__")
_LABELS_OF_CPU: Final = {"__profile_type__": CPU_TIME, **dict(zip(_TYPE_LABELS, CPU_TIME.split(":"), strict=True))}

#: Whether ``labels`` meet all matchers of the deletion ``d``. A missing label counts as empty.
_MATCHES: Final = """
NOT list_contains(list_transform(d.matchers, lambda matcher: starts_with(matcher.op, '!') <> CASE
    WHEN ends_with(matcher.op, '~') THEN regexp_full_match(coalesce(labels[matcher.name], ''), matcher.value, 's')
    ELSE coalesce(labels[matcher.name], '') = matcher.value
END), false)
"""

#: The deleted time ranges of each stored series, by set of sample labels.
_DELETED_GROUPS: Final = f"""
CREATE TABLE deleted_groups AS
SELECT block, series_index, list({{'label_set_id': label_set_id, 'start_ns': start_ns, 'end_ns': end_ns}}) AS deleted
FROM labelled_series s JOIN deletions d
    ON d.tenant = s.tenant AND s.min_time_ns < d.end_ns AND s.max_time_ns >= d.start_ns
WHERE {_MATCHES}
GROUP BY block, series_index
"""

#: The rows of ``{rows}`` without their deleted sample groups. ``kept_samples`` is NULL if a row loses none.
_REMAINING_ROWS: Final = """
WITH judged AS (
    SELECT * EXCLUDE (deleted), CASE WHEN deleted IS NOT NULL THEN list_transform(
        coalesce(label_set_ids, [0]), lambda id: len(list_filter(deleted, lambda one:
            one.label_set_id = id AND time_ns >= one.start_ns AND time_ns < one.end_ns)) = 0) END AS kept_groups
    FROM ({rows}) LEFT JOIN deleted_groups USING (block, series_index)
),
masked AS (
    SELECT *, CASE WHEN list_contains(kept_groups, false) THEN flatten(list_transform(
        label_set_sizes, lambda size, at_group: list_resize([kept_groups[at_group]], size, kept_groups[at_group])))
    END AS kept_samples
    FROM judged WHERE coalesce(list_contains(kept_groups, true), true)
)
SELECT * EXCLUDE (kept_groups, kept_samples) REPLACE (
    coalesce(list_sum(list_where("values", kept_samples))::BIGINT, total_value) AS total_value,
    coalesce(list_where("values", kept_samples), "values") AS "values",
    coalesce(list_where(stack_ids, kept_samples), stack_ids) AS stack_ids,
    coalesce(list_where(span_indexes, kept_samples), span_indexes) AS span_indexes,
    coalesce(list_where(label_set_ids, kept_groups), label_set_ids) AS label_set_ids,
    coalesce(list_where(label_set_sizes, kept_groups), label_set_sizes) AS label_set_sizes
)
FROM masked
"""

#: The counts and times of the series that deletions affect. A series without remaining rows is left out.
REMAINING_SERIES: Final = """
SELECT s.* REPLACE (
    coalesce(r.rows, s.rows) AS rows, coalesce(r.first_ns, min_time_ns) AS min_time_ns,
    coalesce(r.last_ns, max_time_ns) AS max_time_ns
)
FROM labelled_series s LEFT JOIN (
    SELECT block, series_index, label_set_id, count(*) AS rows, min(time_ns) AS first_ns, max(time_ns) AS last_ns
    FROM (SELECT block, series_index, time_ns, unnest(coalesce(label_set_ids, [0])) AS label_set_id FROM affected_rows)
    GROUP BY ALL
) r USING (block, series_index, label_set_id)
WHERE r.rows IS NOT NULL OR block NOT IN (SELECT block FROM deleted_groups)
"""

#: For each table of symbols: its key, and a query for the keys that the remaining profiles of affected blocks need.
NEEDED_SYMBOLS: Final = {
    "stack_nodes": (
        "stack_id",
        """
        WITH RECURSIVE needed AS (
            SELECT DISTINCT block, unnest(stack_ids) AS stack_id FROM affected_rows
            UNION SELECT block, parent_id FROM needed JOIN stored_stack_nodes USING (block, stack_id)
        )
        FROM needed
        """,
    ),
    "locations": ("location_id", "SELECT block, location_id FROM stack_nodes"),
    "functions": ("function_id", "SELECT block, unnest(lines).function_id AS function_id FROM locations"),
    "mappings": ("mapping_id", "SELECT block, mapping_id FROM locations"),
}

REMAINING_SYMBOLS: Final = """
CREATE VIEW {name} AS
FROM stored_{name} ANTI JOIN deleted_groups USING (block)
UNION ALL
FROM stored_{name} SEMI JOIN deleted_groups USING (block) SEMI JOIN ({needed}) USING (block, {key})
"""

Matcher = tuple[str, str, str]  #: label name, operator and value


@dataclass(frozen=True, slots=True)
class StoredDeletion:
    """A request to delete the matching data with ``start_ns <= time < end_ns``."""

    tenant: str
    matchers: tuple[Matcher, ...]
    start_ns: int
    end_ns: int

    def overlaps(self, block: StoredBlock) -> bool:
        return block.tenant == self.tenant and block.min_time_ns < self.end_ns and block.max_time_ns >= self.start_ns

    @property
    def names_metrics(self) -> bool:
        """Whether the deletion selects by name. Only then does it apply to metrics too."""
        return any(name == "__name__" and op in ("=", "=~") for name, op, _ in self.matchers)


def read_deletions(place: BucketLocation, paths: Sequence[str]) -> list[StoredDeletion]:
    """Read deletions. Raises ``ArchiveError`` if one is unreadable, because its profiles would then be shown."""
    with ThreadPoolExecutor(_AT_ONCE) as readers:
        return list(readers.map(lambda path: _read(place, path), paths))


def _read(place: BucketLocation, path: str) -> StoredDeletion:
    try:
        with place.files.open_input_stream(path) as stream:
            record = json.loads(stream.read())
        return StoredDeletion(record["tenant"], _parse(record["selector"]), record["start_ns"], record["end_ns"])
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise ArchiveError(f"The deletion {path} cannot be read. Run `phlareweb catalogue rebuild`. {error}") from error


def _parse(selector: str) -> tuple[Matcher, ...]:
    matchers, inside, position = [], selector[1:-1], 0
    while position < len(inside):
        found = _MATCHER.match(inside, position)
        if found is None:
            raise ValueError("Its selector is damaged.")
        name, op, value = found.groups()
        matchers.append((json.loads(name) if name.startswith('"') else name, op, json.loads(value)))
        position = found.end()
    return tuple(matchers)


def find_deleted_groups(connection: Any, deletions: Sequence[StoredDeletion]) -> set[int]:
    """Create the table ``deleted_groups``, and return the numbers of the blocks in it. Needs ``labelled_series``."""
    if not deletions:
        return set()
    _register(connection, "deletions", [*deletions, *_of_surplus(connection, deletions)])
    connection.execute(_DELETED_GROUPS)
    return {number for (number,) in connection.execute("SELECT DISTINCT block FROM deleted_groups").fetchall()}


def remaining_rows(rows: str) -> str:
    """Return a query like ``rows``, which selects from files of profiles, without the deleted samples."""
    return _REMAINING_ROWS.format(rows=rows)


def metrics_condition(connection: Any, deletions: Sequence[StoredDeletion]) -> str:
    """Return a condition on ``tenant``, ``labels`` and ``time`` of ``m`` that excludes deleted metric samples."""
    of_metrics = [deletion for deletion in deletions if deletion.names_metrics]
    if not of_metrics:
        return "true"
    _register(connection, "metric_deletions", of_metrics)
    is_covered = "d.tenant = m.tenant AND epoch_ns(m.time) >= d.start_ns AND epoch_ns(m.time) < d.end_ns"
    return f"NOT EXISTS (FROM metric_deletions d WHERE {is_covered} AND {_MATCHES})"


def _of_surplus(connection: Any, deletions: Sequence[StoredDeletion]) -> Iterable[StoredDeletion]:
    """Yield a deletion of the sampling surplus for each deletion that names CPU time, which has the same stacks."""
    for deletion in deletions:
        of_type = [matcher for matcher in deletion.matchers if matcher[0] in _LABELS_OF_CPU]
        if of_type and all(_matches(connection, op, value, _LABELS_OF_CPU[name]) for name, op, value in of_type):
            others = (matcher for matcher in deletion.matchers if matcher not in of_type)
            matchers = (*others, ("__profile_type__", "=", CPU_SURPLUS))
            yield StoredDeletion(deletion.tenant, matchers, deletion.start_ns, deletion.end_ns)


def _matches(connection: Any, op: str, value: str, actual: str) -> bool:
    if op.endswith("~"):
        (is_match,) = connection.execute("SELECT regexp_full_match(?, ?, 's')", [actual, value]).fetchone()
    else:
        is_match = actual == value
    return bool(is_match) != op.startswith("!")


def _register(connection: Any, name: str, deletions: Sequence[StoredDeletion]) -> None:
    pa = library("pyarrow")
    matcher = pa.struct([(field, pa.string()) for field in ("name", "op", "value")])
    table = {
        "tenant": [deletion.tenant for deletion in deletions],
        "matchers": pa.array([list(deletion.matchers) for deletion in deletions], pa.list_(matcher)),
        "start_ns": [deletion.start_ns for deletion in deletions],
        "end_ns": [deletion.end_ns for deletion in deletions],
    }
    connection.register(name, pa.table(table))
