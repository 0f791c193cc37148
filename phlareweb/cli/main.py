"""The ``phlare`` command group and its subcommands."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NoReturn

import click

from phlareweb.cli import attach, dump, inbox, process_state, query, run, services, show
from phlareweb.cli.compare import compare
from phlareweb.cli.costs import costs
from phlareweb.cli.debuginfo import debuginfo
from phlareweb.cli.doctor import doctor
from phlareweb.cli.history import history, where
from phlareweb.cli.push import push
from phlareweb.cli.report import report
from phlareweb.cli.sql import sql
from phlareweb.cli.tokens import tokens


@click.group(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100})
def cli() -> None:
    """Push and query profiles, and diagnose missing data.

    Commands use the server at --url (PHLARE_URL), except sql, which reads files directly. Pass --token (PHLARE_TOKEN)
    if access control is on, and --json for JSON output. Exit codes: 0 success, 1 rejected, 2 usage error, 3 server
    unreachable.
    """


class StandaloneCommand(click.Command):
    """Lists a command in the help that works without click, and so parses its own arguments."""

    def __init__(self, name: str, summary: str, execute: Callable[[Sequence[str]], NoReturn]) -> None:
        super().__init__(name, help=summary)
        self._execute = execute

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Run the command; does not return."""
        self._execute(args)


for command in (
    StandaloneCommand("run", run.SUMMARY, run.run),
    StandaloneCommand("show", show.SUMMARY, show.show),
    StandaloneCommand("dump", dump.SUMMARY, dump.dump),
    push,
    StandaloneCommand("attach", attach.SUMMARY, attach.attach),
    query.types,
    query.query,
    query.top,
    query.diff,
    compare,
    services.findings,
    services.checks,
    services.endpoints,
    services.lines,
    process_state.running,
    process_state.deaths,
    process_state.runs,
    process_state.outcomes,
    report,
    history,
    where,
    costs,
    query.export,
    sql,
    debuginfo,
    inbox.tail,
    doctor,
    inbox.limits,
    tokens,
):
    cli.add_command(command)
