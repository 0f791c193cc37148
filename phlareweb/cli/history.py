"""``phlare history`` shows a function's cost over time; ``phlare where`` lists the services that run it."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable, table
from phlareweb.common.text.units import format_duration, quantity, share
from phlareweb.common.time_units import MS_PER_HOUR


@click.command()
@click.argument("function")
@click.option("--service", default="", help="Only this service.")
@click.option(
    "--type",
    "profile_type",
    default="process_cpu:cpu:nanoseconds:cpu:nanoseconds",
    show_default=True,
    help="Profile type; `phlare types` lists them.",
)
@click.option("--from", "start", default="now-30d", show_default=True, help="Start of the time range.")
@click.option("--until", default="now", show_default=True, help="End of the time range.")
@click.option("--by", default="", help="Label to split by, such as version.")
@click.option("--step", default="", help="Interval: 1h, 1d, 7d.")
@server_options
def history(
    context: Context, function: str, service: str, profile_type: str, start: str, until: str, by: str, step: str
) -> None:
    """Print the share of FUNCTION day by day. This works even after the profiles have expired."""
    parameters = {
        "function": function, "query": _selector(service), "profile_type": profile_type, "from": start, "until": until,
        "group_by": by, "step": step,
    }  # fmt: skip
    result = context.server().get("/api/v1/history", [(name, value) for name, value in parameters.items() if value])
    if context.as_json:
        print_json(result)
        return
    unit, by_hour = result["unit"], result["step_ms"] % (24 * MS_PER_HOUR) != 0
    rows = [
        [
            _format_time(point["timestamp_ms"], by_hour),
            *([line["labels"].get(by, "-")] if by else []),
            share(point["total_value"], point["whole"]),
            quantity(point["total_value"], unit),
            share(point["self_value"], point["whole"]),
            quantity(point["self_value"], unit),
            str(point["profiles"]),
        ]
        for line in result["series"]
        for point in line["points"]
    ]
    head = ["UTC", *([by] if by else []), "total", "", "self", "", "profiles"]
    if rows:
        click.echo(table(head, rows, right=range(len(head) - 5, len(head))))
    else:
        click.echo(f"{printable(function)} was not found in the roll-ups of this range.")
    click.echo(f"Totals per {format_duration(result['step_ms'] / 1000)}, {_span(result)} UTC.", err=True)
    _warn_missing(result)
    for span in result["repeated"]:
        click.echo(
            f"Totals for {_span(span)} may be too high: late replicas may have been counted twice. Percentages "
            "are still valid.",
            err=True,
        )


@click.command()
@click.argument("function")
@click.option("--prefix", is_flag=True, help="Find every function whose name begins with FUNCTION.")
@click.option("--service", default="", help="Only this service.")
@click.option("--from", "start", default="now-365d", show_default=True, help="Start of the time range.")
@click.option("--until", default="now", show_default=True, help="End of the time range.")
@server_options
def where(context: Context, function: str, prefix: bool, service: str, start: str, until: str) -> None:
    """List the services and releases that run FUNCTION, and since when. This works even after the profiles have
    expired.
    """
    parameters = [("function", function), ("query", _selector(service)), ("from", start), ("until", until)]
    result = context.server().get("/api/v1/occurrences", [*parameters, *([("prefix", "true")] if prefix else [])])
    if context.as_json:
        print_json(result)
        return
    occurrences = result["occurrences"]
    names = list(dict.fromkeys(name for series in occurrences for name in series["labels"]))
    rows = [
        [
            *([series["function"]] if prefix else []),
            *(series["labels"].get(name, "-") for name in names),
            _format_time(series["from_ms"], by_hour=True),
            _format_time(series["until_ms"], by_hour=True),
            str(series["profiles"]),
        ]
        for series in occurrences
    ]
    head = [*(["function"] if prefix else []), *map(printable, names), "first (UTC)", "last (UTC)", "profiles"]
    click.echo(
        table(head, rows, right=[len(head) - 1])
        if rows
        else f"{printable(function)} was not found in the roll-ups of this range."
    )
    click.echo(f"Searched {_span(result)} UTC.", err=True)
    _warn_missing(result)


def _selector(service: str) -> str:
    return f"{{service_name={json.dumps(service, ensure_ascii=False)}}}" if service else "{}"


def _warn_missing(result: dict[str, Any]) -> None:
    for span in result["missing"]:
        click.echo(
            f"Incomplete: {_span(span)}. These hours are not compacted yet, or older than the oldest roll-up.", err=True
        )


def _span(span: dict[str, Any]) -> str:
    return f"{_format_time(span['from_ms'], by_hour=True)} to {_format_time(span['until_ms'], by_hour=True)}"


def _format_time(time_ms: int, by_hour: bool) -> str:
    return datetime.fromtimestamp(time_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M" if by_hour else "%Y-%m-%d")
