"""``phlare report``: writes a weekly summary of one or all services as Markdown or HTML."""

from __future__ import annotations

from pathlib import Path

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable, save
from phlareweb.common.text.units import quantity

_HTML_ENDINGS = (".html", ".htm")


@click.command()
@click.option("--service", default="", help="Report on this service only. Default: all services.")
@click.option(
    "--from",
    "start",
    default="",
    help="Start of the period, such as now-30d, a date or Unix time. Default: a week before the end.",
)
@click.option("--until", default="now", show_default=True, help="End of the period.")
@click.option(
    "--format",
    "format_name",
    type=click.Choice(["markdown", "html"]),
    help="Output format. Default: html if the output file ends in .html, otherwise markdown.",
)
@click.option(
    "-o",
    "--output",
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
    default="-",
    help="Output file; default: standard output.",
)
@server_options
def report(context: Context, service: str, start: str, until: str, format_name: str | None, output: Path) -> None:
    """Write a one-page weekly report: what changed, in which release, and what the change costs.

    phlare report --service checkout -o checkout.html

    The HTML file includes the charts and needs no server. For a PDF, print it from a browser.
    """
    parameters = [(name, value) for name, value in (("service", service), ("from", start), ("until", until)) if value]
    is_file = output != Path("-")
    if context.as_json and (is_file or format_name):
        raise click.UsageError("--json cannot be combined with --format or --output.")
    if context.as_json:
        print_json(context.server().get("/api/v1/report", [*parameters, ("format", "json")]))
        return
    chosen = format_name or ("html" if output.suffix.lower() in _HTML_ENDINGS else "markdown")
    body = context.server().get_bytes("/api/v1/report", [*parameters, ("format", chosen)]).body
    if not is_file:
        click.echo(printable(body.decode("utf-8", "replace"), keep="\n\u202f\u2060"), nl=False)
        return
    save(output, body, chosen)
    click.echo(f"{printable(str(output))}: {quantity(len(body), 'bytes')}")
