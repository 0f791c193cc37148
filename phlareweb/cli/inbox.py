"""``phlare tail`` follows the status of pushes; ``phlare limits`` shows a tenant's limits and usage."""

from __future__ import annotations

import time
from collections import Counter
from datetime import UTC, datetime
from typing import Any

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable, table
from phlareweb.common.text.units import quantity

#: The polling interval. A row appears within a second of its push.
PERIOD_SECONDS = 1.0

_COLOURS = {"accepted": "green", "empty": "yellow", "clipped": "yellow", "rejected": "red", "failed": "red"}


@click.command()
@click.option("--trouble", is_flag=True, help="Only pushes with problems.")
@click.option("--service", "service_name", default="", help="Only this service.")
@click.option("--once", is_flag=True, help="Print the current entries and exit.")
@server_options
def tail(context: Context, trouble: bool, service_name: str, once: bool) -> None:
    """Follow recent pushes and their status until Ctrl-C.

    With --json, each row is printed as one JSON object per line.
    """
    wanted = [("trouble", "true")] if trouble else []
    wanted += [("service_name", service_name)] if service_name else []
    server = context.server()
    cursor = 0
    try:
        while True:
            result = server.get("/api/v1/inbox", [*wanted, ("after", str(cursor)), ("limit", "1000")])
            if not result["enabled"]:
                raise click.ClickException("The inbox of this server is disabled (PHLARE_INBOX_ROWS is 0).")
            for row in reversed(result["rows"]):
                print_json_line(row) if context.as_json else click.echo(row_line(row))
            cursor = max(cursor, result["cursor"])
            if once:
                return
            time.sleep(PERIOD_SECONDS)
    except KeyboardInterrupt:
        return


@click.command()
@server_options
def limits(context: Context) -> None:
    """Show the tenant's limits and their current usage."""
    result = context.server().get("/api/v1/limits")
    if context.as_json:
        print_json(result)
        return
    rejected = Counter[str]()
    for entry in context.server().get("/api/v1/inbox/hours")["counts"]:
        rejected[entry["limit"]] += entry["count"]
    rows = [
        [
            row["name"],
            row["shown"].partition("\n")[0],
            format_usage(row),
            "default" if row["own"] is None else "tenant",
            f"{rejected[row['name']]} rejected in the last day" if rejected[row["name"]] else "",
        ]
        for row in result["limits"]
    ]
    click.echo(f"tenant {printable(result['tenant'])}")
    click.echo(table(["limit", "in force", "used", "from", ""], rows, right=(1, 2)))
    if services := result["largest_services"]:
        sizes = [
            [usage["service_name"], quantity(usage["series"], "count"), usage["label"] or "-"] for usage in services
        ]
        click.echo("\n" + table(["service", "active series", "label with the most values"], sizes, right=(1,)))


def format_usage(row: dict[str, Any]) -> str:
    """Format the current usage of a limit, or return ``-`` if usage of that limit is not tracked."""
    return "-" if row["used"] is None else quantity(row["used"], row["unit"])


def row_line(row: dict[str, Any]) -> str:
    """Format an inbox row as one line: time, status, profile, client and details."""
    at = datetime.fromtimestamp(row["last_ms"] / 1000, UTC).astimezone().strftime("%H:%M:%S")
    verdict = click.style(f"{printable(row['verdict']):<8}", fg=_COLOURS.get(row["verdict"]))
    source = " ".join(part for part in (row["client"], row["version"]) if part) or row["door"]
    what = ":".join(part for part in (row["service_name"], row["profile"]) if part) or "-"
    count = f" x{row['count']}" if row["count"] > 1 else ""
    details = "; ".join(row["words"]) or (f"{row['samples']} samples, {quantity(row['raw_bytes'], 'bytes')}")
    return f"{at} {verdict} {printable(what)} from {printable(source)}{count}: {printable(details)}"


def print_json_line(row: dict[str, Any]) -> None:
    """Print a row as one line of JSON."""
    print_json(row, indent=None)
