"""The ``compare`` tool: what got slower between two releases or time ranges, and whether the change is significant."""

from dataclasses import replace
from typing import Annotated, Final

from msgspec import Meta

from ingest.api.mcp.arguments import (
    Caller,
    ProfileArguments,
    about,
    amount,
    complete,
    range_ms,
    selection_of,
    typed_selection,
)
from ingest.api.mcp.baselines import Base, compared_service, parse_baseline
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.insights.calls.reader import names_one_service
from ingest.insights.releases.analysis.comparison import FunctionChange
from ingest.insights.releases.analysis.summary import caveat, summary_lines
from ingest.insights.releases.analysis.upgrades import describe_upgrades
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.types import Selection
from ingest.wiring.calls import get_page_reader
from ingest.wiring.metrics import get_comparer

#: Smallest change in share that is reported.
_SMALLEST_CHANGE: Final = 0.01
_SENTENCE_CHARS: Final = 600


class Compare(ProfileArguments):
    """The arguments of ``compare``."""

    base: Base = ""
    base_from: Annotated[
        str,
        Meta(description="Start of the baseline's time range. Without `base`, the baseline is `service` at that time."),
    ] = ""
    base_until: Annotated[str, Meta(description="End of the baseline's time range.")] = ""


def compare(caller: Caller, args: Compare) -> TextBuilder:
    """Report the changes in cost per call, and the functions that changed, each with its cause or significance."""
    before, after = _sides(caller, args)
    assert after.profile_type is not None
    found = complete(get_comparer().compare(before, after, _SMALLEST_CHANGE))
    first, *others = (
        one_line(line, _SENTENCE_CHARS) for line in summary_lines(found, after.profile_type, _SMALLEST_CHANGE)
    )
    report = TextBuilder(_link(caller, before, after))
    report.add(
        first,
        " ".join(filter(None, (f"Verdict: {found.verdict}.", found.why_unsure, caveat(found, one_line)))),
        f"Before: {about(before)}: {amount(before, found.left.total, found.left.profiles)}",
        f"After: {about(after)}: {amount(after, found.right.total, found.right.profiles)}",
    )
    report.add(*others, *filter(None, [describe_upgrades(found.upgrades, one_line)]))
    if found.findings:
        report.add("Columns: total share before, total share after, significance, function, callers:")
    report.add(*map(_row, found.findings))
    return report


def _sides(caller: Caller, args: Compare) -> tuple[Selection, Selection]:
    """Return the baseline, and what is compared with it. Without an earlier release, the default is the time before."""
    reader, after = get_page_reader(caller.tenants), selection_of(caller, args)
    assert after.profile_type is not None
    baseline, type_id = parse_baseline(reader, after, args.base), after.profile_type.id
    if isinstance(baseline, str) and names_one_service(after.matchers) and not (args.base_from or args.base_until):
        compared = compared_service(reader, after, baseline)
        complete(reader.log.result(None))
        if compared.before is not None:
            before, after = (replace(side, profile_type=None) for side in (compared.before, compared.now))
            return typed_selection(before, type_id), typed_selection(after, type_id)
    if isinstance(baseline, str):
        others = tuple(matcher for matcher in after.matchers if not baseline or matcher.name != reader.release_label)
        baseline = reader.of_release(replace(after, matchers=others), baseline).matchers
    return typed_selection(_in_base_range(caller, args, after, baseline), type_id), after


def _in_base_range(caller: Caller, args: Compare, after: Selection, matchers: tuple[Matcher, ...]) -> Selection:
    """Return the selection for a baseline of labels. The times that the arguments omit are derived from ``after``."""
    length_ms = after.until_ms - after.start_ms
    is_earlier = selector_text(matchers) == selector_text(after.matchers)
    start_ms, end_ms = (
        (after.start_ms - length_ms, after.start_ms - 1) if is_earlier else (after.start_ms, after.end_ms)
    )
    if args.base_from or args.base_until:
        start_ms, end_ms = range_ms(args.base_from or str(start_ms), args.base_until or str(end_ms + 1), caller.now_ns)
    return replace(after, matchers=matchers, profile_type=None, start_ms=max(1, start_ms), end_ms=end_ms)


def _row(change: FunctionChange) -> str:
    sure = "cause" if change.is_cause else "certain" if change.code_points else "load"
    if not change.is_certain:
        sure = "may be chance"
    callers = f", called by {', '.join(map(one_line, change.callers))}" if change.callers else ""
    return (
        f"{100 * change.left_share:5.1f}% {100 * change.right_share:5.1f}%  {sure}: "
        f"{one_line(change.function)} ({change.change}){callers}"
    )


def _link(caller: Caller, before: Selection, after: Selection) -> str:
    assert after.profile_type is not None
    sides = {
        f"{side}_{name}": value
        for side, selection in (("left", before), ("right", after))
        for name, value in (
            ("query", selector_text(selection.matchers)),
            ("from", selection.start_ms),
            ("until", selection.until_ms),
        )
    }
    return caller.link("diff", type=after.profile_type.id, **sides)
