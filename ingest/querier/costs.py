"""CPU cost of libraries and functions across all services, with a breakdown by service and caller.

Costs are summed while the functions' file names are still available: when a head or block is read, and when a roll-up
is written. The per-function roll-ups cannot be used, for two reasons. A function name alone does not identify its
library, such as Python's ``json`` or ``pickle``. Also, the totals of a library's functions overlap, so they cannot be
summed.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Any, Final, Literal, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from ingest.profiles.cost_filter import CostFilter, CostView
from ingest.profiles.libraries import UNKNOWN
from ingest.querier.cost_estimates import estimated_costs, leaving_out, table_of
from ingest.querier.service import Querier
from ingest.querier.tenants import together
from ingest.querier.types import QueryResult, Selection
from ingest.query_executor.messages import CostsReply
from ingest.storage.parts.costs import MAX_FUNCTIONS, Costs, added, decode_costs, summed
from phlareweb.common.profiles.call_types import CALLS, CPU_SURPLUS, CPU_TIME
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_MS

Order = Literal["self", "total"]

#: A twelfth of a year.
HOURS_OF_MONTH: Final = 730
#: If the costs exceed the CPU time of the raw profiles by this factor, roll-ups have supplied expired ones.
_EXPIRED_FACTOR: Final = 1.001
_compute: Any = pc


@dataclass(frozen=True, slots=True)
class CostQuery:
    """A query for CPU costs. It covers all CPU profile types, so its selection must not specify a profile type."""

    selection: Selection
    choice: CostFilter
    order: Order
    limit: int  #: maximum rows per list


class ServiceTime(NamedTuple):
    """The period in which a service ran, and its CPU time that the CPU profiles do not have."""

    start_ms: int
    end_ms: int  #: exclusive
    cpu_ns: int  #: in that period
    unsampled_ns: Mapping[str, int]  #: by the name of a frame


@dataclass(frozen=True, slots=True)
class Cost:
    """The average CPU usage, in cores, of one library, function, service or caller. One row of a :class:`CostList`.

    If the row describes a caller, its values are the cost of the called function or library, not of the caller itself.
    The row of a service is an average over that service's own period, and any other over the report's.
    """

    library: str
    function: str  #: in a service's row: its function with the most self time
    self_cores: float
    total_cores: float
    services: int | None  #: number of services that run it; None in the list of all functions
    service: str  #: the service in which it costs most; empty in the list of all functions
    profile_type: str  #: profile type of that service
    self_share: float  #: of the CPU time of all services
    total_share: float


@dataclass(frozen=True, slots=True)
class CostList:
    """The top rows of a list, and the total number of rows."""

    rows: tuple[Cost, ...] = ()
    count: int = 0
    rest_share: float = 0.0  #: the sum of the shares of the rows that are left out, in the measure that sorts the list


@dataclass(frozen=True, slots=True)
class CostReport:
    """The result of a :class:`CostQuery`: total CPU usage, and rankings by library, function, service or caller."""

    from_ms: int  #: the period of all services together
    until_ms: int
    cores: float  #: total of all services
    service_count: int
    chosen: Cost | None = None  #: the requested library or function, if it ran
    lists: dict[str, CostList] = field(default_factory=dict)  #: libraries, services, functions or callers
    is_lower_bound: bool = False  #: a block may have had more functions than the list of all functions reads


def cost_report(querier: Querier, query: CostQuery, services: Mapping[str, ServiceTime]) -> QueryResult[CostReport]:
    """Return the costs in a selection. Raises QueryRejectedError and UnavailableError.

    ``services`` are those that still have raw profiles.
    """
    sel, choice = query.selection, query.choice
    types = querier.profile_types(sel.tenants, sel.start_ms, sel.end_ms)
    # Profile types are listed from raw profiles. If retention has deleted all raw profiles, the roll-ups still have the
    # costs.
    cpu_types = [cpu_type for cpu_type in types.value if cpu_type.is_cpu_time] or [CPU_TIME]
    may_be_sampled = not types.value or not {CALLS, CPU_SURPLUS}.isdisjoint(types.value)
    reads: dict[tuple[Selection, CostFilter], QueryResult[tuple[CostsReply, ...]]] = {}

    @cache
    def stored(of_type: Selection, view: CostFilter) -> Costs:
        reads[of_type, view] = querier.costs(of_type, view)
        return added(decode_costs(reply.table) for reply in reads[of_type, view].value)

    def costs(of_type: Selection, view: CostFilter) -> Costs:
        if of_type.profile_type == CPU_TIME and may_be_sampled:
            return added([estimated_costs(stored, of_type, view), *_unsampled_costs(services, view)])
        return stored(of_type, view)

    by_type, libraries = (
        {cpu_type: replace(sel, profile_type=cpu_type) for cpu_type in cpu_types},
        CostFilter(CostView.LIBRARIES),
    )
    tables = {cpu_type: costs(by_type[cpu_type], libraries) for cpu_type in cpu_types}
    chosen, times_ns, others = _one_type_per_service(tables)
    if choice.view is CostView.LIBRARIES:
        table = added(_without(table, others[cpu_type]) for cpu_type, table in tables.items())
    else:
        table = added(
            costs(leaving_out(by_type[cpu_type], others[cpu_type]), choice) for cpu_type in set(chosen.values())
        )
    results = reads.values()
    first_ms = min((reply.first_ns // NS_PER_MS for found in results for reply in found.value), default=sel.start_ms)
    sources = together([types.sources, *(result.sources for result in results)])
    periods = {name: (time.start_ms, time.end_ms) for name, time in services.items() if name in chosen}
    raw_ns = sum(services[name].cpu_ns for name in periods)
    begins_earlier = all(first_ms < start_ms for start_ms, _ in periods.values())
    if len(periods) < len(chosen) or (begins_earlier and sum(times_ns) > _EXPIRED_FACTOR * raw_ns):
        # Where only roll-ups remain, only the start of all services together is known, and only to the hour.
        periods = dict.fromkeys(chosen, (max(sel.start_ms, min(first_ms, sel.until_ms - MS_PER_HOUR)), sel.until_ms))
    from_ms = min((start_ms for start_ms, _ in periods.values()), default=sel.start_ms)
    until_ms = max((end_ms for _, end_ms in periods.values()), default=sel.until_ms)
    lister = _Lister(query, (until_ms - from_ms) * NS_PER_MS, sum(times_ns), chosen, periods)
    is_cut = any(view.view is CostView.FUNCTIONS and len(stored(of, view)) >= MAX_FUNCTIONS for of, view in reads)
    report = CostReport(from_ms, until_ms, lister.cpu_ns / lister.period_ns, len(chosen), *lister.of(table), is_cut)
    return QueryResult(report, sources, sum(reads[selection, libraries].profiles for selection in by_type.values()))


def _unsampled_costs(services: Mapping[str, ServiceTime], choice: CostFilter) -> list[Costs]:
    rows: list[tuple[str | int, ...]] = [
        (service, UNKNOWN, frame, "", time_ns, time_ns, time_ns)
        for service, time in services.items()
        for frame, time_ns in time.unsampled_ns.items()
    ]
    return [table_of(rows, choice)] if rows else []


def monthly(cores: float, core_hour_price: float) -> float:
    """Return the monthly price of ``cores`` CPU cores."""
    return cores * HOURS_OF_MONTH * core_hour_price


def _one_type_per_service(
    tables: dict[ProfileType, Costs],
) -> tuple[dict[str, ProfileType], list[int], dict[ProfileType, list[str]]]:
    """Choose one CPU profile type per service. If a service has several types, choose the type with most CPU time.

    Returns three values: each service's chosen type, each service's CPU time, and for each type the services to exclude
    because another type was chosen for them.
    """
    seen = [
        (row["self"], row["service"], cpu_type)
        for cpu_type, table in tables.items()
        for row in summed(table, ("service",)).to_pylist()
    ]
    chosen: dict[str, ProfileType] = {}
    times_ns = []
    others: dict[ProfileType, list[str]] = {cpu_type: [] for cpu_type in tables}
    for time_ns, service, cpu_type in sorted(seen, key=lambda row: -row[0]):
        if chosen.setdefault(service, cpu_type) == cpu_type:
            times_ns.append(time_ns)
        else:
            others[cpu_type].append(service)
    return chosen, times_ns, others


def _without(table: Costs, services: Sequence[str]) -> Costs:
    return table.filter(_compute.invert(_compute.is_in(table["service"], pa.array(services, pa.string()))))


@dataclass(frozen=True, slots=True)
class _Lister:
    """Builds each :class:`CostList` that the query's :class:`CostView` needs."""

    query: CostQuery
    period_ns: int
    cpu_ns: int
    types: dict[str, ProfileType]  #: by service
    periods: dict[str, tuple[int, int]]  #: by service

    def of(self, table: Costs) -> tuple[Cost | None, dict[str, CostList]]:
        """Return the cost of the requested library or function, if any, and the rankings for ``CostReport.lists``."""
        choice = self.query.choice
        if choice.view is CostView.LIBRARIES:
            return None, {"libraries": self._list(table, ("library",), self.query.order)}
        if choice.view is CostView.FUNCTIONS:
            working = table.filter(_compute.greater(table["self"], 0))
            return None, {"functions": self._list(working, ("library", "function"), self.query.order)}
        lists = {}
        if choice.function is None:
            lists["functions"] = self._list(table, ("library", "function"), self.query.order)
            table = table.set_column(table.column_names.index("total"), "total", table["entered"])
        callers = table.set_column(table.column_names.index("function"), "function", table["caller"])
        callers = callers.set_column(table.column_names.index("self"), "self", table["total"])
        lists["services"] = self._services(table)
        lists["callers"] = self._list(callers, ("function",), "total")
        whole = self._list(table, ("library",) if choice.function is None else ("library", "function"), "total")
        return next(iter(whole.rows), None), lists

    def _list(self, table: Costs, keys: tuple[str, ...], order: Order) -> CostList:
        by_service = summed(table, ("service", *keys))
        by_service = by_service.filter(_compute.greater(by_service["total"], 0))
        ranked = by_service.sort_by([(order, "descending"), ("total", "descending"), ("service", "ascending")])
        sums = ranked.group_by(list(keys), use_threads=False).aggregate(
            [("self", "sum"), ("total", "sum"), ("service", "count"), ("service", "first")]
        )
        by = [(f"{order}_sum", "descending"), ("total_sum", "descending"), *((key, "ascending") for key in keys)]
        rows = (
            self._cost(
                {**row, "self": row["self_sum"], "total": row["total_sum"], "service": row["service_first"]},
                row["service_count"] if row["service_first"] else None,
                self.period_ns,
            )
            for row in sums.sort_by(by)[: self.query.limit].to_pylist()
        )
        return CostList(tuple(rows), sums.num_rows, self._rest_share(sums, by, f"{order}_sum"))

    def _services(self, table: Costs) -> CostList:
        functions = summed(table, ("service", "function"))
        ranked = functions.sort_by([("self", "descending"), ("total", "descending"), ("function", "ascending")])
        firsts = ranked.group_by("service", use_threads=False).aggregate([("function", "first")])
        busiest = dict(zip(firsts["service"].to_pylist(), firsts["function_first"].to_pylist(), strict=True))
        sums = summed(table, ("service", "library"))
        by = [(self.query.order, "descending"), ("total", "descending"), ("service", "ascending")]
        rows = []
        for row in sums.sort_by(by)[: self.query.limit].to_pylist():
            start_ms, end_ms = self.periods[row["service"]]
            rows.append(self._cost({**row, "function": busiest[row["service"]]}, 1, (end_ms - start_ms) * NS_PER_MS))
        return CostList(tuple(rows), len(sums), self._rest_share(sums, by, self.query.order))

    def _rest_share(self, sums: Costs, by: list[tuple[str, str]], column: str) -> float:
        rest_ns: int = _compute.sum(sums.sort_by(by)[column][self.query.limit :]).as_py() or 0
        return rest_ns / (self.cpu_ns or 1)

    def _cost(self, row: dict[str, Any], services: int | None, period_ns: int) -> Cost:
        cores = row["self"] / period_ns, row["total"] / period_ns
        shares = row["self"] / (self.cpu_ns or 1), row["total"] / (self.cpu_ns or 1)
        cpu_type = self.types.get(row["service"])
        type_id = "" if cpu_type is None else cpu_type.id
        return Cost(row.get("library", ""), row.get("function", ""), *cores, services, row["service"], type_id, *shares)
