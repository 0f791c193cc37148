"""``phlare findings``, ``checks``, ``endpoints`` and ``lines``: what the home, service and endpoint pages show."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable
from phlareweb.common.text.check_lines import check_lines
from phlareweb.common.text.service_lines import endpoint_lines, finding_lines, history_lines, line_table_lines


def _service_options(command: Callable[..., None]) -> Callable[..., None]:
    options = (
        click.option("--from", "start", default="now-1h", show_default=True, help="Start of the time range."),
        click.option("--until", default="now", show_default=True, help="End of the time range."),
        click.option("--release", default="", help="The release to show. Default: the current one."),
        click.option(
            "--base",
            default="",
            help="What to compare with: a release, `before` (the time before the range), `yesterday`, or `others` "
            "(all but the value that --query selects). Default: the previous release.",
        ),
        click.option("--query", default="{}", help='A further selector, such as {host="web-2"}.'),
    )
    for option in reversed(options):
        command = option(command)
    return command


@click.command()
@click.argument("service", default="")
@click.option("--from", "start", default="", help="List the incidents since then instead, such as now-12h.")
@click.option("--until", default="", help="With --from: the end of the time range. Default: now.")
@server_options
def findings(context: Context, service: str, start: str, until: str) -> None:
    """List what is wrong now, the worst first.

    Incidents come first, each with its cause, and then the single findings. Without a SERVICE, all are listed.
    """
    if ends := [(name, time) for name, time in (("from", start), ("until", until)) if time]:
        history = context.server().get("/api/v1/incidents", ends)
        _print(context, history, history_lines(history, service))
        return
    document = context.server().get("/api/v1/attention", [])
    _print(context, document, finding_lines(document, service))


@click.command()
@click.argument("service")
@server_options
def checks(context: Context, service: str) -> None:
    """Show why a service caused no message.

    Lists the changes of the last 24 hours that were seen but not reported, each with its reason, and when each check
    last ran.
    """
    document = context.server().get("/api/v1/checks", [("service", service)])
    _print(context, document, check_lines(document))


@click.command()
@click.argument("service")
@_service_options
@server_options
def endpoints(context: Context, **given: str) -> None:
    """List the routes and tasks of a service, with their durations, failures and queries."""
    document = context.server().get("/api/v1/endpoints", _parameters(given))
    _print(context, document, endpoint_lines(document))


@click.command()
@click.argument("service")
@click.argument("endpoint", default="")
@click.option(
    "--run",
    default="",
    help="Show one run of a script, by its id in `phlare runs`. --base is then a run too; default: the previous one.",
)
@_service_options
@server_options
def lines(context: Context, **given: str) -> None:
    """Split the duration of a route or task by line of code, beside a baseline.

    ENDPOINT is a title such as "GET /orders". By default, it is the one with the largest total duration.
    "[outside calls]" splits the CPU time that belongs to no route or task. That is the default for a service whose only
    calls are health checks.
    """
    document = context.server().get("/api/v1/lines", _parameters(given))
    _print(context, document, line_table_lines(document))


def _parameters(given: dict[str, str]) -> list[tuple[str, str]]:
    names = {"start": "from", "base": "baseline"}
    return [(names.get(name, name), value) for name, value in given.items() if value]


def _print(context: Context, document: Any, text: Iterable[str]) -> None:
    if context.as_json:
        print_json(document)
    else:
        click.echo("\n".join(map(printable, text)))
