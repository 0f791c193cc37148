"""The ``why_no_data`` tool: reports rejected pushes, the data that is stored, and limits that are reached."""

from typing import Annotated, Any, Final

from django.conf import settings
from msgspec import Meta

from ingest.api.access.tenancy import only_one
from ingest.api.mcp.arguments import (
    Caller,
    RangeArguments,
    ToolError,
    complete,
    format_time,
    matchers_of,
    range_ms,
    span,
)
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.api.rest.limits import used_now
from ingest.inbox.documents import words_of
from ingest.inbox.types import PushStatus, Row
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant_limits.limit_report import limit_rows
from ingest.querier.types import Selection, UnavailableError
from ingest.wiring import processes
from ingest.wiring.inbox import get_inbox
from phlareweb.common.text.units import counted

#: A limit is reported once this fraction of it is used.
_NEARLY_FULL: Final = 0.8


class WhyNoData(RangeArguments):
    """The arguments of ``why_no_data``."""

    service: Annotated[str, Meta(description="The service that lacks data. Omit it to check all services.")] = ""


def why_no_data(caller: Caller, args: WhyNoData) -> TextBuilder:
    """Report the stored data, the outcome of recent pushes, and the limits that are nearly reached."""
    tenant = only_one(caller.tenants)
    if isinstance(tenant, Rejection):
        raise ToolError(tenant.message)
    matchers = matchers_of(args.service)
    start_ms, end_ms = range_ms(args.start, args.until, caller.now_ns)
    report = TextBuilder(caller.link("inbox"))
    report.add(*_describe_stored(Selection((tenant,), matchers, None, start_ms, end_ms)))
    report.add(*_limits(tenant))
    report.add(*_pushes(tenant, matchers))
    return report


def _describe_stored(selection: Selection) -> list[str]:
    """Report whether the range has matching profiles. If not, report which time range and services do have data."""
    querier, what = processes.get_querier(), one_line(selector_text(selection.matchers))
    between = span(selection.start_ms, selection.until_ms)
    if complete(querier.series(selection, (LABEL_SERVICE_NAME,))):
        return [f"There is data for {what} from {between}. The other tools can read it."]
    extent = complete(querier.extent(selection.tenants[0]))
    if extent is None:
        return [
            "No profiles were ever stored, or all were deleted. The page /start of this server shows how to "
            "send profiles."
        ]
    everything = Selection(selection.tenants, (), None, extent.oldest_ms, extent.newest_ms)
    services = complete(querier.label_values(everything, LABEL_SERVICE_NAME))
    return [
        f"No data is stored for {what} from {between}.",
        f"The stored data of all services covers {span(extent.oldest_ms, extent.newest_ms)}.",
        f"Services with data at any time: {', '.join(map(one_line, services[:20]))}"
        + (", …" if len(services) > 20 else ""),
    ]


def _limits(tenant: str) -> list[str]:
    """List the limits that are reached or nearly reached."""
    in_force = processes.get_limits(tenant)
    rows = limit_rows(settings.LIMITS, {}, in_force, used_now(tenant, in_force))
    return [
        f"The limit {row.name} ({row.shown}) is {100 * row.used / row.in_force:.0f}% used: {row.meaning}"
        for row in rows
        if row.used and isinstance(row.in_force, int | float) and row.used >= _NEARLY_FULL * row.in_force > 0
    ]


def _pushes(tenant: str, matchers: tuple[Matcher, ...]) -> list[str]:
    """Return the results of recent pushes. Pushes with problems come first."""
    if not settings.INGEST.inbox_rows:
        return ["The push inbox is off (PHLARE_INBOX_ROWS=0), so rejected pushes are not recorded."]
    try:
        rows = get_inbox().rows(tenant)
    except UnavailableError as error:
        return [f"The push inbox cannot be read: {error}"]
    services = [matcher for matcher in matchers if matcher.name == LABEL_SERVICE_NAME]
    # A push that was rejected before parsing has no service name, so it may belong to the service whose data is
    # missing.
    rows = [row for row in rows if all(matcher.matches(_service(row)) for matcher in services) or not _service(row)]
    if not rows:
        return ["No recent push arrived: the agent is not running, or sends to another URL or tenant."]
    trouble = [row for row in rows if row.document["verdict"] != PushStatus.ACCEPTED or row.document["suspects"]]
    stored = sum(row.count for row in rows if row.document["verdict"] == PushStatus.ACCEPTED)
    head = f"Recent pushes: {counted(stored, 'profile')} stored as sent"
    return [f"{head}; with trouble:" if trouble else f"{head}, none with problems.", *map(_format_row, trouble)]


def _service(row: Row) -> str:
    return str(row.document["service_name"])


def _format_row(row: Row) -> str:
    document: dict[str, Any] = row.document
    who = one_line(_service(row) or document["client"] or "an unknown sender")
    limit = f" Limit: {document['limit']}." if document["limit"] else ""
    why = one_line(" ".join(words_of(document)))
    reason = document["reason"] or ", ".join(document["suspects"])
    return f"- {format_time(document['at_ms'])} {who}: {row.count} {document['verdict']} ({reason}). {why}{limit}"
