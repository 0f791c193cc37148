"""Reads the CPU time that a service uses outside its routes and tasks."""

from collections.abc import Collection
from typing import Final, NamedTuple

from ingest.insights.calls.kinds import CallKind
from ingest.insights.calls.outside import outside_calls
from ingest.insights.service_stats.endpoints import baseline_handlers
from ingest.insights.service_stats.line_queries import read_shares
from ingest.insights.service_stats.reader import PageReader
from ingest.insights.service_stats.scope import ComparedService
from ingest.profiles.calls import HANDLER_LABELS, Handler, handler_of
from ingest.querier.types import Selection
from phlareweb.common.line_costs.costs import StackCost

#: From this share of the CPU time on, the work outside calls is a service's main work.
_MAIN_WORK_SHARE: Final = 0.5


class OutsideWork(NamedTuple):
    """The work outside calls of one side. It has no duration, because idle threads have wall time too."""

    selection: Selection
    cpu_ns: int
    share: float  #: of the service's CPU time


def read_outside_work(compared: ComparedService) -> OutsideWork | None:
    """Return the work of the release, or None if it has none. The service must have its calls by handler."""
    return _read(compared.reader, compared.now, compared.service.handlers(compared.release))


def read_baseline_work(compared: ComparedService) -> OutsideWork | None:
    """Like :func:`read_outside_work`, for the baseline."""
    if compared.before is None:
        return None
    return _read(compared.reader, compared.before, baseline_handlers(compared))


def is_only_probed(compared: ComparedService) -> bool:
    """Return whether the release has no calls other than health checks."""
    kinds = compared.service.kinds()
    return all(kinds.get(handler) is CallKind.HEALTH_CHECK for handler in compared.service.handlers(compared.release))


def is_main_work(compared: ComparedService, work: OutsideWork) -> bool:
    """Return whether the work outside calls says more about a service than its calls."""
    return is_only_probed(compared) or work.share >= _MAIN_WORK_SHARE


def read_line_shares(compared: ComparedService, work: OutsideWork | None) -> list[StackCost]:
    """Return the costs of some work as fractions of its total."""
    return read_shares(compared.reader, work.selection, compared.service.main_type) if work else []


def _read(reader: PageReader, sel: Selection, counted: Collection[Handler]) -> OutsideWork | None:
    if sel.profile_type is None or not sel.profile_type.is_cpu_time:
        return None
    totals = reader.log.value(reader.querier.totals(sel, sel.end_ms - sel.start_ms + 1, HANDLER_LABELS))
    is_outside = [handler_of(dict(labels), counted) is None for labels in totals.groups]
    cells = zip(totals.group.tolist(), totals.total.tolist(), strict=True)
    cpu_ns = sum(total for group, total in cells if is_outside[group])
    return OutsideWork(outside_calls(sel, counted), cpu_ns, cpu_ns / int(totals.total.sum())) if cpu_ns > 0 else None
