"""The query commands: ``phlare types``, ``query``, ``top``, ``diff`` and ``export``."""

from __future__ import annotations

import re
import sys
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable, save, table
from phlareweb.cli.per_call import top_per_call
from phlareweb.cli.selection import CPU_TYPE, QueryOptions, range_options, selection_options
from phlareweb.cli.server import Server
from phlareweb.cli.typed_options import COUNT, PERCENTAGE
from phlareweb.common.text.notices import APPROXIMATE_NOTICE, MERGED_SENDERS_NOTICE
from phlareweb.common.text.units import (
    counted,
    format_duration,
    no_duration,
    no_time,
    parse_period,
    parse_time_ns,
    quantity,
    share,
)

FORMATS = ("pprof", "collapsed", "speedscope", "svg", "html", "otlp", "csv", "parquet", "dot", "tree")
_SAMPLE_COUNT = re.compile(r"\b(process_cpu|wall):samples\b")
_WALL_TYPE = "wall:wall:nanoseconds:wall:nanoseconds"
#: Matches a selector for the calls of a route or task.
_OF_CALLS = re.compile(r"[{,]\s*(route|task)\s*=")
#: Calls are shown by wall time if less than this fraction of it is CPU time.
_MIN_CPU_SHARE = 0.5


@click.command()
@range_options
@server_options
def types(context: Context, start: str, until: str) -> None:
    """List the profile types with data in the range."""
    result = context.server().get("/api/v1/profile-types", [("from", start), ("until", until)])
    if context.as_json:
        print_json(result)
        return
    for profile_type in result["profile_types"]:
        click.echo(printable(profile_type["id"]))
    _warn_if_incomplete(result)


@click.command()
@click.option("--depth", type=COUNT, default=40, show_default=True, help="Maximum depth to print.")
@click.option("--least", type=PERCENTAGE, default=1.0, show_default=True, help="Minimum percentage to print.")
@selection_options
@server_options
def query(context: Context, chosen: QueryOptions, depth: int, least: float) -> None:
    """Print the merged call tree of the profiles that match SELECTOR.

    SELECTOR uses Prometheus syntax: {service_name="checkout", region!="eu"}, optionally with the profile type in front.
    """
    server = context.server()
    result = server.get("/api/v1/flamegraph", chosen.parameters(server))
    if context.as_json:
        print_json(result)
        return
    for line in call_tree(result, depth, least / 100):
        click.echo(line)
    _warn_if_empty(server, chosen, result["profiles"])
    _warn_if_incomplete(result)


@click.command()
@click.option("--limit", type=COUNT, default=20, show_default=True, help="Number of functions to list.")
@click.option("--per-call", is_flag=True, help="List routes and tasks, and divide values by the number of calls.")
@selection_options
@server_options
def top(context: Context, chosen: QueryOptions, limit: int, per_call: bool) -> None:
    """List the functions with the highest self value.

    The default type is CPU time. For a route or task that mostly waits, the table shows wall time instead.
    """
    server = context.server()
    parameters = dict(chosen.parameters(server))
    _warn_of_sample_counts(server, chosen, parameters)
    if per_call:
        top_per_call(server, parameters, limit, context.as_json)
        return
    parameters["limit"] = str(limit)
    if context.as_json:  # scripts rely on the default type, and look functions up by their plain names
        print_json(server.get("/api/v1/top", list(parameters.items())))
        return
    result = _top(server, chosen, parameters | {"by_file": "true"})
    whole, unit = result["total"], result["unit"]
    rows = [
        [
            quantity(function["self"], unit),
            share(function["self"], whole),
            quantity(function["total"], unit),
            share(function["total"], whole),
            function["name"],
        ]
        for function in result["functions"]
    ]
    held = "in use on average, from" if result.get("in_use") else "in"
    profiles = counted(result["profiles"], "profile")
    click.echo(f"{quantity(whole, unit)} {held} {profiles}, {counted(result['count'], 'function')}")
    click.echo(table(["self", "", "total", "", "function"], rows, right=(0, 1, 2, 3)))
    _warn_if_empty(server, chosen, result["profiles"])
    _warn_if_incomplete(result)


@click.command()
@click.option("--limit", type=COUNT, default=20, show_default=True, help="Number of functions to list.")
@click.option("--against", default="", help="Selector of the baseline. Default: the main selector.")
@click.option("--before", default="", help="Shift the baseline's time range back by this duration, such as 1h or 1d.")
@click.option("--against-from", default="", help="Start of the baseline's time range.")
@click.option("--against-until", default="", help="End of the baseline's time range.")
@selection_options
@server_options
def diff(
    context: Context, chosen: QueryOptions, against: str, before: str, against_from: str, against_until: str, limit: int
) -> None:
    """List the functions that changed most between a baseline and SELECTOR.

    The baseline is another selector (--against '{version="1.4"}'), another time (--before 1d), or both. The command
    compares each function's share of the total, in percentage points, so an increase in traffic alone does not count as
    a change.
    """
    if not (against or before or against_from or against_until):
        raise click.UsageError("Choose a baseline: --against, --before, or --against-from and --against-until.")
    if before and (against_from or against_until):
        raise click.UsageError("--before cannot be combined with --against-from or --against-until.")
    server = context.server()
    right = dict(chosen.parameters(server))
    left = {
        "query": replace(chosen, selector=against).resolved(server).selector if against else right["query"],
        "from": earlier(chosen.start, before) if before else against_from or chosen.start,
        "until": earlier(chosen.until, before) if before else against_until or chosen.until,
    }
    parameters = [("profile_type", right["profile_type"])] if "profile_type" in right else []
    parameters += [(f"left_{name}", value) for name, value in left.items()]
    parameters += [(f"right_{name}", right[name]) for name in left]
    result = server.get("/api/v1/diff/top", [*parameters, ("limit", str(limit))])
    if context.as_json:
        print_json(result)
        return
    _show_diff(result)


@click.command()
@click.option("--format", "format_name", type=click.Choice(FORMATS), default="pprof", show_default=True)
@click.option(
    "-o",
    "--output",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Output file, or - for standard output. Default: the name suggested by the server.",
)
@selection_options
@server_options
def export(context: Context, chosen: QueryOptions, format_name: str, output: Path | None) -> None:
    """Export the profiles that match SELECTOR to a file for pprof, speedscope, a browser or DuckDB."""
    server = context.server()
    parameters = [*chosen.parameters(server), ("format", format_name)]
    response = server.get_bytes("/api/v1/export", parameters)
    if output == Path("-"):
        sys.stdout.buffer.write(response.body)
        return
    path = output or Path(_file_name(response.headers.get("content-disposition", ""), f"profile.{format_name}"))
    save(path, response.body, format_name)
    if context.as_json:
        print_json(
            {
                "file": str(path),
                "bytes": len(response.body),
                "profiles": int(response.headers.get("phlare-profiles", 0)),
            }
        )
    else:
        profiles = response.headers.get("phlare-profiles", "?")
        click.echo(f"{path}: {quantity(len(response.body), 'bytes')} of {profiles} profiles")
    if response.headers.get("phlare-complete") == "false":
        click.echo("The result is incomplete: a source did not respond.", err=True)


def call_tree(graph: dict[str, Any], depth: int, least: float) -> list[str]:
    """Render a flame graph as an indented call tree. ``least`` is the smallest fraction of the total that is shown."""
    names, whole, unit = graph["names"], graph["total"], graph["unit"]
    starts: dict[int, list[tuple[int, int, int, int]]] = {}
    for level, numbers in enumerate(graph["levels"]):
        at = 0
        for offset, total, _, name in zip(*[iter(numbers)] * 4, strict=True):
            at += offset
            starts.setdefault(level, []).append((at, at + total, total, name))
            at += total
    lines = []
    waiting = [(0, node) for node in starts.get(0, [])]
    while waiting:
        level, (start, end, total, name) = waiting.pop()
        lines.append(f"{quantity(total, unit):>10} {share(total, whole):>8}  {'  ' * level}{printable(names[name])}")
        below = [node for node in starts.get(level + 1, []) if start <= node[0] and node[1] <= end]
        visible = [node for node in below if whole and node[2] >= least * whole and level < depth]
        waiting.extend((level + 1, node) for node in sorted(visible, key=lambda node: node[2]))
    return lines


def earlier(time_text: str, by: str) -> str:
    """Shift a command-line time into the past. ``by`` is the duration of the shift. A relative time stays relative.

    Raises ``click.UsageError`` if the time or the duration is invalid.
    """
    seconds = parse_period(by)
    if seconds is None:
        raise click.UsageError(no_duration(by))
    now_ns = time.time_ns()
    timestamp_ns, later_ns = parse_time_ns(time_text, now_ns), parse_time_ns(time_text, now_ns + 1)
    if timestamp_ns is None or later_ns is None:
        raise click.UsageError(no_time(time_text))
    if later_ns == timestamp_ns:
        return str(timestamp_ns // 1_000_000 - round(1000 * seconds))
    return f"now-{format_duration((now_ns - timestamp_ns) // 1_000_000 / 1000 + seconds)}"


def _top(server: Server, chosen: QueryOptions, parameters: dict[str, str]) -> dict[str, Any]:
    """Return the top functions. Without ``--type``, calls that mostly wait are shown by wall time, not CPU time."""
    result: dict[str, Any] = server.get("/api/v1/top", list(parameters.items()))
    is_default = not chosen.profile_type and parameters.get("profile_type") == CPU_TYPE
    if is_default and _OF_CALLS.search(chosen.selector):
        wall: dict[str, Any] = server.get("/api/v1/top", list((parameters | {"profile_type": _WALL_TYPE}).items()))
        if result["total"] < _MIN_CPU_SHARE * wall["total"]:
            cpu = share(result["total"], wall["total"])
            click.echo(f"Wall time, because only {cpu} of these calls' time is CPU time. --type cpu shows that part.")
            return wall
    return result


def _warn_of_sample_counts(server: Server, chosen: QueryOptions, parameters: dict[str, str]) -> None:
    """Print a warning if sample counts were chosen although the same profiles have times."""
    if not (match := _SAMPLE_COUNT.search(f"{parameters.get('profile_type', '')} {chosen.selector}")):
        return
    _, brace, matchers = parameters["query"].partition("{")
    known = replace(chosen, selector=match[1] + brace + matchers).types(server)
    if any(type_id.split(":")[2] == "nanoseconds" for type_id in known):
        click.echo(
            "Sample counts are not proportional to time if the sample rate varies, as it does under phlare run. "
            f"Use --type {match[1].removeprefix('process_')}.",
            err=True,
        )


def _warn_if_empty(server: Server, chosen: QueryOptions, profiles: object) -> None:
    """If the chosen profile type has no profiles, print a warning that lists the available types."""
    if profiles or not chosen.profile_type:
        return
    known = chosen.resolved(server).types(server)
    if known and not any(chosen.profile_type in type_id for type_id in known):
        listed = ", ".join(printable(known_name) for known_name in known)
        click.echo(f"No profile has the type {printable(chosen.profile_type)}. Available types: {listed}", err=True)


def _show_diff(result: dict[str, Any]) -> None:
    unit, left, right = result["unit"], result["left_total"], result["right_total"]

    def shares(function: dict[str, Any], part: str) -> list[str]:
        before, after = function[f"left_{part}"], function[f"right_{part}"]
        points = 100 * (after / (right or 1) - before / (left or 1))
        return [share(before, left), share(after, right), f"{points:+.1f}"]

    rows = [
        [*shares(function, "total"), *shares(function, "self"), function["name"]] for function in result["functions"]
    ]
    click.echo(f"baseline {quantity(left, unit)}, compared {quantity(right, unit)}, {result['profiles']} profiles")
    head = ["total before", "after", "points", "self before", "after", "points", "function"]
    click.echo(table(head, rows, right=(0, 1, 2, 3, 4, 5)))
    _warn_if_incomplete(result)


def _file_name(disposition: str, default: str) -> str:
    """Return the file name from a Content-Disposition header, without any directory part."""
    name = disposition.partition('filename="')[2].partition('"')[0]
    return Path(name).name or default


def _warn_if_incomplete(result: dict[str, Any]) -> None:
    sources = result.get("sources", {})
    if not sources.get("complete", True):
        unavailable = ", ".join(printable(str(source["name"])) for source in sources.get("missing", []))
        click.echo(f"The result is incomplete: {unavailable} did not respond.", err=True)
    if sources.get("approximate"):
        click.echo(MERGED_SENDERS_NOTICE if sources.get("has_merged_senders") else APPROXIMATE_NOTICE, err=True)
