"""Writes the reference pages of settings, tenant limits and commands from the code. Run it as ``make reference``."""

from __future__ import annotations

import argparse
import inspect
import os
import re
import tempfile
import tomllib
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import click
import django
from django.conf import settings
from django.core.management import BaseCommand, get_commands, load_command_class

from ingest.cli import run
from ingest.cli.main import cli
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE
from phlareweb.config.tenant_limits import variable_name

DOCS = Path(__file__).resolve().parent
DESCRIPTIONS = DOCS.parent / "phlareweb" / "config" / "descriptions.toml"
#: Django's own commands, which the project only adapts, and the alias of the client.
_OMITTED_COMMANDS = frozenset({"makemigrations", "migrate", "shell", "phlare"})
#: Options that nearly every client command has. cli.md describes them once.
_CLIENT_OPTIONS = frozenset({"--url", "--token", "--tenant", "--json", "--help"})


def settings_page() -> Iterator[str]:
    yield "# Settings"
    yield "See also the [syntax of values](configuration.md#values) and the [limits of a tenant](tenant-limits.md)."
    declared = settings.PHLARE_ENVIRONMENT.declared
    for section, descriptions in tomllib.loads(DESCRIPTIONS.read_text(encoding="utf-8")).items():
        rows = []
        for name, text in descriptions.items():
            names = ", ".join(f"`{one}`" for one in (name, f"{name}_FILE") if one in declared)
            rows.append((names, _escaped(declared[name].default.replace(",", ", ")), declared[name].unit, text))
        yield f"## {section}"
        yield _table(("variable", "default", "unit", "meaning"), rows)


def limits_page() -> Iterator[str]:
    yield "# Limits of a tenant"
    yield "A variable sets the default. [`phlareweb tenant set TENANT NAME VALUE`](../how-to/tenants.md) overrides it."
    for group in dict.fromkeys(info.group for info in LIMIT_TABLE):
        rows = []
        for info in LIMIT_TABLE:
            if info.group == group:
                variable = settings.PHLARE_ENVIRONMENT.declared[variable_name(info)]
                rows.append((f"`{info.option}`, `{variable.name}`", variable.default, _escaped(info.meaning)))
        yield f"## {group}"
        yield _table(("name, variable", "default", "meaning"), rows)


def client_page() -> Iterator[str]:
    yield "# Client commands"
    yield "[The `phlare` command](cli.md) describes the common options and the exit codes."
    for name, command in cli.commands.items():
        if name == "run":
            yield from _argparse_command("phlare run", run._parser(), _CLIENT_OPTIONS)
        else:
            yield from _click_command(f"phlare {name}", command)


def server_page() -> Iterator[str]:
    yield "# Server commands"
    yield "Run these on the server's machine. Django's `check`, `createsuperuser`, `migrate` and `shell` also work."
    common = frozenset(flag for one in BaseCommand().create_parser("", "")._actions for flag in one.option_strings)
    for name, app in sorted(get_commands().items()):
        if app in ("ingest", "phlareweb") and name not in _OMITTED_COMMANDS:
            parser = load_command_class(app, name).create_parser("phlareweb", name)
            yield from _argparse_command(f"phlareweb {name}", parser, common)


def _click_command(name: str, command: click.Command) -> Iterator[str]:
    context = click.Context(command)
    yield _heading(name)
    yield f"`{name} {' '.join(command.collect_usage_pieces(context))}`"
    yield from _paragraphs(command.help)
    records = [one.get_help_record(context) for one in command.params if _CLIENT_OPTIONS.isdisjoint(one.opts)]
    yield _arguments(record for record in records if record)
    yield from _paragraphs(command.epilog)
    if isinstance(command, click.Group):
        for action, subcommand in command.commands.items():
            yield from _click_command(f"{name} {action}", subcommand)


def _argparse_command(name: str, parser: argparse.ArgumentParser, common: frozenset[str]) -> Iterator[str]:
    # argparse has no public way to list arguments, and its help text differs between Python versions.
    rows, subcommands = [], {}
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            subcommands = action.choices
            for choice in action._choices_actions:
                subcommands[choice.dest].description = choice.help[0].upper() + choice.help[1:] + "."
        elif action.help != argparse.SUPPRESS and common.isdisjoint(action.option_strings):
            value = "" if action.nargs == 0 else action.metavar or "|".join(action.choices or [action.dest.upper()])
            if action.nargs in ("?", "*"):
                value = f"[{value}]"
            rows.append((f"{', '.join(action.option_strings)} {value}".strip(), (action.help or "") % vars(action)))
    yield _heading(name)
    yield from _paragraphs(parser.description)
    yield _arguments(rows)
    yield from _paragraphs(parser.epilog)
    for word, subcommand in subcommands.items():
        yield from _argparse_command(f"{name} {word}", subcommand, common)


def _heading(command: str) -> str:
    return f"{'#' * len(command.split())} {command}"


def _paragraphs(text: str | None) -> Iterator[str]:
    """Convert help text to Markdown. A paragraph with indented lines, or with click's marker, is preformatted."""
    for paragraph in inspect.cleandoc(text or "").split("\n\n"):
        if re.search("^[ \b]", paragraph, re.MULTILINE):
            yield "```text\n" + paragraph.replace("\b\n", "") + "\n```"
        else:
            yield _escaped(paragraph)


def _arguments(rows: Iterable[tuple[str, str]]) -> str:
    return _table(("argument", "meaning"), [(f"`{name}`", _escaped(text)) for name, text in rows])


def _table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [header, ["---"] * len(header), *rows] if rows else []
    return "\n".join(
        "| " + " | ".join(" ".join(cell.split()).replace("|", r"\|") for cell in line) + " |" for line in lines
    )


def _escaped(text: str) -> str:
    """Escape what Markdown would interpret, except inside backticks."""
    return re.sub(r"(`[^`]*`)|[*<]|(?<![^\W_])_", lambda found: found[1] or "\\" + found[0], text)


def main() -> None:
    pages = {
        "settings": settings_page,
        "tenant-limits": limits_page,
        "client-commands": client_page,
        "server-commands": server_page,
    }
    # Help texts show defaults, which must not depend on the developer's environment.
    for name in [name for name in os.environ if name.startswith("PHLARE_")]:
        del os.environ[name]
    with tempfile.TemporaryDirectory() as data_dir:
        os.environ.update(DJANGO_SETTINGS_MODULE="phlareweb.settings", PHLARE_DATA_DIR=data_dir)
        django.setup()
        for name, page in pages.items():
            blocks = ["<!-- Generated by `make reference`. Do not edit. -->", *filter(None, page())]
            (DOCS / "reference" / f"{name}.md").write_text("\n\n".join(blocks) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
