"""``phlare running``, ``deaths``, ``runs`` and ``outcomes``: what hangs, what died, and how scripts and calls ended."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable
from phlareweb.common.text.outcome_lines import outcome_lines
from phlareweb.common.text.process_state_lines import death_lines, run_lines, running_lines

_service = click.argument("service", default="")
_until = click.option("--until", default="now", show_default=True, help="End of the time range.")


@click.command()
@_service
@click.option("--at", default="now", show_default=True, help="The time to look at.")
@click.option("-n", "--limit", default="20", show_default=True, help="Maximum number of routes and tasks.")
@server_options
def running(context: Context, service: str, at: str, limit: str) -> None:
    """List the calls that are running, and where those that are stuck wait.

    Without a SERVICE, all services are listed.
    """
    _show(context, "running", service, {"until": at, "limit": limit}, running_lines)


@click.command()
@_service
@click.option("--from", "start", default="now-24h", show_default=True, help="Start of the time range.")
@_until
@click.option("-n", "--limit", default="3", show_default=True, help="Maximum number of deaths, up to 20.")
@server_options
def deaths(context: Context, service: str, start: str, until: str, limit: str) -> None:
    """Show why processes crashed or were killed, with their last stacks, calls and memory.

    Without a SERVICE, all services are listed.
    """
    _show(context, "deaths", service, {"from": start, "until": until, "limit": limit}, death_lines)


@click.command()
@_service
@click.option("--from", "start", default="now-7d", show_default=True, help="Start of the time range.")
@_until
@click.option("-n", "--limit", default="20", show_default=True, help="Maximum number of runs.")
@server_options
def runs(context: Context, service: str, start: str, until: str, limit: str) -> None:
    """List the runs of scripts, with their duration, costs and outcome.

    Without a SERVICE, all services are listed.
    """
    _show(context, "runs", service, {"from": start, "until": until, "limit": limit}, run_lines)


@click.command()
@_service
@click.option("--from", "start", default="now-1h", show_default=True, help="Start of the time range.")
@_until
@click.option("-n", "--limit", default="20", show_default=True, help="Maximum number of rows of each kind.")
@server_options
def outcomes(context: Context, service: str, start: str, until: str, limit: str) -> None:
    """Count calls by status, attempts by server, and tasks by queue.

    Without a SERVICE, all services are listed.
    """
    _show(context, "outcomes", service, {"from": start, "until": until, "limit": limit}, outcome_lines)


def _show(
    context: Context,
    resource: str,
    service: str,
    parameters: Mapping[str, str],
    lines_of: Callable[[Mapping[str, Any]], Iterable[str]],
) -> None:
    selector = f"{{service_name={json.dumps(service, ensure_ascii=False)}}}" if service else "{}"
    document = context.server().get(f"/api/v1/{resource}", [("query", selector), *parameters.items()])
    if context.as_json:
        print_json(document)
    else:
        click.echo("\n".join(map(printable, lines_of(document))))
