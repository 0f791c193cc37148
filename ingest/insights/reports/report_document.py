"""Builds the document of a report: a summary, a section per change, then the cost breakdown."""

import math
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, tzinfo
from typing import Final

from ingest.insights.findings.briefs import brief_cause, brief_change
from ingest.insights.findings.findings import call_table, difference, explore, per_call
from ingest.insights.releases.analysis.call_changes import HandlerChange
from ingest.insights.releases.analysis.comparison import ChangeKind, ComparisonVerdict
from ingest.insights.reports.comparison_document import SHARES, comparison_section, comparison_summary, source_location
from ingest.insights.reports.document import Column, Content, Document, Figure, Section, Text, table
from ingest.insights.reports.pictures import Chart, Tick, flames, tick
from ingest.insights.reports.report import Event, Report
from ingest.insights.reports.wording import Style, change, format_time, length, number
from ingest.insights.service_stats.call_costs import CallTable
from ingest.insights.service_stats.services import total_cores
from ingest.insights.service_stats.usage import Period, Steps, Usage, sum_steps
from ingest.profiles.calls import Handler
from ingest.profiles.exports.frames import frames
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.types import Selection
from phlareweb.common.calls.rows import MEAN_TITLES, ROUGH_NOTE
from phlareweb.common.profiles.call_sites import is_own_file
from phlareweb.common.text.units import counted, quantity, share
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_WEEK

_MAX_SERVICES: Final = 50
_MAX_FUNCTIONS: Final = 10
_MAX_HANDLERS: Final = 20
#: Maximum number of changes or names in a summary.
_MAX_LISTED: Final = 5
#: Maximum number of routes and tasks that the summary names for one change.
_MAX_SUMMARIZED: Final = 3
#: The report warns if its figures cover less than this fraction of the requested period.
_NEARLY_ALL: Final = 0.98
#: Candidate tick intervals. The shortest that gives at most ``_MAX_TICKS`` ticks is used.
_TICK_MS: Final = (
    *(60_000 * minutes for minutes in (1, 5, 10, 30, 60, 180, 360, 720)),
    MS_PER_DAY,
    2 * MS_PER_DAY,
    MS_PER_WEEK,
    2 * MS_PER_WEEK,
)
_MAX_TICKS: Final = 7
_COST: Final = (Column("Cores", "number"), Column("Share", "number"), Column("Cost", "number"))
_CHANGES: Final = (Column("Route or task", "name"), Column("Change", "number"), Column("Cause"))
_CORES: Final = (
    "Cores are CPU time divided by the time from the first profile to the last, of one service or of all together. "
    "The shares, costs and changes of services are those of their CPU time."
)


def report_document(report: Report, style: Style) -> Document:
    """Return the document of a report."""
    name = style.service(report.service) if report.service else "All services"
    requested, period = report.asked, report.period
    subject = re.sub(r"[^A-Za-z0-9_-]+", "-", report.service)[:60].strip("-")
    document = Document(
        title=f"{name}: {'a week' if requested.length_ms == MS_PER_WEEK else length(requested.length_ms)}",
        subtitle=style.span(requested.from_ms, requested.until_ms)
        + (f" · only {style.escape(selector_text(report.matchers))}" if report.matchers else "")
        + (f" · tenant {style.escape(style.tenant)}" if style.tenant else ""),
        file_name="-".join(filter(None, ("report", subject, format_time(requested.until_ms, "%Y-%m-%d", style.zone)))),
    )
    if not report.services:
        return replace(document, summary=["There are no CPU profiles in this period."])
    caused = [event for event in report.events if event.added_cores is not None]
    sections = [
        *(_change(event, report, style) for event in report.events if _has_section(event)),
        _others(report, style),
    ]
    sections.append(_handlers(report, report.calls, style) if report.calls and report.calls.rows else None)
    sections.append(_functions(report, report.graph, style) if report.graph is not None else None)
    sections.append(None if report.service else _services(report, style))
    price = f"Costs are calculated from CPU time at {style.price:g} per core hour." if style.price else ""
    return replace(
        document,
        summary=list(_summary(report, caused, style)),
        warnings=list(_warnings(report, style)),
        figures=list(_figures(report, style)),
        chart=_chart(
            report.line,
            report.before,
            period,
            _marks(caused, period, style, with_service=not report.service),
            style.zone,
        ),
        sections=[section for section in sections if section is not None],
        footnotes=list(filter(None, (_CORES, price, SHARES))),
    )


def _summary(report: Report, caused: Sequence[Event], style: Style) -> Iterator[str]:
    for event in caused[:_MAX_LISTED]:
        where = ""
        cause = next((found for found in event.explanation.functions if found.is_cause), None)
        lines = event.explanation.lines.get(cause.function, ()) if cause is not None else ()
        # The sentences about routes and tasks name lines of the application, which say more than one of a library.
        if cause is not None and lines and (is_own_file(lines[0].file) or not event.explanation.found.handlers):
            where = f" {'It was at' if cause.change is ChangeKind.GONE else 'See'} {source_location(lines[0], style)}."
        result = f"{_brief_result(event, style)} {_cost(event, style)}"
        yield f"{_title(event, style)}: {result}{where}{_rollback(event, style)}"
    if len(caused) > _MAX_LISTED:
        yield f"Not listed: {counted(len(caused) - _MAX_LISTED, 'more change')} with a known cause."
    unpriced = [event for event in report.events if event.added_cores is None]
    listed = [event for event in unpriced if event.of.release is None or event.explanation.found.handlers]
    for event in listed[: max(0, _MAX_LISTED - len(caused))]:
        yield f"{_title(event, style)}. {_brief_result(event, style)}"
    releases = [event for event in unpriced if event.of.release is not None and not event.explanation.found.handlers]
    if unsure := sum(release.explanation.found.verdict is ComparisonVerdict.UNSURE for release in releases):
        yield f"{counted(unsure, 'release')} could not be compared."
    if same := len(releases) - unsure:
        yield f"{counted(same, 'other release' if caused else 'release')} made no function slower or faster by itself."
    if not report.events and not report.not_compared:
        is_known = report.before is not None
        yield "No new release was seen" + (", and no service uses clearly more than before." if is_known else ".")


def _has_section(event: Event) -> bool:
    return event.added_cores is not None or bool(event.explanation.found.handlers)


def _brief_result(event: Event, style: Style) -> str:
    """Return the result of a comparison for the summary. Its section has the causes of all routes and tasks."""
    if not (changes := event.explanation.found.handlers):
        return comparison_summary(event.explanation, style)
    named = []
    for changed in changes[:_MAX_SUMMARIZED]:
        name, figures, _ = _change_row(changed, style)
        position = changed.cause.site.position if changed.cause else ""
        named.append(f"{name} {figures}{position and f' at {style.escape(position)}'}")
    more = f"; {counted(len(rest), 'other handler')} changed too" if (rest := changes[_MAX_SUMMARIZED:]) else ""
    return f"{'; '.join(named)}{more}."


def _change_row(changed: HandlerChange, style: Style) -> tuple[str, str, str]:
    name = style.escape(changed.handler.title) if changed.handler.name else "All calls"
    return name, brief_change(changed), style.escape(brief_cause(changed.cause))


def _warnings(report: Report, style: Style) -> Iterator[str]:
    period = report.profiled
    if period.length_ms < _NEARLY_ALL * report.asked.length_ms:
        when = style.span(period.from_ms, period.until_ms)
        yield f"Profiles cover only {length(period.length_ms)}: {when}. All figures refer to that interval."
    if report.not_compared:
        advice = "Choose a shorter period." if report.service else "Choose one service or a shorter period."
        yield f"{counted(report.not_compared, 'more possible change')} could not be compared. {advice}"
    yield from (f"Some data is missing: {style.escape(failure)}" for failure in report.failures)


def _figures(report: Report, style: Style) -> Iterator[Figure]:
    cores, before, length_ms = report.cores, report.cores_before, report.profiled.length_ms
    yield Figure(
        "Cores",
        number(cores),
        ""
        if before is None
        else f"{change(cores, before)} compared with the previous {length(report.period.length_ms)}",
    )
    yield Figure("Core hours", number(cores * length_ms / MS_PER_HOUR), f"in {length(length_ms)}")
    if style.price:
        yield Figure("Cost", style.money(cores, length_ms), f"in {length(length_ms)}")
    if not report.service:
        yield Figure("Services", str(len(report.services)), "with CPU profiles")
    elif report.service in report.memory:
        yield Figure("Memory in use", quantity(round(report.memory[report.service]), "bytes"), "on average")


def _title(event: Event, style: Style) -> str:
    usage, release = event.of.usage, event.of.release
    if release is not None:
        return f"{style.service(usage.name)} {style.escape(release.value)}"
    before = usage.baseline.cores if usage.baseline else 0.0
    return f"{style.service(usage.name)} uses {number(usage.cores)} cores, up from {number(before)}"


def _cost(event: Event, style: Style) -> str:
    cores = event.added_cores or 0.0
    money = f", which cost {style.money(cores, MS_PER_WEEK)} per week" if style.price else ""
    return f"At equal load that {'adds' if cores > 0 else 'saves'} {number(cores)} cores{money}."


def _rollback(event: Event, style: Style) -> str:
    """Return a sentence to append if the release has stopped and its predecessor runs, or else an empty string.

    A release that was replaced by a newer one gets no such sentence, because its change may still be in effect.
    """
    usage, release = event.of.usage, event.of.release
    if release is None or usage.service.current.value != release.before:
        return ""
    has_stopped = math.isnan(usage.by_release[release.value][-1])
    return f" The service later returned to {style.escape(release.before)}." if has_stopped else ""


def _since(event: Event, period: Period, style: Style) -> str:
    release = event.of.release
    if release is None:
        when = style.span(event.of.right.start_ms, event.of.right.until_ms)
        # A release late in the previous period can explain a rise, because it runs throughout this one.
        earlier = event.of.usage.releases(period.before.from_ms)
        last = max(earlier, key=lambda release: release.first_seen_ms, default=None)
        began = "No new release was seen"
        if last is not None:
            began = f"Its last release, {style.escape(last.value)}, began {style.time(last.first_seen_ms)}"
        return f"{began}. The comparison is between {when} and the same interval {length(period.length_ms)} earlier."
    about = "about " if period.step_ms > 60_000 else ""
    return f"This release replaced {style.escape(release.before)} at {about}{style.time(release.first_seen_ms)}."


def _change(event: Event, report: Report, style: Style) -> Section:
    usage, release, period = event.of.usage, event.of.release, report.period
    names = ("Before", "After") if release is None else (style.escape(release.before), style.escape(release.value))
    section = comparison_section(_title(event, style), event.explanation, names, style, event.of.cores)
    is_drawn = section.flames and not report.service
    changes = event.explanation.found.handlers or ()
    sentences = [_since(event, period, style) + _rollback(event, style)]
    if event.added_cores is not None:
        sentences.append(_cost(event, style))
    if rest := changes[_MAX_HANDLERS:]:
        sentences.append(f"Not listed: {counted(len(rest), 'other handler')} that changed less.")
    return replace(
        section,
        lead="" if changes else section.lead,
        changes=table(_CHANGES, [_change_row(changed, style) for changed in changes[:_MAX_HANDLERS]]),
        sentences=sentences,
        chart=_chart(
            usage.line,
            usage.baseline.line if usage.baseline else None,
            period,
            _marks([event], period, style),
            style.zone,
        )
        if is_drawn
        else None,
    )


def _others(report: Report, style: Style) -> Section | None:
    rows: list[list[Content]] = [
        [
            Text(_title(event, style), style.url(difference(event.explanation.left, event.explanation.right))),
            _since(event, report.period, style),
            comparison_summary(event.explanation, style),
        ]
        for event in report.events
        if not _has_section(event)
    ]
    found = table((Column("What", "name"), Column("When"), Column("Result")), rows)
    return None if found is None else Section("Other comparisons", table=found)


def _services(report: Report, style: Style) -> Section:
    all_ns, is_comparable = sum(usage.service.cpu_ns for usage in report.services), report.before is not None

    def cost(usages: Sequence[Usage]) -> list[str]:
        services = [usage.service for usage in usages]
        part = sum(service.cpu_ns for service in services) / (all_ns or 1)
        money = style.money(part * report.cores, report.profiled.length_ms)
        return [number(total_cores(services)), f"{100 * part:.1f} %", money]

    def changed(usage: Usage) -> str:
        if usage.baseline is not None:
            return change(usage.service.cpu_ns, usage.baseline.service.cpu_ns)
        return "new" if is_comparable and usage.earlier is None else ""

    rows: list[list[Content]] = [
        [
            Text(style.service(service.name), style.url(explore(_selection(report, service)))),
            Chart(service.line),
            *cost([service]),
            changed(service),
            quantity(round(report.memory[service.name]), "bytes") if service.name in report.memory else "",
            style.escape(service.service.current.value),
        ]
        for service in report.services[:_MAX_SERVICES]
    ]
    if rest := report.services[_MAX_SERVICES:]:
        line = sum_steps([event.line for event in rest])
        rows.append([counted(len(rest), "more service"), Chart(line), *cost(rest), "", "", ""])
    more = Column("Change", "number"), Column("Memory", "number"), Column("Release")
    names = [style.service(service) for service in report.without_cpu]
    listed = ", ".join(names[:_MAX_LISTED]) + (f" and {len(names) - _MAX_LISTED} more" if names[_MAX_LISTED:] else "")
    return Section(
        "What services take",
        sentences=[f"These services are not counted, because they send no CPU profiles: {listed}."] if names else [],
        table=table((Column("Service", "name"), Column("Over time", "chart"), *_COST, *more), rows),
    )


def _handlers(report: Report, calls: CallTable, style: Style) -> Section:
    selection, listed = _selection(report, report.services[0]), calls.rows[:_MAX_HANDLERS]

    def link(handler: Handler) -> str:
        return style.url(per_call(replace(selection, matchers=(*selection.matchers, *handler.matchers))))

    rows: list[list[Content]] = [
        [Text(style.escape(event.title), link(Handler(*event.key))), *event.figures, event.change_text]
        for event in listed
    ]
    release = calls.release
    changed = "" if release is None else f"From {style.escape(release.before)} to {style.escape(release.value)}"
    figures = (Column(title[0].upper() + title[1:], "number") for title in ("calls per second", *MEAN_TITLES))
    sentences = ["CPU time, waiting and queries are means per call.", *map(style.escape, calls.notes)]
    if any(event.is_rough for event in listed):
        sentences.append(ROUGH_NOTE)
    if rest := len(calls.rows) - len(listed):
        sentences.append(f"Not listed: {counted(rest, 'other handler')} with less CPU time.")
    return Section(
        "Cost of routes and tasks",
        sentences=sentences,
        table=table((Column("Route or task", "name"), *figures, Column(changed)), rows),
        link=Text("Open the table", url) if (url := style.url(call_table(selection))) else None,
    )


def _functions(report: Report, graph: FlameGraph, style: Style) -> Section:
    usage = report.services[0]
    selection, own = _selection(report, usage), Counter[str]()
    unsampled = usage.service.script.unsampled_by_frame
    total_ns = graph.total + unsampled.total()
    for frame in frames(graph):
        own[frame.name] += frame.own
    if graph.hidden:
        own["other"] -= graph.hidden  # "other" holds truncated frames and is not a function

    def cost(time_ns: int) -> list[str]:
        cores = usage.cores * time_ns / total_ns
        return [number(cores), share(time_ns, total_ns), style.money(cores, usage.service.run_ms)]

    ranked = (own + unsampled).most_common()
    rows: list[list[Content]] = [
        [Text(style.escape(name), style.url(explore(selection, function=name)) if name in own else ""), *cost(time_ns)]
        for name, time_ns in ranked[:_MAX_FUNCTIONS]
    ]
    if rest := ranked[_MAX_FUNCTIONS:]:
        rows.append([counted(len(rest), "more function"), *cost(sum(time_ns for _, time_ns in rest))])
    cut = [
        f"Frames too small for the flame graph make up {share(graph.hidden, total_ns)} and are not attributed "
        "to any function."
    ]
    return Section(
        "What functions take",
        sentences=["Self time only, excluding callees.", *(cut if graph.hidden else ())],
        table=table((Column("Function", "name"), *_COST), rows),
        flames=[flames(graph, "The whole period", {}, style.escape)] if graph.total > 0 else [],
    )


def _selection(report: Report, usage: Usage) -> Selection:
    matchers, period = (Matcher(LABEL_SERVICE_NAME, "=", usage.name), *report.matchers), report.period
    return Selection((report.tenant,), matchers, usage.cpu_type, period.from_ms, period.until_ms - 1)


def _chart(line: Steps, before: Steps | None, period: Period, marks: Sequence[Tick], zone: tzinfo) -> Chart:
    chart = Chart(line, before, marks=marks)
    dashed = "" if chart.before is None else f"; the dashed line shows the previous {length(period.length_ms)}"
    every_ms = next((tick_ms for tick_ms in _TICK_MS if period.length_ms <= _MAX_TICKS * tick_ms), _TICK_MS[-1])
    form = "%H:%M" if every_ms < MS_PER_DAY else "%a %d" if every_ms == MS_PER_DAY else "%b %d"
    times = _round_times(period.from_ms, period.until_ms - every_ms // 2, every_ms, zone)
    ticks = [tick((time - period.from_ms) / period.length_ms, format_time(time, form, zone)) for time in times]
    return replace(chart, caption=f"Cores from 0 to {number(chart.top)}, times in {zone}{dashed}", ticks=ticks)


def _round_times(from_ms: int, until_ms: int, every_ms: int, zone: tzinfo) -> list[int]:
    """Return the timestamps in a range whose local time in ``zone`` is a multiple of ``every_ms``."""
    first_ms, last_ms = (
        round(datetime.fromtimestamp(time_ms / 1000, zone).replace(tzinfo=UTC).timestamp() * 1000)
        for time_ms in (from_ms, until_ms)
    )
    clocks = range(-(-first_ms // every_ms) * every_ms, last_ms, every_ms)
    times = {
        round(datetime.fromtimestamp(clock / 1000, UTC).replace(tzinfo=zone).timestamp() * 1000) for clock in clocks
    }
    return sorted(time for time in times if from_ms <= time < until_ms)


def _marks(events: Sequence[Event], period: Period, style: Style, with_service: bool = False) -> list[Tick]:
    return [
        tick(
            (release.first_seen_ms - period.from_ms) / period.length_ms,
            _title(event, style) if with_service else style.escape(release.value),
        )
        for event in events[:_MAX_LISTED]
        if (release := event.of.release) is not None
    ]
