"""The tools ``running_calls``, ``process_deaths``, ``script_runs`` and ``call_outcomes``."""

from collections.abc import Iterable
from typing import Annotated, Final

from msgspec import Meta

from ingest.api.mcp.arguments import Caller, RangeArguments, complete, matchers_of, range_ms
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.insights.process_state.documents import deaths_document, running_document, runs_document
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.service_stats.outcomes import outcomes_document
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.querier.types import Selection
from ingest.wiring import processes
from ingest.wiring.metrics import get_duration_history
from phlareweb.common.text.outcome_lines import outcome_lines
from phlareweb.common.text.process_state_lines import death_lines, run_lines, running_lines

_MAX_LISTED, _MAX_DEATHS = 20, 3
_LINE_CHARS: Final = 400


class ProcessStateArguments(RangeArguments):
    """The arguments of these tools."""

    service: Annotated[str, Meta(description="Name of the service, optionally with labels. Default: all.")] = ""


def running_calls(caller: Caller, args: ProcessStateArguments) -> TextBuilder:
    """Return the calls that are running at the end of the range."""
    sel = _selection(caller, args)
    return _text(caller, sel, "", running_lines(running_document(_reader(), get_duration_history(), sel, _MAX_LISTED)))


def process_deaths(caller: Caller, args: ProcessStateArguments) -> TextBuilder:
    """Return the latest deaths."""
    sel = _selection(caller, args)
    return _text(caller, sel, "deaths", death_lines(deaths_document(_reader(), sel, _MAX_DEATHS)))


def script_runs(caller: Caller, args: ProcessStateArguments) -> TextBuilder:
    """Return the latest runs."""
    sel = _selection(caller, args)
    return _text(caller, sel, "runs", run_lines(runs_document(_reader(), sel, _MAX_LISTED)))


def call_outcomes(caller: Caller, args: ProcessStateArguments) -> TextBuilder:
    """Return the statuses of calls and attempts, and the tasks of queues."""
    sel = _selection(caller, args)
    return _text(caller, sel, "dependencies", outcome_lines(outcomes_document(_reader(), sel, _MAX_LISTED)))


def _reader() -> ProcessStateReader:
    return ProcessStateReader(processes.get_querier(), complete)


def _selection(caller: Caller, args: ProcessStateArguments) -> Selection:
    return Selection(caller.tenants, matchers_of(args.service), None, *range_ms(args.start, args.until, caller.now_ns))


def _text(caller: Caller, sel: Selection, tab: str, lines: Iterable[str]) -> TextBuilder:
    names = [matcher.value for matcher in sel.matchers if (matcher.name, matcher.op) == (LABEL_SERVICE_NAME, "=")]
    link = caller.link("service", service=names[0], tab=tab, from_=sel.start_ms, until=sel.until_ms) if names else ""
    return TextBuilder(link, [one_line(line, _LINE_CHARS) for line in lines])
