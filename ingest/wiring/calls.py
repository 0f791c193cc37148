"""Wires up the readers of calls."""

from ingest.adapters.insights.verdict_records import OrmVerdicts
from ingest.clock import unix_ms
from ingest.insights.releases.verdicts import ReleaseVerdicts
from ingest.insights.service_stats.call_costs import CallCosts
from ingest.insights.service_stats.reader import PageReader
from ingest.wiring import processes
from ingest.wiring.metrics import get_call_reader, get_comparer


def get_call_costs() -> CallCosts:
    """Return the service that computes costs per call."""
    return CallCosts(processes.get_querier(), get_call_reader(), processes.get_releases())


def get_page_reader(tenants: tuple[str, ...]) -> PageReader:
    """Return a reader for the queries of one page or request."""
    return PageReader(processes.get_querier(), processes.get_limits(tenants[0]).release_label, get_call_reader())


def get_verdicts() -> ReleaseVerdicts:
    """Return the stored verdicts on releases."""
    return ReleaseVerdicts(processes.get_querier(), get_comparer(), OrmVerdicts(), unix_ms)
