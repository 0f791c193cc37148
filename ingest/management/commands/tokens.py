"""``phlareweb tokens``: manages the API tokens of tenants."""

import time
from argparse import ArgumentParser
from datetime import UTC, datetime
from typing import Any

from django.core.exceptions import ValidationError
from django.core.management.base import CommandError
from django.db import DatabaseError

from ingest.access.types import Scope
from ingest.application.access import (
    create_token,
    find_token_by_prefix,
    list_tokens,
    revoke_token,
    take_over_token,
    token_document,
    token_documents,
    tokens_created_by,
    unsaved_token,
)
from ingest.management.examples import CommandWithExamples
from ingest.management.operator_name import operator_name
from ingest.management.tenant_prompt import add_yes, confirm_if_new
from ingest.models import ApiToken
from ingest.operations.types import Actor
from phlareweb.cli.output import json_text
from phlareweb.common.text.token_text import token_name
from phlareweb.common.text.units import no_duration, parse_period

_EXAMPLES = """
A token is printed only once, when it is created. Changes take effect in all processes within seconds. Without access
control, only other users' programs need a token, and only to read.

examples:
  phlareweb tokens create team-a --name "alloy in eu-west" --scope push
  phlareweb tokens create team-a --name grafana --scope query --expires-in 90d
  phlareweb tokens list team-a --json
  phlareweb tokens revoke phl_mfzwizlt
  phlareweb tokens take-over phl_mfzwizlt
"""


class Command(CommandWithExamples):
    """Creates, lists and revokes tokens."""

    help = "Create, list and revoke the API tokens of tenants."
    requires_system_checks = ("phlare",)  # the other checks import the whole web application
    examples = _EXAMPLES

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the actions."""
        actions = parser.add_subparsers(dest="action", required=True)
        create = actions.add_parser("create", help="create a token and print it")
        create.add_argument("tenant", help="id of the tenant; use `anonymous` if multi-tenancy is off")
        create.add_argument(
            "--name", required=True, help="purpose of the token, such as the name of the agent that uses it"
        )
        create.add_argument("--scope", action="append", required=True, choices=list(Scope), help="scope; repeatable")
        create.add_argument("--expires-in", help="lifetime of the token, such as 12h or 90d (default: unlimited)")
        add_yes(create)
        listing = actions.add_parser("list", help="list tokens, including expired and revoked ones")
        listing.add_argument("tenant", nargs="?", help="list only the tokens of this tenant")
        listing.add_argument("--created-by", metavar="USER", help="list only the working tokens that this user created")
        revoke = actions.add_parser("revoke", help="permanently revoke a token")
        take_over = actions.add_parser("take-over", help="make a token independent of the user who owns it")
        for action in (revoke, take_over):
            action.add_argument("prefix", help="first characters of the token, as shown by `tokens list`")
        for action in (create, listing, revoke, take_over):
            action.add_argument("--json", action="store_true", help="print JSON")

    def handle(self, *_args: Any, **options: Any) -> None:
        """Run the action."""
        try:
            match options["action"]:
                case "create":
                    self._create(options)
                case "list":
                    self._list(options["tenant"], options["created_by"], options["json"])
                case "revoke":
                    self._revoke(options["prefix"], options["json"])
                case "take-over":
                    self._take_over(options["prefix"], options["json"])
        except DatabaseError as error:
            raise CommandError(f"The database is unavailable: {error}") from error

    def _create(self, options: dict[str, Any]) -> None:
        expires_at = None if options["expires_in"] is None else _end(options["expires_in"])
        scopes = [Scope(name) for name in options["scope"]]
        token = unsaved_token(options["tenant"], options["name"], scopes, expires_at)
        confirm_if_new(token.tenant, options)
        try:
            text = create_token(token, _actor())
        except ValidationError as error:
            raise CommandError(" ".join(error.messages)) from error
        if options["json"]:
            self._print({**token_document(token), "token": text})
        else:
            self.stdout.write(text)
            self.stderr.write(f"{_line(token_document(token))}\nSave it now: it is not shown again.")

    def _list(self, tenant: str | None, creator: str | None, as_json: bool) -> None:
        if creator is None:
            tokens = list_tokens(tenant)
        else:
            tokens = [token for token in tokens_created_by([creator]) if tenant in (None, token.tenant)]
        documents = token_documents(tokens)
        if as_json:
            self._print(documents)
            return
        for document in documents:
            self.stdout.write(_line(document))
        self.stdout.write(f"{len(tokens)} tokens")

    def _revoke(self, prefix: str, as_json: bool) -> None:
        token = _find(prefix)
        was_live = revoke_token(token, _actor())
        if as_json:
            self._print(token_document(token))
        else:
            self.stdout.write(f"{token.prefix} is revoked" if was_live else f"{token.prefix} is already revoked")

    def _take_over(self, prefix: str, as_json: bool) -> None:
        token = _find(prefix)
        take_over_token(token, _actor())
        if as_json:
            self._print(token_document(token))
        else:
            self.stdout.write(f"{token.prefix} no longer depends on a user's rights")

    def _print(self, document: Any) -> None:
        self.stdout.write(json_text(document))


def _end(text: str) -> datetime:
    """Return the expiry time for a lifetime such as ``90d``."""
    seconds = parse_period(text)
    if seconds is None:
        raise CommandError(no_duration(text))
    try:
        return datetime.fromtimestamp(time.time() + seconds, UTC)
    except (ValueError, OverflowError) as error:
        raise CommandError(str(error)) from error


def _find(typed_prefix: str) -> ApiToken:
    prefix = token_name(typed_prefix)
    token = find_token_by_prefix(prefix)
    if token is None:
        raise CommandError(f"There is no token {prefix}.")
    return token


def _line(shown: dict[str, Any]) -> str:
    parts = [shown["prefix"], shown["tenant"], ",".join(shown["scopes"]), repr(shown["name"])]
    parts += [f"suspended: {','.join(shown['suspended_scopes'])}"] if shown["suspended_scopes"] else []
    parts += [f"until {shown['expires_at']}"] if shown["expires_at"] else []
    parts += [f"revoked {shown['revoked_at']}"] if shown["revoked_at"] else []
    parts.append(f"last used {shown['last_used_at']}" if shown["last_used_at"] else "never used")
    return "  ".join(parts)


def _actor() -> Actor:
    return Actor(operator_name(), "manage.py")
