"""The options that all commands share, and the server client that is built from them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import wraps
from typing import Any

import click

from phlareweb.cli.server import Server, ServerUnreachableError
from phlareweb.cli.startup_wait import wait_while_it_starts
from phlareweb.common.text.token_text import clean_token, header_problem
from phlareweb.host.local_servers import DEFAULT_URL, AmbiguousServerError, is_own, server_url

WHICH_SERVER = "URL of the server. Default: the server that you run on this machine."


class TokenType(click.ParamType):
    """The Click type of an API token. It strips the stray characters that editors and shells may add."""

    name = "text"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the cleaned token. The error for an invalid token does not include its value."""
        return _sendable(self, clean_token(value), "token", param, ctx)


class TenantType(click.ParamType):
    """An option with one or more tenant ids. The server validates them."""

    name = "text"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the value of the tenant header."""
        return _sendable(self, value.strip(), "tenant id", param, ctx)


def _sendable(
    kind: click.ParamType, text: str, what: str, param: click.Parameter | None, ctx: click.Context | None
) -> str:
    problem = header_problem(text, what)
    return kind.fail(problem, param, ctx) if problem else text


@dataclass(frozen=True, slots=True)
class Context:
    """The values of the options that all commands share."""

    url: str = ""  #: empty means the local server
    token: str = ""
    tenant: str = ""
    as_json: bool = False

    def server(self, **more: Any) -> Server:
        """Return a client for the server, after waiting for a local server to finish starting."""
        server = Server(self.url or found_url(), self.token, self.tenant, **more)
        wait_while_it_starts(server.url)
        return server


def found_url() -> str:
    """Return the URL of the server that this user runs, and print it if it is not the standard one.

    Raises :class:`ServerUnreachableError` if there is none. Another user's listener must not get a token or data.
    """
    try:
        url = server_url()
    except AmbiguousServerError as error:
        raise click.UsageError(str(error)) from error
    if not is_own(url):
        raise ServerUnreachableError(
            f"No server of yours runs at {url}. Start one with `phlareweb up`. To use another server, also that of a "
            "container or of another user on this machine, set its address with --url or PHLARE_URL."
        )
    if url != DEFAULT_URL:
        click.echo(f"On {url}", err=True)
    return url


def server_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the shared options to a command. The command receives the options' values in its ``context`` parameter."""

    @wraps(command)
    def run(url: str, token: str, tenant: str, as_json: bool, **more: Any) -> Any:
        return command(context=Context(url, token, tenant, as_json), **more)

    described: Callable[..., Any] = run
    for option in (
        click.option("--json", "as_json", is_flag=True, help="Print JSON."),
        _header_option("tenant", TenantType(), "Tenant id, if multi-tenancy is on."),
        _header_option("token", TokenType(), "API token, if access control is on."),
        click.option("--url", envvar="PHLARE_URL", show_envvar=True, default="", help=WHICH_SERVER),
    ):
        described = option(described)
    return described


def _header_option(name: str, kind: click.ParamType, text: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    variable = f"PHLARE_{name.upper()}"
    return click.option(f"--{name}", envvar=variable, show_envvar=True, default="", type=kind, help=text)
