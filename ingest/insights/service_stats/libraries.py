"""Reads the CPU usage of libraries and functions, over the same periods as the other views of the services."""

from dataclasses import replace

from ingest.insights.service_stats.activity import aligned
from ingest.insights.service_stats.reader import ServiceReader
from ingest.insights.service_stats.services import read_services
from ingest.querier.costs import CostQuery, CostReport, ServiceTime, cost_report
from ingest.querier.types import QueryResult


def read_costs(reader: ServiceReader, query: CostQuery) -> QueryResult[CostReport]:
    """Raises QueryRejectedError and UnavailableError."""
    sel = aligned(query.selection)
    times = {
        service.name: ServiceTime(*service.run, service.cpu_ns, service.script.unsampled_by_frame)
        for service in read_services(reader, reader.bounded(sel), with_memory=False)
        if service.main_type.is_cpu_time
    }
    report = cost_report(reader.querier, replace(query, selection=sel), times)
    reader.log.value(report)
    return replace(reader.log.result(report.value), profiles=report.profiles)
