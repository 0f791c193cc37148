"""Finds the services and releases that run a function, and when they were first and last seen."""

import io
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Any, Final

import pyarrow as pa

from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, select_labels
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels
from ingest.querier.history import History, Span, join_spans, whole_hours
from ingest.querier.types import QueryRejectedError
from ingest.storage.parts.deletions import Deletion
from ingest.storage.rollups.occurrences import LABEL, FunctionSearch, added, read_occurrences
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR

#: Maximum number of result rows, counting each profile type separately. A search with more rows is too broad.
MAX_OCCURRENCES: Final = 10_000


@dataclass(frozen=True, slots=True)
class OccurrenceQuery:
    """A search for functions by name. Times are Unix milliseconds and the end is inclusive."""

    tenants: tuple[str, ...]
    function: str
    is_prefix: bool  #: match all names that start with ``function``
    matchers: tuple[Matcher, ...]
    profile_type: ProfileType | None  #: None for all
    start_ms: int
    end_ms: int


@dataclass(frozen=True, slots=True)
class Occurrence:
    """A function found in the profiles of one service and one set of roll-up labels."""

    function: str
    labels: Labels
    span: Span  #: from the first to the last hour in which it was seen
    profile_types: tuple[str, ...]
    profiles: int  #: maximum over the profile types, because a profile is counted once per type


@dataclass(frozen=True, slots=True)
class Occurrences:
    """Search results, sorted by function name, service and labels."""

    found: tuple[Occurrence, ...]
    span: Span  #: the searched range
    missing: tuple[Span, ...]  #: hours in which some profiles may not have been searched


def occurrences(history: History, query: OccurrenceQuery) -> Occurrences:
    """Search the roll-ups for functions. Raises QueryRejectedError and UnavailableError."""
    history.check_labels([matcher.name for matcher in query.matchers])
    requested = whole_hours(query.start_ms, query.end_ms)
    sought = FunctionSearch(query.function, query.is_prefix, requested.from_ns, requested.until_ns)
    label_names = sorted(history.labels - {LABEL_PRIVATE_SERVICE_NAME, LABEL_SERVICE_NAME})

    def read(file: io.IOBase) -> list[Any]:
        found = read_occurrences(file, sought, label_names)
        return [] if found is None else [found]

    missing: list[Span] = []
    tables: list[Any] = []
    for _, rollup, found in history.read_each(query.tenants, requested, read, missing):
        tables += [_without_deleted(table, rollup.deletions, missing) for table in found]
        if sum(table.num_rows for table in tables) > 2 * MAX_OCCURRENCES:
            tables = [added(tables)]
            if tables[0].num_rows > MAX_OCCURRENCES:
                message = (
                    f"The search matches more than {MAX_OCCURRENCES} combinations of functions, services and releases. "
                    "Enter more of the function name."
                )
                raise QueryRejectedError(Rejection(Reason.BAD_REQUEST, message))
    rows = added(tables).to_pylist() if tables else []
    matching = _joined([row for row in rows if _matches(query, row)])
    return Occurrences(tuple(matching), requested, join_spans(missing, requested))


def _without_deleted(table: Any, deletions: Sequence[Deletion], missing: list[Span]) -> Any:
    """Return the rows of one roll-up that no deletion affects. The hours of the affected rows are added to
    ``missing``.
    """
    if not deletions:
        return table
    is_valid = []
    for row in table.to_pylist():
        service = LABEL_PRIVATE_SERVICE_NAME, row["service_name"]
        labels = (service, (LABEL_PROFILE_TYPE, row["profile_type"]), *_labels_of(row))
        span = whole_hours(row["first_ns"] // 1_000_000, row["last_ns"] // 1_000_000)
        is_valid.append(not any(deletion.may_affect(labels, span.from_ns, span.until_ns - 1) for deletion in deletions))
        if not is_valid[-1]:
            missing.append(span)
    return table.filter(pa.array(is_valid, pa.bool_()))


def _matches(query: OccurrenceQuery, row: dict[str, Any]) -> bool:
    if query.profile_type is not None and row["profile_type"] != query.profile_type.id:
        return False
    service = row["service_name"]
    return select_labels(query.matchers, ((LABEL_PRIVATE_SERVICE_NAME, service), *_labels_of(row)))


def _labels_of(row: dict[str, Any]) -> Labels:
    stored = ((name.removeprefix(LABEL), value) for name, value in row.items() if name.startswith(LABEL))
    return (LABEL_SERVICE_NAME, row["service_name"]), *((name, value) for name, value in stored if value is not None)


def _joined(rows: list[dict[str, Any]]) -> Iterator[Occurrence]:
    """Merge the rows that differ only in their profile type, and yield one occurrence per merged row."""

    def key(row: dict[str, Any]) -> tuple[str, Labels]:
        return row["function"], _labels_of(row)

    for (function, labels), group in groupby(sorted(rows, key=key), key):
        same = list(group)
        span = Span(
            min(row["first_ns"] for row in same) // 1_000_000,
            max(row["last_ns"] for row in same) // 1_000_000 + MS_PER_HOUR,
        )
        types = tuple(sorted({row["profile_type"] for row in same}))
        yield Occurrence(function, labels, span, types, max(row["profiles"] for row in same))
