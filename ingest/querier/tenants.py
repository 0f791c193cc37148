"""Reads several tenants as one data set.

Each tenant is read separately, with its own shard and parts. This ensures that identical series in two tenants are
never mistaken for replicas. Tenants are read sequentially to bound the memory of a query. The limit on the number of
tenants is enforced earlier, when the request is received.
"""

from collections.abc import Callable, Sequence

import msgspec

from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.fanout import FanoutResult
from ingest.querier.types import MissingSource, QueryRejectedError, SourceReport
from ingest.query_executor.messages import ReadRequest
from ingest.query_executor.series_limit import SeriesCounter, TooManySeriesError, rejection_message


def read_each(
    tenants: Sequence[str], request: ReadRequest, read: Callable[[ReadRequest], FanoutResult]
) -> FanoutResult:
    """Call ``read`` with a copy of ``request`` for each tenant, and combine the results.

    Raises QueryRejectedError if they have more series than the request allows.
    """
    results, counter = [], SeriesCounter(request)
    try:
        for tenant in tenants:
            results.append(read(msgspec.structs.replace(request, tenant=tenant)))
            for reply in results[-1].replies:
                counter.add(reply)
    except TooManySeriesError as error:
        raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, rejection_message(request, error.excess))) from error
    return combined(results)


def combined(results: Sequence[FanoutResult]) -> FanoutResult:
    """Combine the results of reads that have no row in common."""
    if len(results) == 1:
        return results[0]
    replies = tuple(reply for result in results for reply in result.replies)
    sources = together([result.sources for result in results])
    return FanoutResult(replies, sources, sum(result.rows for result in results))


def together(reports: Sequence[SourceReport]) -> SourceReport:
    """Combine the source reports of several reads. A source that is missing from any read is reported as missing."""
    queried = {name for report in reports for name in report.asked}
    missing: dict[str, MissingSource] = {}
    for report in reports:
        for source in report.missing:
            missing.setdefault(source.name, source)
    return SourceReport(
        tuple(sorted(queried)),
        tuple(missing[name] for name in sorted(missing)),
        all(report.complete for report in reports),
        max(report.resolution_ms for report in reports),
        any(report.approximate for report in reports),
        any(report.has_merged_senders for report in reports),
    )
