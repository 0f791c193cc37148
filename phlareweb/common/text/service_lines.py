"""Words the documents of findings, endpoints and lines, for ``phlare``, MCP and the summary of ``phlare run``.

The lines contain names from profiles, which the caller must escape.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from phlareweb.common.text.units import counted, quantity, share, shown_ns
from phlareweb.common.time_units import NS_PER_MS

#: The title of the row of the work outside calls, and the value of ``show`` with which a service's page has its lines.
OUTSIDE_CALLS: Final = "[outside calls]"
SHOW_OUTSIDE: Final = "outside"
#: The title of the handlers of requests without a route.
BY_HANDLER: Final = "shares of the duration by handler, the outermost function that differs"
#: The name of a row's overlap, which documents have as a negative part.
IN_PARALLEL: Final = "in parallel"

_Document = Mapping[str, Any]
#: The fields that mark a time as uncertain, with that time.
_MARKS = {"has_few_samples": "mean_ns", "baseline_has_few_samples": "baseline_ns"}
_SHARE_MARKS = {"has_few_samples": "share", "baseline_has_few_samples": "baseline_share"}
_UNKNOWN: Final = "\N{EN DASH}"
#: A line's caller, callee, statement or destination is listed if it has this fraction of the endpoint's duration.
_MIN_CALLEE_FRACTION: Final = 0.05


class RowText(NamedTuple):
    """The wording of one row of a table of lines."""

    figure: str
    place: str
    parts: str
    source: str
    details: list[str]

    def lines(self) -> Iterator[str]:
        """Yield the row as plain text."""
        yield f"  {self.figure} {self.place}{': ' * bool(self.parts)}{self.parts}"
        if self.source:
            yield f"      | {self.source}"
        yield from (f"      {detail}" for detail in self.details)


def finding_lines(document: _Document, service: str) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/attention``, for one service or for all."""
    findings = [finding for finding in document["findings"] if service in ("", finding.get("service", service))]
    shown = [finding for finding in findings if not (finding["is_aside"] or finding["is_silenced"])]
    yield from document["unknown"]
    yield from _incident_lines(document, service)
    for finding in shown:
        preposition = "last at" if finding["kind"] == "death" else "since"
        since = f" ({preposition} {_time(finding['since_ms'])})" if finding["since_ms"] else ""
        yield " ".join(filter(None, (f"{finding['kind']}{since}:", finding["text"], finding["advice"])))
    if not shown:
        is_known = document["judged_ms"] and not document["unknown"]
        yield "Nothing needs attention." if is_known else "No findings, but not all profiles have been analysed."
    if hidden := len(findings) - len(shown):
        yield f"{counted(hidden, 'finding')} silenced or dismissed."
    yield from (waiting["text"] for waiting in document["waiting"] if service in ("", waiting["service"]))


def history_lines(document: _Document, service: str) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/incidents``, for one service or for all."""
    yield from list(_incident_lines(document, service)) or ["No incidents in this time range."]
    if document["is_truncated"]:
        yield f"Only the latest {len(document['incidents'])} incidents were read. Narrow the range for more."


def _incident_lines(document: _Document, service: str) -> Iterator[str]:
    for incident in document["incidents"]:
        if not service or service in incident["services"]:
            state = f" (ended {_time(incident['ended_ms'])})" if incident["ended_ms"] else ""
            yield f"incident{' (silenced)' if incident['is_silenced'] else state}: {incident['text']}"


def endpoint_lines(document: _Document) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/endpoints``."""
    yield from _heading(document)
    for endpoint in document["endpoints"]:
        kind = f" ({endpoint['kind'].replace('_', ' ')})" if endpoint["kind"] else ""
        yield f"{endpoint['title']}{kind}: {call_figures(endpoint['calls'], endpoint['baseline_calls'])}"
    if not document["endpoints"]:
        yield "No calls were counted."
    if outside := document["outside_calls"]:
        yield _outside_figures(outside)


def line_table_lines(document: _Document) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/lines``."""
    yield from _heading(document)
    if outside := document.get("outside_calls"):
        yield from _outside_lines(outside)
        return
    yield f"{document['title']}: {call_figures(document['calls'], document['baseline_calls'])}"
    if outlier := document["outlier"]:
        means = f"{_duration(outlier['mean_ns'])}, and all others {_duration(outlier['others_ns'])}"
        yield f"The {outlier['label']} {outlier['value']} is slower: its calls last {means}."
    has_baseline = bool(document["baseline_calls"])
    handlers, inclusive = document["handlers"], document["inclusive_lines"]
    if handlers:
        yield f"{BY_HANDLER.capitalize()}:"
        yield from (text for handler in handlers for text in share_row(handler).lines())
    # These come first, because MCP cuts a long result at its end.
    if inclusive:
        yield "Lines with all the code that they call (inclusive):"
        for line in inclusive:
            yield from RowText(_format_comparison(line, has_baseline), _place(line), "", line["text"], []).lines()
    if handlers or inclusive:
        yield "Lines by their own time, libraries included:"
    for line in document["lines"]:
        yield from time_row(line, document["calls"]["duration_ns"], has_baseline).lines()
    yield from _few_samples_note([*handlers, *inclusive, *document["lines"]])


def time_row(line: _Document, duration_ns: float, has_baseline: bool = False) -> RowText:
    """Word a line's part of a call that lasts ``duration_ns``."""
    parts = list(map(_part, line["parts"]))
    parts += [_operations(line["queries"], "query", "queries")] if line["queries"] else []
    if outgoing := line["outgoing_calls"]:
        parts.append(_operations(outgoing, "outgoing call", "outgoing calls"))
    details = [f"grew in the upgrade {line['upgrade']}"] if line.get("upgrade") else []
    details += _library_call(line)
    callees = [callee for callee in line["callees"] if callee.get("count") or _adds_to(line["library_call"], callee)]
    for prefix, neighbors in (("", callees), ("called from ", line.get("callers", ()))):
        for neighbor in neighbors:
            is_large = max(neighbor["mean_ns"] or 0, neighbor["baseline_ns"] or 0) >= _MIN_CALLEE_FRACTION * duration_ns
            if is_large or neighbor.get("failure_rate"):  # calls that fail at once take no time, but matter
                name = neighbor.get("title", neighbor["name"])
                details.append(f"{_format_comparison(neighbor, has_baseline)} {prefix}{name}{_usage(neighbor)}")
    for other in line.get("meanwhile", ()):
        if other["mean_ns"] >= _MIN_CALLEE_FRACTION * duration_ns:
            details.append(f"meanwhile {_duration(other['mean_ns'])} in {other['name']}")
    return RowText(_format_comparison(line, has_baseline), _place(line), ", ".join(parts), line["text"], details)


def _part(part: _Document) -> str:
    return f"{IN_PARALLEL if part['mean_ns'] < 0 else part['name']} {_duration(abs(part['mean_ns']))}"


def _library_call(line: _Document) -> list[str]:
    return [f"in {line['library_call']}"] if line["library_call"] else []


def _adds_to(library_call: str, callee: _Document) -> bool:
    """Return whether an innermost function says more than the library call. Those of an import do not."""
    return callee.get("title") != library_call and not library_call.startswith("import ")


def share_row(line: _Document, has_baseline: bool = False) -> RowText:
    """Word a line's share of some CPU time."""
    now, before = (
        _UNKNOWN if line[field] is None else "~" * line[mark] + _percent(line[field])
        for mark, field in _SHARE_MARKS.items()
    )
    return RowText(
        f"{now} (was {before})" if has_baseline else now, _place(line), "", line["text"], _library_call(line)
    )


def size_row(line: _Document) -> RowText:
    """Word the memory that a line holds."""
    return RowText(quantity(round(line["bytes"]), "bytes"), _place(line), "", line["text"], _library_call(line))


def _outside_lines(outside: _Document) -> Iterator[str]:
    yield f"{_outside_figures(outside)}. Its lines, by share of that time:"
    for line in outside["lines"]:
        yield from share_row(line, outside["baseline_share"] is not None).lines()
    yield from _few_samples_note(outside["lines"])


def _outside_figures(outside: _Document) -> str:
    was = "" if outside["baseline_share"] is None else f" (was {_percent(outside['baseline_share'])})"
    return f"{OUTSIDE_CALLS}: {_percent(outside['share'])}{was} of the CPU time, {_duration(outside['cpu_ns'])}"


def _place(line: _Document) -> str:
    position = file_name(line["file"]) + (f":{line['line']}" if line["line"] else "")
    return f"{line['function']} ({position})" if line["line"] or position.endswith(".py") else str(line["function"])


def file_name(path: str) -> str:
    """Return the base name of a file, with its package if that alone says which module it is."""
    parts = path.split("/")
    return "/".join(parts[-2:] if parts[-1] in ("__init__.py", "__main__.py") else parts[-1:])


def _few_samples_note(lines: Sequence[_Document]) -> Iterator[str]:
    if any(line.get(mark) for line in lines for mark in _MARKS):
        yield "~ marks a figure that rests on fewer than ten samples, and may be far off. A longer time range has more."


def stall_sentences(stalls: int, mean_ns: float, fraction: float, cause: str) -> tuple[str, str, str]:
    """Return how much an event loop stalled, the cause, and the effect on other calls."""
    amount = f"{stalls} times for {_duration(mean_ns)} on average, up to {_percent(fraction)} of a process's time"
    effect = "Other calls on that loop wait meanwhile, at their own await or before they are counted."
    return f"The event loop stalled {amount}.", cause, effect


def _heading(document: _Document) -> Iterator[str]:
    subject = " ".join(filter(None, (document["service"], document["release"])))
    against = f", against {document['baseline']}" if document["baseline"] else ""
    yield f"{subject}, {_time(document['from_ms'])} to {_time(document['until_ms'])}{against}"
    if warning := document["baseline_warning"]:
        yield warning
    if stalls := document["stalls"]:
        yield " ".join(filter(None, stall_sentences(*map(stalls.get, ("stalls", "mean_ns", "fraction", "cause")))))


def _usage(callee: _Document) -> str:
    """Return how often a statement or destination is used per call, and how often that fails."""
    count, rate = callee.get("count"), callee.get("failure_rate")
    failed = f", {_percent(rate)} of them failed" if rate else ""
    return f": {_operations(count, 'time', 'times')} per call{failed}" if count else ""


def _operations(count: float, singular: str, plural: str) -> str:
    return f"{_number(count)} {singular if _number(count) == '1' else plural}"


def _number(mean: float) -> str:
    return f"{mean:.3g}" if mean < 100 else f"{mean:.0f}"


def _percent(fraction: float) -> str:
    return share(round(fraction * 10**9), 10**9)


def call_figures(calls: _Document, baseline: _Document | None) -> str:
    """Word the number of calls, their durations, failures and queries."""

    def texts(side: _Document) -> dict[str, str]:
        rate, queries = side["failure_rate"], side["queries"]
        return {
            "calls": str(round(side["count"])),
            "mean": _duration(side["duration_ns"]),
            "p95": _duration(side["p95_ns"]),
            **({} if calls.get("queue_ns") is None else {"in the queue": _duration(side["queue_ns"])}),
            **({} if calls.get("first_byte_ns") is None else {"first byte": _duration(side["first_byte_ns"])}),
            "failed": _UNKNOWN if rate is None else _percent(rate),
            "queries": _UNKNOWN if queries is None else _number(queries),
        }

    now, before = texts(calls), texts(baseline) if baseline else {}
    return ", ".join(
        f"{name} {text}" + (f" (was {before[name]})" if before.get(name, text) != text else "")
        for name, text in now.items()
    )


def _format_comparison(times: _Document, has_baseline: bool) -> str:
    now, before = ("~" * times.get(mark, False) + _duration(times[field]) for mark, field in _MARKS.items())
    return f"{now} (was {before})" if has_baseline else now


def _duration(time_ns: float | None) -> str:
    return _UNKNOWN if time_ns is None else quantity(round(time_ns), "nanoseconds")


def _time(time_ms: int) -> str:
    return f"{shown_ns(time_ms * NS_PER_MS)} UTC"
