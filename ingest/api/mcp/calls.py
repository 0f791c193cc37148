"""The ``cost_per_call`` tool: the CPU time, wait time and number of queries per request or task."""

from typing import Annotated

from msgspec import Meta

from ingest.api.mcp.arguments import (
    Caller,
    RangeArguments,
    ToolError,
    complete,
    matchers_of,
    range_ms,
    span,
    typed_selection,
)
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.insights.calls.reader import names_one_service
from ingest.insights.findings.findings import service_parameters
from ingest.profiles.labels.selector import selector_text
from ingest.querier.types import Selection
from ingest.wiring import processes
from ingest.wiring.calls import get_call_costs
from phlareweb.common.calls.rows import MEAN_TITLES, ROUGH_NOTE
from phlareweb.common.text.units import share

#: Notes contain label values, so they are escaped like names, but may be longer.
_NOTE_CHARS = 600


class CostPerCall(RangeArguments, kw_only=True):
    """The arguments of ``cost_per_call``."""

    service: Annotated[
        str, Meta(description='Name of the service, optionally with labels: `checkout` or `checkout{env="prod"}`.')
    ]


def cost_per_call(caller: Caller, args: CostPerCall) -> TextBuilder:
    """Return a line for each route and task."""
    matchers = matchers_of(args.service)
    if not names_one_service(matchers):
        raise ToolError("Name one service from list_services.")
    sel = Selection(caller.tenants, matchers, None, *range_ms(args.start, args.until, caller.now_ns))
    sel = typed_selection(sel, ":cpu:nanoseconds:")
    table = complete(get_call_costs().table(sel, processes.get_limits(caller.tenants[0]).release_label))
    selector = selector_text(matchers)
    report = TextBuilder(caller.link("service", **service_parameters(sel), from_=sel.start_ms, until=sel.until_ms))
    report.add(f"{one_line(selector)}, {span(table.start_ms, table.end_ms + 1)}")
    report.add(*(one_line(note, _NOTE_CHARS) for note in table.notes))
    if not table.rows:
        report.add("top_functions and compare work without call counts.")
        return report
    report.add(f"{share(round(table.outside_ns), round(table.cpu_ns))} of the CPU time is outside any call.")
    report.add(*([ROUGH_NOTE] if any(row.is_rough for row in table.rows) else []))
    release = table.release
    change = "" if release is None else f" | from release {one_line(release.before)} to {one_line(release.value)}"
    report.add(f"label=name | calls per second | {' | '.join(f'{title} per call' for title in MEAN_TITLES)}{change}")
    for row in table.rows:
        name = f"{row.label}={one_line(row.name)}" if row.label else row.title
        report.add(" | ".join(filter(None, (name, *row.figures, row.change_text))))
    return report
