"""``phlareweb rules``: loads Prometheus rule files, shows and deletes a tenant's rules, and tests receivers."""

import io
import sys
from argparse import ArgumentParser
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
from django.core.exceptions import ValidationError
from django.core.management.base import CommandError

from ingest.adapters.alerting.receiver_records import ReceiverState
from ingest.alerting.rules.groups import InvalidRulesError, group_document, parse_file, yaml_text
from ingest.application.receivers import find_receiver, listed_for, send_test
from ingest.application.rule_groups import delete_groups, groups_of, save_groups, shown_tenant
from ingest.management.examples import CommandWithExamples
from ingest.management.operator_name import operator_name
from ingest.operations.types import Actor
from ingest.profiles.formats.text import settings_text
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.querier.types import UnavailableError
from phlareweb.common.text.units import counted

_EXAMPLES = """
Loading a file replaces all groups in its namespace. The default namespace is the file name without its extension.
If the file has no rules, the command prompts for confirmation before it deletes the namespace's rules.

examples:
  phlareweb rules load alerts.yaml
  phlareweb rules load alerts.yaml --tenant team-a --namespace shop
  phlareweb rules show
  phlareweb rules delete alerts
  phlareweb rules receivers                  # lists the receivers and their delivery status
  phlareweb rules receivers --test webhook   # sends a test alert
"""


class Command(CommandWithExamples):
    """Loads, shows and deletes rules, and tests alert receivers."""

    help = "Load alerting and recording rules from Prometheus rule files, show or delete them, and test receivers."
    requires_system_checks = ("phlare",)  # the other checks import the whole web application
    examples = _EXAMPLES

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the actions."""
        actions = parser.add_subparsers(dest="action", required=True)
        load = actions.add_parser("load", help="replace the rules of a namespace with the rules in a file")
        load.add_argument("file", type=Path)
        load.add_argument("--namespace", help="namespace of the rules (default: the name of the file)")
        load.add_argument(
            "--yes",
            action="store_true",
            help="if the file has no rules, delete the namespace's rules without confirmation",
        )
        show = actions.add_parser("show", help="print rules as YAML")
        delete = actions.add_parser("delete", help="delete all rules of a namespace")
        delete.add_argument("namespace")
        receivers = actions.add_parser("receivers", help="list the receivers of alerts, or test one of them")
        receivers.add_argument("--test", metavar="NAME", help="have a worker send a test notification to this receiver")
        for action in (load, show, delete, receivers):
            action.add_argument("--tenant", default=DEFAULT_TENANT, help="default: %(default)s")

    def handle(self, *_args: Any, **options: Any) -> None:
        """Run the action."""
        tenant, actor = options["tenant"], Actor(operator_name(), "manage.py")
        try:
            if options["action"] == "load":
                self._load(options["file"], options["namespace"] or options["file"].stem, tenant, actor, options["yes"])
            elif options["action"] == "delete":
                deleted = delete_groups(tenant, options["namespace"], None, actor)
                self.stdout.write(f"{counted(deleted, 'group')} deleted")
            elif options["action"] == "receivers":
                self._receivers(options["test"], tenant)
            else:
                if isinstance(sys.stdout, io.TextIOWrapper):  # `rules load` reads UTF-8, whatever the locale
                    sys.stdout.reconfigure(encoding="utf-8")
                for entry in groups_of((tenant,)):
                    self.stdout.write(f"# {entry.namespace}\n{yaml_text([group_document(entry.group)])}")
        except (InvalidRulesError, UnavailableError) as error:
            raise CommandError(str(error)) from error
        except ValidationError as error:
            raise CommandError(" ".join(error.messages)) from error

    def _load(self, file: Path, namespace: str, tenant: str, actor: Actor, is_confirmed: bool) -> None:
        try:
            text = settings_text(file.read_bytes())
        except OSError as error:
            raise CommandError(f"{file} cannot be read: {error.strerror}") from error
        if isinstance(text, Rejection):
            raise CommandError(f"{file}: {text.message}")
        groups = parse_file(text)
        rules = sum(len(group.rules) for group in groups)
        stored = [stored_group.group for stored_group in groups_of((tenant,), namespace)]
        if not rules and not is_confirmed and (lost := sum(len(group.rules) for group in stored)):
            _confirm(f"{file} has no rules: loading it deletes {counted(lost, 'rule')} of the namespace {namespace}.")
        save_groups(tenant, namespace, groups, actor, is_all=True)
        for name in sorted({group.name for group in stored} - {group.name for group in groups}):
            self.stderr.write(f"Deleted the group {name!r}, which is not in {file}.")
        self.stdout.write(f"{counted(rules, 'rule')} in {counted(len(groups), 'group')} of {namespace}")

    def _receivers(self, name: str | None, tenant: str) -> None:
        known = listed_for((tenant,))
        if name is None:
            for named, record in known.receivers:
                self.stdout.write(f"{named.name} ({named.origin}): {_describe_receiver(record)}")
            if not known.is_complete:
                self.stdout.write("no worker has reported its receivers yet")
            elif not known.receivers:
                self.stdout.write("no receivers are configured; see docs/how-to/alerts.md")
            return
        receiver = find_receiver(name, tenant)
        if receiver is None:
            raise CommandError(f"there are {', '.join(named.name for named, _ in known.receivers) or 'no receivers'}")
        result = send_test(receiver, shown_tenant(tenant), operator_name())
        if result.problem:
            raise CommandError(result.of_test(name))
        self.stdout.write(result.of_test(name))


def _confirm(warning: str) -> None:
    """Prompt for confirmation. Raises ``CommandError`` if the operator declines or there is no terminal."""
    if not sys.stdin.isatty():
        raise CommandError(f"{warning} Nothing was changed; add --yes if this is intended.")
    with suppress(click.Abort):
        if click.confirm(f"{warning} Continue?", err=True):
            return
    raise CommandError("Nothing was changed.")


def _describe_receiver(record: ReceiverState) -> str:
    """Describe a receiver's state and the time of its last notification."""
    state, message = record.state({rejection.tenant for rejection in record.refused})
    notified = (
        f"{datetime.fromtimestamp(record.told_ms / 1000, UTC):%Y-%m-%d %H:%M:%S} UTC" if record.told_ms else "never"
    )
    return f"{state}, last notified {notified}. {message}".rstrip()
