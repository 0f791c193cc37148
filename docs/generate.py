"""Writes the reference pages of settings, tenant limits and commands from the code. Run it as ``make reference``."""

import argparse
import inspect
import os
import re
import tempfile
import tomllib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import click
import django
from django.conf import settings
from django.core.management import BaseCommand, get_commands, load_command_class

from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE
from phlareweb.cli import attach, dump, run, show
from phlareweb.cli.main import cli
from phlareweb.server.config.tenant_limits import variable_name

DOCS = Path(__file__).resolve().parent
DESCRIPTIONS = DOCS.parent / "phlareweb" / "server" / "config" / "descriptions.toml"
#: Django's own commands, which the project only adapts, and the alias of the client.
_OMITTED_COMMANDS = frozenset({"makemigrations", "migrate", "shell", "phlare"})
#: Options that most client commands have. cli.md or the top of the page describes them once.
_CLIENT_OPTIONS = frozenset({"--url", "--token", "--tenant", "--json", "--help", "--until"})


def settings_page() -> Iterator[str]:
    yield "# Settings"
    yield "See also the [syntax of values](configuration.md#values) and the [limits of a tenant](tenant-limits.md)."
    declared = settings.PHLARE_ENVIRONMENT.declared
    for section, descriptions in tomllib.loads(DESCRIPTIONS.read_text(encoding="utf-8")).items():
        rows = []
        for name, text in descriptions.items():
            names = ", ".join(f"`{variant}`" for variant in (name, f"{name}_FILE") if variant in declared)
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


@dataclass(frozen=True)
class _CommandHelp:
    """The help of a click or argparse command."""

    name: str
    #: The positional arguments, as in a usage line.
    operands: Sequence[str]
    description: str
    #: The syntax and the meaning of each argument that has a help text.
    arguments: Sequence[tuple[str, str]]
    epilog: str
    subcommands: Sequence[_CommandHelp]


def client_page() -> Iterator[str]:
    parsers = {"run": run._parser(), "show": show._parser(), "dump": dump._parser(), "attach": attach.create_parser()}
    commands = [
        _argparse_help(name, parsers[name], _CLIENT_OPTIONS) if name in parsers else _click_help(name, command)
        for name, command in cli.commands.items()
    ]
    queries = [command for command in commands if "[SELECTOR]" in command.operands]
    shared = [row for row in queries[0].arguments if all(row in query.arguments for query in queries)]
    yield "# Client commands"
    yield "[The `phlare` command](cli.md) describes the common options and the exit codes."
    yield "Every `--from` has a matching `--until`, by default now (`phlare sql`: no end)."
    yield "Every command with a `SELECTOR` also has these options:"
    yield _arguments(shared)
    for command in commands:
        yield from _section("phlare", command, shared if command in queries else ())


def server_page() -> Iterator[str]:
    yield "# Server commands"
    yield "Run these on the server's machine. Django's `check`, `createsuperuser`, `migrate` and `shell` also work."
    common = frozenset(
        flag for action in BaseCommand().create_parser("", "")._actions for flag in action.option_strings
    )
    for name, app in sorted(get_commands().items()):
        if app in ("ingest", "phlareweb.server") and name not in _OMITTED_COMMANDS:
            parser = load_command_class(app, name).create_parser("phlareweb", name)
            yield from _section("phlareweb", _argparse_help(name, parser, common))


def _click_help(name: str, command: click.Command) -> _CommandHelp:
    context = click.Context(command)
    records = [param.get_help_record(context) for param in command.params if _CLIENT_OPTIONS.isdisjoint(param.opts)]
    subcommands = command.commands if isinstance(command, click.Group) else {}
    return _CommandHelp(
        name=name,
        operands=[piece for param in command.params for piece in param.get_usage_pieces(context)],
        description=command.help or "",
        arguments=[record for record in records if record and record[1]],
        epilog=command.epilog or "",
        subcommands=[_click_help(word, subcommand) for word, subcommand in subcommands.items()],
    )


def _argparse_help(name: str, parser: argparse.ArgumentParser, common: frozenset[str]) -> _CommandHelp:
    # argparse has no public way to list arguments, and its help text differs between Python versions.
    operands, arguments, subcommands = [], [], []
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for choice in action._choices_actions:
                subparser = action.choices[choice.dest]
                summary = choice.help or ""
                subparser.description = summary[:1].upper() + summary[1:] + "."
                subcommands.append(_argparse_help(choice.dest, subparser, common))
        elif action.help != argparse.SUPPRESS and common.isdisjoint(action.option_strings):
            value = "" if action.nargs == 0 else action.metavar or "|".join(action.choices or [action.dest.upper()])
            if action.nargs in ("?", "*"):
                value = f"[{value}]"
            if not action.option_strings:
                operands.append(str(value))
            if action.option_strings or action.help:
                syntax = f"{', '.join(action.option_strings)} {value}".strip()
                arguments.append((syntax, (action.help or "") % vars(action)))
    return _CommandHelp(name, operands, parser.description or "", arguments, parser.epilog or "", subcommands)


def _section(program: str, command: _CommandHelp, omitted: Sequence[tuple[str, str]] = ()) -> Iterator[str]:
    yield f"## {program} {command.name}"
    if not set(command.operands) <= dict(command.arguments).keys():
        yield f"`{' '.join([program, command.name, *command.operands])}`"
    yield from _paragraphs(command.description)
    yield _arguments(row for row in command.arguments if row not in omitted)
    rows = []
    for subcommand in command.subcommands:
        usage = " ".join([command.name, subcommand.name, *subcommand.operands])
        rows.append((f"`{usage}`", "", _escaped(f"{subcommand.description} {subcommand.epilog}")))
        rows.extend(("", f"`{syntax}`", _escaped(meaning)) for syntax, meaning in subcommand.arguments)
    yield _table(("command", "argument", "meaning"), rows)
    yield from _paragraphs(command.epilog)


def _paragraphs(text: str) -> Iterator[str]:
    """Convert help text to Markdown. A paragraph with indented lines, or with click's marker, is preformatted."""
    for paragraph in inspect.cleandoc(text).split("\n\n"):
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
    return re.sub(r"(`[^`]*`)|[*<]|(?<![^\W_])_", lambda match: match[1] or "\\" + match[0], text)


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
