"""``phlare costs``: CPU usage of libraries and functions across all services."""

from __future__ import annotations

from typing import Any, Final

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable, table
from phlareweb.common.text.notices import APPROXIMATE_NOTICE, LOWER_BOUND_NOTICE
from phlareweb.common.text.units import counted, shown_ns

#: The name columns of each table.
_NAMES: Final = {
    "libraries": ("library",),
    "functions": ("library", "function"),
    "services": ("service",),
    "callers": ("function",),
}
_NUMBERS: Final = {
    "self_cores": "self cores", "total_cores": "total cores", "self_per_month": "self a month",
    "total_per_month": "total a month", "services": "services",
}  # fmt: skip


@click.command()
@click.argument("library", required=False)
@click.argument("function", required=False)
@click.option("--functions", is_flag=True, help="List all functions instead of all libraries.")
@click.option("--total", is_flag=True, help="Sort by total time (including callees), not by self time.")
@click.option("--service", default="", help="Only this service.")
@click.option("--from", "start", default="now-24h", show_default=True, help="Start of the time range.")
@click.option("--until", default="now", show_default=True, help="End of the time range.")
@click.option("-n", "--limit", default="20", show_default=True, help="Maximum number of rows in each list.")
@server_options
def costs(
    context: Context,
    library: str | None,
    function: str | None,
    functions: bool,
    total: bool,
    service: str,
    start: str,
    until: str,
    limit: str,
) -> None:
    """List the CPU cost of each library across all services.

    If you name a LIBRARY, such as python:json, list the services and callers that use it instead.
    """
    parameters = {
        "library": library, "function": function, "by": "function" if functions else "", "service": service,
        "order": "total" if total else "", "from": start, "until": until, "limit": limit,
    }  # fmt: skip
    result = context.server().get("/api/v1/costs", [(name, value) for name, value in parameters.items() if value])
    if context.as_json:
        print_json(result)
        return
    tables = [_table(name, result[name]) for name in _NAMES if result.get(name)]
    nothing = f"{printable(function or library)} took no CPU time." if library else "No CPU profiles."
    click.echo("\n\n".join(tables) or nothing)
    times = " to ".join(shown_ns(result[name] * 1_000_000) for name in ("from_ms", "until_ms"))
    services = counted(result["service_count"], "service")
    click.echo(f"Averages from {times} UTC; {result['cores']:.3f} cores in {services}.", err=True)
    if result["is_lower_bound"]:
        click.echo(LOWER_BOUND_NOTICE, err=True)
    if result["sources"].get("approximate"):
        click.echo(APPROXIMATE_NOTICE, err=True)
    for source in result["sources"]["missing"]:
        click.echo(f"Left out: {printable(source['name'])} {printable(source['reason'])}.", err=True)


def _table(name: str, rows: list[dict[str, Any]]) -> str:
    numbers = [key for key in _NUMBERS if rows[0].get(key) is not None and key != name]
    head = [*(_NUMBERS[key] for key in numbers), *(("caller",) if name == "callers" else _NAMES[name])]
    cells = [[*(_number(key, row[key]) for key in numbers), *(row[key] or "-" for key in _NAMES[name])] for row in rows]
    return table(head, cells, right=range(len(numbers)))


def _number(key: str, value: float) -> str:
    return str(value) if key == "services" else f"{value:.3f}" if key.endswith("_cores") else f"{value:.2f}"
