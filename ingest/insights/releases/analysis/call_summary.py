"""Describes the changes of routes and tasks in words."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from ingest.insights.releases.analysis.call_changes import (
    Cause,
    DiscountedChange,
    HandlerChange,
    UncomparedHandler,
    UndecidedChange,
)
from ingest.insights.releases.analysis.code_lines import IMPORT
from ingest.insights.releases.analysis.comparison import FunctionCost
from ingest.insights.releases.analysis.growth import Growth, library_name
from ingest.insights.releases.analysis.upgrades import upgrade_lead
from ingest.profiles.calls import LABEL_TASK, Handler
from ingest.text.chat_text import Escape
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from phlareweb.common.profiles.call_sites import MODULE, NO_SITE, CallSite
from phlareweb.common.text.units import counted, quantity
from phlareweb.common.time_units import NS_PER_MS, NS_PER_SECOND

#: Maximum number of handlers that one sentence names.
_MAX_NAMED: Final = 5
_TIME_LEADS: Final = {Measure.DURATION: "It waits in", Measure.CPU: "The CPU time grew most in"}


def describe_handler(
    change: HandlerChange, release: str = "", escape: Escape = str, first: Measure | None = None
) -> str:
    """Describe how a route or task changed, beginning with the measure ``first``, and name the responsible lines."""
    noun = "run" if change.handler.label == LABEL_TASK else "request" if change.handler.name else "call"
    subject, since = (
        escape(change.handler.title) if change.handler.name else "The service",
        release and f" since {release}",
    )
    if change.is_new:
        subject, since = f"{subject} is new{release and f' in {release}'} and", ""
    sentences: list[str] = []
    for measure in sorted(_describe_measures(change), key=lambda measure: measure is not first):
        now, was, more = _clause(change, measure, noun, escape)
        scope = (
            "" if sentences else since if MEASURE_TABLE[measure].kind is MeasureKind.OUTCOME else f" per {noun}{since}"
        )
        sentences.append(
            f"{'It' if sentences else subject} {now}{scope}{'' if change.is_new else f', was {was}'}{more}."
        )
    for measure, cause in _time_causes(change):
        lead = "Its most expensive code is" if change.is_new else _TIME_LEADS[measure]
        called = _callee(cause.detail, escape)
        caller = f", when called from {_code(cause.caller, escape)}" if cause.caller else ""
        sentences.append(f"{lead} {_code(cause.site, escape)}{called}{caller}.")
    sentences += (_describe_growth(growth, measure, noun, escape) for measure, growth in _growths(change))
    if warm_up_calls := change.left.warm_up_calls + change.right.warm_up_calls:
        sentences.append(f"The means leave out {warm_up_calls} warm-up {noun}{'s' * (warm_up_calls > 1)}.")
    return " ".join(sentences)


def described_functions(change: HandlerChange) -> list[str]:
    """Return the functions that :func:`describe_handler` names as causes, in the same order."""
    sites = [cause.site for _, cause in _time_causes(change)] + [growth.origin.site for _, growth in _growths(change)]
    return [_function_name(site) for site in sites if not _is_template(site) and site.function != MODULE]


def describe_cost(cost: FunctionCost, escape: Escape) -> str:
    """Describe what a function costs in the handlers that run it."""
    noun = "call" if any(handler.label == LABEL_TASK for handler in cost.handlers) else "request"
    now, was = _times(cost.right_ns, cost.left_ns)
    scope = f"in every {noun}" if cost.is_everywhere else f"per {noun}"
    source = f", from {_code(cost.site, escape)}" if cost.site else ""
    where = "" if cost.is_everywhere else f", in {_format_list(cost.handlers, escape)}"
    return f"It takes {now} of CPU {scope}, was {was}{source}{where}."


def describe_uncompared(skipped: Iterable[UncomparedHandler], escape: Escape) -> Iterator[str]:
    """Yield one sentence for each reason why handlers were not compared."""
    by_reason: dict[str, list[Handler]] = defaultdict(list)
    for handler, reason in skipped:
        by_reason[reason].append(handler)
    for reason, handlers in by_reason.items():
        yield f"Not compared ({reason}): {_format_list(handlers, escape)}."


def describe_discounted(changes: Sequence[DiscountedChange], escape: Escape) -> Iterator[str]:
    """Yield one line for each reason why large increases do not count, with the figures of its first increase."""
    by_reason: dict[str, list[DiscountedChange]] = defaultdict(list)
    for change in changes:
        by_reason[change.reason].append(change)
    for reason, (first, *others) in by_reason.items():
        now, was = _times(first.right_ns, first.left_ns)
        subject = escape(first.handler.title) if first.handler.name else "The service"
        more = f" The same goes for {_format_list([other.handler for other in others], escape)}." if others else ""
        predicate = MEASURE_TABLE[first.measure].phrase.format(mean=now)
        yield f"{subject} {predicate}, was {was}. That does not count, because {reason}.{more}"


def describe_undecided(changes: Sequence[UndecidedChange], escape: Escape) -> Iterator[str]:
    """Yield one line for each of the first changes, one for the others, and one for the handlers that are gone."""
    called = [change for change in changes if change.right_calls]
    for handler, measure, before, after, left_calls, right_calls in called[:_MAX_NAMED]:
        subject = escape(handler.title) if handler.name else "The service"
        now, was = _figures(measure, after, before)
        predicate = f"{_predicate(measure, now, 'call')} ({counted(right_calls, 'call')})"
        if left_calls:
            yield f"Undecided: {subject} {predicate}, was {was} ({counted(left_calls, 'call')})."
        else:
            yield f"Undecided: {subject} is new, and {predicate}."
    if others := [change.handler for change in called[_MAX_NAMED:]]:
        yield f"Also undecided: {_format_list(others, escape)}."
    if gone := [change.handler for change in changes if not change.right_calls]:
        yield f"Undecided: much of the baseline's work is no longer called: {_format_list(gone, escape)}."


def _figures(measure: Measure, now: float, was: float) -> tuple[str, str]:
    """Format a measure's new and old mean."""
    match MEASURE_TABLE[measure].kind:
        case MeasureKind.OUTCOME:
            return f"{_number(100 * now)} %", f"{_number(100 * was)} %"
        case MeasureKind.COUNT:
            return _number(now), _number(was)
        case _:
            return _times(now, was)


def _predicate(measure: Measure, mean: str, noun: str) -> str:
    endings = {"s": "", "ies": "y"} if mean == "1" else {"s": "s", "ies": "ies"}
    return MEASURE_TABLE[measure].phrase.format(mean=mean, calls=f"{noun}s", **endings)


def _describe_measures(change: HandlerChange) -> list[Measure]:
    """Return the measures that changed, those that grew first, without a duration that only repeats the CPU time."""
    added_ns = change.right.mean(Measure.DURATION) - change.left.mean(Measure.DURATION)
    repeats = (
        Measure.CPU in change.sizes
        and 0 < added_ns / (change.right.mean(Measure.CPU) - change.left.mean(Measure.CPU)) < 2
    )
    measures = (measure for measure in change.signs if not (repeats and measure is Measure.DURATION))
    return sorted(measures, key=lambda measure: -change.signs[measure])


def _clause(change: HandlerChange, measure: Measure, noun: str, escape: Escape) -> tuple[str, str, str]:
    """Return the predicate with the new value, the old value, and further details."""
    left, right, cause, info = change.left, change.right, change.causes.get(measure), MEASURE_TABLE[measure]
    more = f", from {escape(cause.site.position)}" if cause and cause.site.position else ""
    more += f" via {escape(cause.caller.position)}" if cause and cause.caller else ""
    now, was = _figures(measure, right.mean(measure), left.mean(measure))
    match info.kind:
        case MeasureKind.OUTCOME:
            more = f": {escape(cause.detail)}{more}" if cause else ""
        case MeasureKind.DURATION:
            pairs = ("median", right.median_ns, left.median_ns), ("p95", right.p95_ns, left.p95_ns)
            more = "; ".join(f"{name} {', was '.join(_times(new, old))}" for name, new, old in pairs if new and old)
            more = more and f" ({more})"
        case MeasureKind.CPU:
            more = ""
    return _predicate(measure, now, noun), was, more


def _time_causes(change: HandlerChange) -> Iterator[tuple[Measure, Cause]]:
    """Yield the lines that add waiting or CPU time, except those that are named for their operations."""
    named = {
        cause.site
        for measure, cause in change.causes.items()
        if measure in measures_of(MeasureKind.COUNT, MeasureKind.WAIT)
    }
    for measure in _TIME_LEADS:
        if (cause := change.causes.get(measure)) and cause.site not in (*named, NO_SITE):
            named.add(cause.site)
            yield measure, cause


def _growths(change: HandlerChange) -> Iterator[tuple[Measure, Growth]]:
    """Yield the library functions that say more than the lines do."""
    named: set[CallSite] = set()
    lines = dict(_time_causes(change))
    has_upgrade = any(cause.growth and cause.growth.upgrade for cause in change.causes.values())
    for measure in measures_of(*MeasureKind):
        if (cause := change.causes.get(measure)) and (growth := cause.growth) and growth.origin.site not in named:
            deepest = growth.deepest.site
            called = IMPORT + deepest.module if deepest.function == MODULE else deepest.function
            is_deeper = measure in lines and called != cause.detail
            if growth.upgrade or (not has_upgrade and (cause.site == NO_SITE or is_deeper)):
                named.add(growth.origin.site)
                yield measure, growth


def _describe_growth(growth: Growth, measure: Measure, noun: str, escape: Escape) -> str:
    origin, deepest = growth.origin, growth.deepest
    subject = escape(_short_name(origin.site)) if growth.upgrade else _library_function(origin.site, escape)
    if MEASURE_TABLE[measure].kind is MeasureKind.COUNT:
        added = _number(origin.added) + MEASURE_TABLE[measure].suffix
    else:
        added = _times(origin.added, origin.added)[0] + " of CPU" * (measure is Measure.CPU)
    has_detail = deepest != origin and measure in _TIME_LEADS  # every query ends in the same function
    detail = f", mostly in {_library_function(deepest.site, escape)}" if has_detail else ""
    return f"{upgrade_lead(growth.upgrade, escape)}{subject} adds {added} per {noun}{detail}."


def _callee(detail: str, escape: Escape) -> str:
    verb = "imports" if detail.startswith(IMPORT) else "calls"
    return detail and f", which {verb} {escape(detail.removeprefix(IMPORT))}"


def _library_function(site: CallSite, escape: Escape) -> str:
    return escape(site.name if site.function == MODULE else f"{_short_name(site)} ({library_name(site)})")


def _short_name(site: CallSite) -> str:
    """Return a library function without the functions that it is nested in, of which factories have many."""
    return site.name.rpartition(".<locals>.")[2]


def _is_template(site: CallSite) -> bool:
    """Return whether a line belongs to a template, whose frame is named after its file."""
    return site.file.endswith(site.function) and "." in site.function


def _function_name(site: CallSite) -> str:
    """Return a line's function. A comprehension or lambda counts as the function around it."""
    return site.name.partition(".<locals>.<")[0]


def _code(site: CallSite, escape: Escape) -> str:
    return escape(site.position) if _is_template(site) else f"{escape(_function_name(site))} ({escape(site.position)})"


def _format_list(handlers: Sequence[Handler], escape: Escape) -> str:
    more = f" and {len(handlers) - _MAX_NAMED} more" if handlers[_MAX_NAMED:] else ""
    return ", ".join(escape(handler.title) if handler.name else "all calls" for handler in handlers[:_MAX_NAMED]) + more


def _times(now_ns: float, was_ns: float) -> tuple[str, str]:
    """Format two times in the same unit, which only the first one shows, unless just one of them reaches a second."""
    if min(now_ns, was_ns) < NS_PER_SECOND <= max(now_ns, was_ns):
        return quantity(round(now_ns), "nanoseconds"), quantity(round(was_ns), "nanoseconds")
    scale, unit = (NS_PER_SECOND, "s") if min(now_ns, was_ns) >= NS_PER_SECOND else (NS_PER_MS, "ms")
    now, was = now_ns / scale, was_ns / scale
    if 10 <= min(now, was) < 100 and 0.5 <= abs(now - was) < 5:  # whole numbers would distort the difference
        return f"{round(now, 1):g} {unit}", f"{round(was, 1):g}"
    return f"{_number(now)} {unit}", _number(was)


def _number(value: float) -> str:
    """Format a number with two significant digits, but never round away digits before the decimal point."""
    return f"{value:.0f}" if value >= 9.95 else f"{round(value, 3):.2g}"
