"""The tools ``what_is_wrong``, ``list_endpoints`` and ``endpoint_lines``."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Annotated, Final

from msgspec import Meta

from ingest.api.mcp.arguments import Caller, RangeArguments, ToolArguments, ToolError, complete, matchers_of, range_ms
from ingest.api.mcp.baselines import Base, compared_service, parse_baseline
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.api.rest.findings import findings_document
from ingest.api.rest.incidents import history_document
from ingest.insights.service_stats.documents import endpoints_document, lines_document, run_document
from ingest.insights.service_stats.scope import ComparedService, read_handler_calls
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import selector_text
from ingest.querier.types import Selection
from ingest.wiring.calls import get_page_reader
from phlareweb.common.text.service_lines import (
    OUTSIDE_CALLS,
    SHOW_OUTSIDE,
    endpoint_lines,
    finding_lines,
    history_lines,
    line_table_lines,
)

_LINE_CHARS: Final = 600


class WhatIsWrong(ToolArguments):
    """The arguments of ``what_is_wrong``."""

    service: Annotated[str, Meta(description="Name of a service. Default: all.")] = ""
    since: Annotated[str, Meta(description="Such as `now-12h`: list past incidents instead.")] = ""


class ListEndpoints(RangeArguments, kw_only=True):
    """The arguments of ``list_endpoints``."""

    service: Annotated[str, Meta(description='Name of the service, optionally with labels: `shop{host="web-2"}`.')]
    base: Base = ""


class EndpointLines(ListEndpoints, kw_only=True):
    """The arguments of ``endpoint_lines``."""

    endpoint: Annotated[str, Meta(description="Such as `GET /orders`. Default: the largest total duration.")] = ""
    run: Annotated[str, Meta(description="An id from script_runs. `base` is then an id too.")] = ""


def what_is_wrong(caller: Caller, args: WhatIsWrong) -> TextBuilder:
    """Return the findings."""
    if len(caller.tenants) > 1:
        raise ToolError("Findings are listed for one tenant at a time.")
    if args.since:
        start_ms, end_ms = range_ms(args.since, "now", caller.now_ns)
        history = history_document(caller.tenants[0], start_ms, end_ms)
        return _text(caller.link("incidents", from_=start_ms), history_lines(history, args.service))
    return _text(caller.link("overview"), finding_lines(findings_document(caller.tenants[0], ""), args.service))


def list_endpoints(caller: Caller, args: ListEndpoints) -> TextBuilder:
    """Return a line for each route and task."""
    compared = _compare_releases(caller, args, args.base)
    document = endpoints_document(compared)
    complete(compared.reader.log.result(None))
    return _text(_link(caller, "service", compared), endpoint_lines(document))


def read_endpoint_lines(caller: Caller, args: EndpointLines) -> TextBuilder:
    """Return the table of lines."""
    compared = _compare_releases(caller, args, "" if args.run else args.base)
    if args.run:
        document = run_document(compared, args.run, args.base)
        link = _link(caller, "service", compared, tab="runs", run=args.run, base_run=args.base)
    elif args.endpoint == OUTSIDE_CALLS:
        document = lines_document(compared, args.endpoint)
        link = _link(caller, "service", compared, show=SHOW_OUTSIDE)
    else:
        document = lines_document(compared, args.endpoint)
        link = _link(caller, "endpoint", compared, **document["labels"])
    complete(compared.reader.log.result(None))
    return _text(link, line_table_lines(document))


def _compare_releases(caller: Caller, args: ListEndpoints, base: str) -> ComparedService:
    reader = get_page_reader(caller.tenants)
    sel = Selection(caller.tenants, matchers_of(args.service), None, *range_ms(args.start, args.until, caller.now_ns))
    compared = compared_service(reader, sel, parse_baseline(reader, sel, base))
    return replace(compared, service=read_handler_calls(compared))


def _link(caller: Caller, page: str, compared: ComparedService, **labels: str) -> str:
    if compared.baseline and not compared.baseline_name:  # the pages have no baseline of labels
        return ""
    sel = compared.whole
    others = tuple(matcher for matcher in sel.matchers if matcher.name != LABEL_SERVICE_NAME)
    return caller.link(
        page,
        service=compared.service.name,
        **labels,
        query=selector_text(others) if others else "",
        release=compared.release,
        baseline=compared.baseline_name,
        from_=sel.start_ms,
        until=sel.until_ms,
    )


def _text(link: str, lines: Iterable[str]) -> TextBuilder:
    return TextBuilder(link, [one_line(line, _LINE_CHARS) for line in lines])
