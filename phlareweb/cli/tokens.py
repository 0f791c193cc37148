"""``phlare tokens``: manages a tenant's API tokens."""

from __future__ import annotations

from typing import Any

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.new_tenants import rejection_of
from phlareweb.cli.output import print_json, printable, table
from phlareweb.common.new_tenants import NewTenant
from phlareweb.common.text.token_text import token_name


@click.group()
def tokens() -> None:
    """Create, list and revoke API tokens. Needs a token with the scope admin, or the admin token."""


@tokens.command("create")
@click.argument("name")
@click.option(
    "--scopes",
    multiple=True,
    default=["push"],
    show_default=True,
    help="Scopes of the token. Any of push, query and admin, separated by commas; repeatable.",
)
@click.option(
    "--expires-in", default="", help="Lifetime of the token, such as 90d. By default the token never expires."
)
@click.option("--yes", is_flag=True, help="Create a new tenant without confirmation.")
@server_options
def create(context: Context, name: str, scopes: tuple[str, ...], expires_in: str, yes: bool) -> None:
    """Create a token called NAME. It is shown only once."""
    if not yes:
        found = context.server().get("/api/v1/tokens")
        is_new = found.get("tenant_is_new", False)
        rejection = rejection_of(NewTenant(context.tenant, found["similar_tenant"])) if is_new else ""
        if rejection:
            raise click.ClickException(rejection)
    parameters = [("name", name), ("scopes", ",".join(scopes)), *([("expires_in", expires_in)] if expires_in else [])]
    response = context.server().request("POST", "/api/v1/tokens", parameters)
    if response.status != 201:
        raise response.rejection
    made = response.document()
    if context.as_json:
        print_json(made)
    else:
        click.echo(printable(made["token"]))
        click.echo("Save the token now: it is not shown again. The token becomes valid within seconds.", err=True)


@tokens.command("list")
@server_options
def list_tokens(context: Context) -> None:
    """List the tenant's tokens, including expired and revoked ones."""
    response = context.server().get("/api/v1/tokens")
    if context.as_json:
        print_json(response)
        return
    rows = [[_text(token.get(column)) for column in _COLUMNS] for token in response["tokens"]]
    click.echo(table(list(_COLUMNS), rows))


@tokens.command("revoke")
@click.argument("prefix")
@server_options
def revoke(context: Context, prefix: str) -> None:
    """Permanently revoke the token that begins with PREFIX."""
    prefix = token_name(prefix)  # never put a whole token in the URL, which proxies log
    response = context.server().request("DELETE", f"/api/v1/tokens/{prefix}")
    if response.status != 200:
        raise response.rejection
    if context.as_json:
        print_json(response.document())
    else:
        click.echo(f"{prefix} is revoked; every process rejects it within seconds.")


_COLUMNS = ("prefix", "name", "scopes", "suspended_scopes", "created_at", "expires_at", "revoked_at", "last_used_at")


def _text(value: Any) -> str:
    return ", ".join(value) if isinstance(value, list) else str(value or "-")
