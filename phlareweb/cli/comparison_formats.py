"""Formats a comparison result as text for a terminal, Markdown for a pull request, or JUnit XML for CI.

Function names are untrusted input, so every format escapes them.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final
from xml.etree import ElementTree

from phlareweb.cli.output import printable, table
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind
from phlareweb.common.text.route_patterns import handler_title
from phlareweb.common.text.units import quantity

_MAX_ROWS: Final = 20
#: The measures that always have columns. Others get theirs if they changed for any route.
_USUAL_COLUMNS: Final = {Measure.CPU: "CPU", Measure.QUERIES: "queries"}
_PER_RUN: Final = ("base runs", "head runs", "base CPU per run", "head CPU per run", "base duration", "head duration")
_ALL: Final = "(all)"
_LOAD: Final = "Cannot tell a change of load from a regression."


@dataclass(frozen=True, slots=True)
class Limit:
    """The threshold at which a comparison fails."""

    sign: str  #: ``+`` for increases, ``-`` for decreases, empty for both
    points: float  #: percentage points

    def violations(self, result: Mapping[str, Any]) -> list[dict[str, Any]]:
        """Return the routes, tasks, functions and the process's memory that exceed the threshold.

        Only significant changes count, and the effect of a change in load is removed before the comparison with the
        threshold. A release that only crashed exceeds every threshold.
        """
        if result.get("crashes"):
            return [result["crashes"]]
        if result["verdict"] in ("equal", "load"):
            return []
        sides = {"+": {1}, "-": {-1}, "": {1, -1}}[self.sign]
        if result["verdict"] == "faster":  # the shares of all other functions have grown
            sides.discard(1)
        changes = [*result.get("handlers", ()), *(finding for finding in result["findings"] if finding["is_certain"])]
        changes += [result["memory"]] if result.get("memory") else []
        return [change for change in changes if any(side * _code_points(change) >= self.points for side in sides)]

    def __str__(self) -> str:
        return f"{self.sign}{self.points:g}pp"


def why_inconclusive(result: Mapping[str, Any], limit: Limit) -> str | None:
    """Return why a comparison cannot rule out a change that ``limit`` forbids, or None if it can."""
    if result["verdict"] == "load":
        return _LOAD
    if limit.sign == "+" and not result["may_be_worse"]:
        return None
    why_unsure: str = result["why_unsure"]
    return why_unsure if why_unsure or result["verdict"] == "unsure" else None


def as_text(result: Mapping[str, Any], _limit: Limit) -> str:
    """Return the summary, followed by tables of the routes, tasks and functions that changed."""
    lines = [printable(text) for text in (*_summary(result), result.get("upgrade_sentence"), *_remarks(result)) if text]
    if handlers := result.get("handlers", [])[:_MAX_ROWS]:
        head, costs = _costs(handlers)
        per_call = [[*cells, _title(handler) or _ALL] for handler, cells in zip(handlers, costs, strict=True)]
        lines += ["", table([*head, "route or task"], per_call, right=range(len(head)))]
    if scripts := result.get("scripts", [])[:_MAX_ROWS]:
        per_run = [[*_run_costs(script), script["name"]] for script in scripts]
        lines += ["", table([*_PER_RUN, "script"], per_run, right=range(len(_PER_RUN)))]
    listed = [finding for finding in result["findings"] if _is_listed(finding, result)]
    rows = [[*_numbers(finding), _why(finding), finding["function"]] for finding in listed[:_MAX_ROWS]]
    if rows:
        lines += ["", table(["base", "head", "points", "", "function"], rows, right=(0, 1, 2))]
    return "\n".join(lines)


def _is_listed(finding: Mapping[str, Any], result: Mapping[str, Any]) -> bool:
    """Beside verdicts on routes, a function is of interest only if the summary names it or no route covers it."""
    return (
        not result.get("per_call") or finding["function"] in result["named"] or finding.get("is_outside_calls", False)
    )


def as_markdown(result: Mapping[str, Any], limit: Limit) -> str:
    """Return the result as a Markdown comment for a pull request."""
    has_open_handlers = result.get("not_compared") or result.get("discounted") or result.get("undecided")
    is_open = result["verdict"] in ("unsure", "load") or result["why_unsure"] or has_open_handlers
    is_worse = result["verdict"] == "slower" or any(handler["points"] > 0 for handler in result.get("handlers", ()))
    passed = "❔" if is_open else "⚠️" if is_worse else "✅"
    mark = "❌" if limit.violations(result) else passed
    first, *others = result.get("lines") or [result["sentence"]]
    lead = f"{_LOAD} " if result["verdict"] == "load" else ""
    lines = [f"{mark} {lead}{_marked_sentence(first, result)}"]
    for text in filter(None, (*others, result.get("upgrade_sentence"))):
        lines += ["", _code(text)]
    for text in _remarks(result):
        lines += ["", _code(text) if has_open_handlers else printable(text)]
    if handlers := result.get("handlers", [])[:_MAX_ROWS]:
        head, costs = _costs(handlers)
        lines += ["", f"| route or task | {' | '.join(head)} |", f"| --- |{' ---: |' * len(head)}"]
        for handler, cells in zip(handlers, costs, strict=True):
            lines.append(f"| {' | '.join([_code(_title(handler)) if handler['name'] else _ALL, *cells])} |")
    if scripts := result.get("scripts", [])[:_MAX_ROWS]:
        lines += ["", f"| script | {' | '.join(_PER_RUN)} |", f"| --- |{' ---: |' * len(_PER_RUN)}"]
        lines += [f"| {' | '.join([_code(script['name']), *_run_costs(script)])} |" for script in scripts]
    certain = [finding for finding in result["findings"] if finding["is_certain"]][:_MAX_ROWS]
    if certain:
        lines += ["", "| function | base | head | points | |", "| --- | ---: | ---: | ---: | --- |"]
        lines += [
            f"| {' | '.join([_code(finding['function']), *_numbers(finding), _why(finding)])} |" for finding in certain
        ]
    return "\n".join(lines)


def as_junit(result: Mapping[str, Any], limit: Limit) -> str:
    """Return a JUnit report.

    One test case fails if the threshold is exceeded, and has an error if the comparison is inconclusive. Routes without
    a verdict are skipped.
    """
    exceeded = limit.violations(result)
    skipped = {_title(skip): skip for name in ("not_compared", "undecided") for skip in result.get(name, ())}.values()
    why_open = why_inconclusive(result, limit)
    counts = {
        "tests": str(1 + len(skipped)),
        "failures": str(int(bool(exceeded))),
        "errors": str(int(why_open is not None and not exceeded)),
        "skipped": str(len(skipped)),
    }
    suite = ElementTree.Element("testsuite", {"name": "phlare compare", **counts})
    case = ElementTree.SubElement(suite, "testcase", {"classname": "phlare", "name": f"no change of {limit}"})
    if exceeded:
        failure = ElementTree.SubElement(case, "failure", {"message": printable(result["sentence"])})
        failure.text = as_text({**result, "findings": [change for change in exceeded if "function" in change]}, limit)
    elif why_open is not None:
        ElementTree.SubElement(case, "error", {"message": printable(why_open)})
    for skip in skipped:
        case = ElementTree.SubElement(
            suite, "testcase", {"classname": "phlare", "name": printable(_title(skip) or _ALL)}
        )
        ElementTree.SubElement(case, "skipped", {"message": printable(skip["reason"])})
    return ElementTree.tostring(suite, "unicode", xml_declaration=False)


FORMATS: Final[Mapping[str, Callable[[Mapping[str, Any], Limit], str]]] = {
    "text": as_text,
    "markdown": as_markdown,
    "junit": as_junit,
}


def _numbers(finding: Mapping[str, Any]) -> list[str]:
    return [
        f"{100 * finding['left_share']:.1f} %",
        f"{100 * finding['right_share']:.1f} %",
        f"{finding['points']:+.1f}",
    ]


def _costs(handlers: Sequence[Mapping[str, Any]]) -> tuple[list[str], list[list[str]]]:
    """Return the column titles, and each handler's figures per call."""
    changed = {
        measure for measure, info in MEASURE_TABLE.items() if any(row.get(info.change_json_name) for row in handlers)
    }
    titles = _USUAL_COLUMNS | {
        measure: measure.replace("_", " ") for measure in Measure if measure in changed - set(_USUAL_COLUMNS)
    }
    rows = [
        [
            *(_mean(handler[side], measure) for measure in titles for side in ("left", "right")),
            _points(handler["points"]),
        ]
        for handler in handlers
    ]
    return [*(f"{side} {title}" for title in titles.values() for side in ("base", "head")), "points"], rows


def _points(points: float) -> str:
    """Format a share of the service's earlier total. Beyond all of it, the figures per call say more."""
    return "over +100" if points > 100 else f"{points:+.1f}"


def _mean(side: Mapping[str, Any], measure: Measure) -> str:
    info = MEASURE_TABLE[measure]
    if (mean := side[info.json_name]) is None:
        return "-"
    if info.kind is MeasureKind.OUTCOME:
        return f"{100 * mean:.1f} %"
    return f"{mean:.1f}" if info.kind is MeasureKind.COUNT else quantity(round(mean), "nanoseconds")


def _run_costs(script: Mapping[str, Any]) -> list[str]:
    sides = script["left"], script["right"]
    seconds = [f"{(side[name] or 0) / 1e9:.2f} s" for name in ("cpu_ns", "duration_ns") for side in sides]
    return [*(str(side["calls"]) for side in sides), *seconds]


def _code_points(change: Mapping[str, Any]) -> float:
    """Return a change in percentage points, excluding the part that is due to a change of load.

    A handler's change is per call, so load has no part in it.
    """
    return float(change["points"] - change.get("load_points", 0.0))


def _summary(result: Mapping[str, Any]) -> list[str]:
    if result["verdict"] == "load":
        return [f"{_LOAD} {result['sentence']}"]
    return list(result.get("lines") or [result["sentence"]])


def _remarks(result: Mapping[str, Any]) -> list[str]:
    return [text for text in (result["why_unsure"], result.get("caveat")) if text]


def _title(entry: Mapping[str, Any]) -> str:
    return handler_title(*(entry.get(name, "") for name in ("label", "name", "method", "variant")))


def _why(one: Mapping[str, Any]) -> str:
    if not one["is_certain"]:
        return "may be chance"
    return "cause" if one["is_cause"] else "" if _code_points(one) else "load"


def _marked_sentence(text: str, result: Mapping[str, Any]) -> str:
    """Return the summary with the function name and its caller formatted as Markdown code."""
    first = next((finding for finding in result["findings"] if text.startswith(f"{finding['function']} ")), None)
    if first is None or result.get("per_call") or result.get("handlers") or result["verdict"] == "load":
        has_names = result["verdict"] not in ("equal", "unsure") or result.get("undecided")
        return _code(text) if has_names else printable(text)
    rest = text[len(first["function"]) :]
    within = first.get("within")
    before, called, after = rest.partition(f" in {within['caller']}" if within else "called from ")
    if within and called:
        rest = f"{before} in {_code(within['caller'])}{after}"
    elif called and (caller := next((name for name in first["callers"] if after.startswith(name)), "")):
        rest = f"{before}{called}{_code(caller)}{after[len(caller) :]}"
    return _code(first["function"]) + rest


def _code(text: str) -> str:
    """Return ``text`` as a Markdown code span, escaped so that the text cannot end the span or a table cell."""
    shown = printable(text).replace("|", "\\|") or " "
    fence = "`" * (1 + max(map(len, re.findall("`+", shown)), default=0))
    pad = " " if shown.startswith("`") or shown.endswith("`") else ""
    return f"{fence}{pad}{shown}{pad}{fence}"
