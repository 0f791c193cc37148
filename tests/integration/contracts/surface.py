"""The public interface of an installation: Python names, commands, settings and routes.

Run as a script by an installation's own interpreter, it prints that interface as JSON. It therefore has to work with
every release that is recorded, and imports nothing from the tests.

An interface maps each *subject*, such as a command, to *facts*, such as an option. A later version may add subjects and
facts, except that an existing subject may not get a new fact that begins with ``requires``.
"""

import argparse
import inspect
import json
import pkgutil
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Any

Subjects = Iterator[tuple[str, Iterable[str]]]

PUBLIC_MODULES = (
    "phlareweb.__main__",
    "phlareweb.celery",
    "phlareweb.celery_main",
    "phlareweb.pytest_budget",
    "phlareweb.settings",
    "phlareweb.web_main",
    "phlareweb.wsgi",
)
PUBLIC_NAMES = (
    "phlareweb:open",
    "phlareweb.archive.reader:Archive",
    *(f"phlareweb.agent:{name}" for name in ("start", "stop", "flush", "labelled", "call")),
    "phlareweb.agent.process:start",
    "ingest.querier.types:Selection",
    "ingest.profiles.labels.selector:parse_selector",
    "ingest.profiles.labels.profile_type:parse_profile_type",
)
#: Users receive instances of these classes, so the constructors are private.
_RECEIVED = ("Archive",)


def breaks(recorded: Mapping[str, list[str]], current: Mapping[str, list[str]]) -> Iterator[str]:
    """Yield a line for each change that can break a program which was written against ``recorded``."""
    for subject, facts in recorded.items():
        if subject not in current:
            yield f"{subject}: is gone"
            continue
        old, new = set(facts), set(current[subject])
        yield from (f"{subject}: lost {fact}" for fact in sorted(old - new) if not fact.startswith("requires "))
        yield from (f"{subject}: now {fact}" for fact in sorted(new - old) if fact.startswith("requires "))


def signature_facts(function: Any) -> Iterator[str]:
    """Yield the ways in which ``function`` can be called."""
    for position, one in enumerate(inspect.signature(function).parameters.values()):
        if one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            yield one.kind.description
            continue
        if one.kind is not one.KEYWORD_ONLY:
            yield f"position {position} {one.name}"
        if one.kind is not one.POSITIONAL_ONLY:
            yield f"keyword {one.name}"
        if one.default is one.empty:
            yield f"requires {one.name}"
        elif isinstance(one.default, str | int | float | None):
            yield f"default {one.name}={one.default!r}"


def _python() -> Subjects:
    yield from ((f"module {name}", ()) for name in PUBLIC_MODULES if find_spec(name))
    for name in PUBLIC_NAMES:
        try:
            found = pkgutil.resolve_name(name)
        except ImportError, AttributeError:
            continue
        if inspect.isfunction(found) or (inspect.isclass(found) and found.__name__ not in _RECEIVED):
            yield f"python {name}", signature_facts(found)
        for member, method in inspect.getmembers(found, inspect.isfunction):
            if not member.startswith("_"):
                yield f"python {name}.{member}", signature_facts(method)


def _option_facts(names: list[str], is_flag: bool, is_required: bool, choices: Any, default: Any) -> Iterator[str]:
    for name in names:
        yield f"{'flag' if is_flag else 'value'} {name}"
        yield from (f"choice {name}={one}" for one in choices or ())
        if default and isinstance(default, str | int | float) and default is not argparse.SUPPRESS:
            yield f"default {name}={default}"
    if is_required:
        yield f"requires {names[0]}"


def _click_command(subject: str, command: Any) -> Subjects:
    arguments = [one for one in command.params if one.param_type_name == "argument"]
    facts = [f"variable {one.envvar}" for one in command.params if one.envvar]
    for one in command.params:
        names = [f"#{arguments.index(one)}"] if one in arguments else [*one.opts, *one.secondary_opts]
        choices = getattr(one.type, "choices", ())
        facts += _option_facts(names, getattr(one, "is_flag", False), one.required, choices, one.default)
    yield subject, facts
    for name, inner in getattr(command, "commands", {}).items():
        yield from _click_command(f"{subject} {name}", inner)


def _argparse_command(subject: str, parser: argparse.ArgumentParser) -> Subjects:
    from django.core.management.base import BaseCommand

    of_django = {one.dest for one in BaseCommand().create_parser("", "")._actions}
    arguments = [one for one in parser._actions if not one.option_strings]
    facts: list[str] = []
    for one in parser._actions:
        if isinstance(one.choices, dict):
            for name, inner in one.choices.items():
                yield from _argparse_command(f"{subject} {name}", inner)
        elif one.dest not in of_django:
            names = list(one.option_strings) or [f"#{arguments.index(one)}"]
            facts += _option_facts(names, one.nargs == 0, one.required, one.choices, one.default)
    yield subject, facts


def _options_in_help(name: str) -> list[str]:
    """Return the options of a ``phlare`` command. The help of ``run`` hides ``--json``."""
    command = [Path(sys.executable).with_name("phlare"), name]
    usage = subprocess.check_output([*command, "--help"], text=True)
    if (
        name == "run"
        and "unrecognized" not in subprocess.run([*command, "--json"], capture_output=True).stderr.decode()
    ):
        usage += "  --json"
    spellings = re.findall(r"^  (-.*?)(?:  |$)", usage, re.MULTILINE)
    return re.findall(r"(?<!\S)--?[\w-]+", " ".join(spellings))


def _commands() -> Subjects:
    from django.core.management import get_commands, load_command_class

    from phlareweb.cli.attach import create_parser
    from phlareweb.cli.main import cli

    yield from _click_command("phlare", cli)
    # These commands have their own parsers, whose help names the variables.
    for name in ("run", "show", "dump"):
        yield f"phlare {name}", [f"option {option}" for option in _options_in_help(name)]
    variables = re.findall(r"\((PHLARE_\w+)\)", create_parser().format_help())
    for subject, facts in _argparse_command("phlare attach", create_parser()):
        yield subject, [*facts, *(f"variable {name}" for name in variables)]
    for name, package in get_commands().items():
        if package.startswith(("phlareweb", "ingest", "ring")):
            yield from _argparse_command(f"phlareweb {name}", load_command_class(package, name).create_parser("", name))


def _settings() -> Subjects:
    from django.conf import settings

    for name, one in settings.PHLARE_ENVIRONMENT.declared.items():
        choices = one.unit.split(" / ") if " / " in one.unit else ()
        yield f"setting {name}", [f"default {one.default}", *(f"choice {choice}" for choice in choices)]


def _routes(patterns: Iterable[Any], prefix: str = "/") -> Subjects:
    for one in patterns:
        route = prefix + re.sub(r"<[\w:]+>", "*", str(one.pattern))
        if hasattr(one, "url_patterns") and route != "/admin/":
            yield from _routes(one.url_patterns, route)
        elif "^" not in route:
            yield f"route {route}", ()


def _fields(schema: Any, components: Any, path: str = "", seen: tuple[str, ...] = ()) -> Iterator[str]:
    """Yield the path and type of each scalar in an OpenAPI schema. ``seen`` ends recursive schemas."""
    if (name := schema.get("$ref", "").rpartition("/")[2]) and name not in seen:
        yield from _fields(components[name], components, path, (*seen, name))
    for inner in (*schema.get("allOf", ()), *schema.get("oneOf", ())):
        yield from _fields(inner, components, path, seen)
    for name, inner in schema.get("properties", {}).items():
        yield from _fields(inner, components, f"{path}.{name}", seen)
    if "items" in schema:
        yield from _fields(schema["items"], components, f"{path}[]", seen)
    elif "type" in schema and "properties" not in schema:
        yield f"field {path} {schema['type']}"


def _body_facts(schema: Any, components: Any) -> Iterator[str]:
    yield from _fields(schema, components)
    named = components.get(schema.get("$ref", "").rpartition("/")[2], schema)
    yield from (f"requires {name}" for name in named.get("required", ()))


def _operations() -> Subjects:
    from drf_spectacular.settings import spectacular_settings

    document = spectacular_settings.DEFAULT_GENERATOR_CLASS().get_schema(public=True)
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            facts: list[str] = []
            for one in operation.get("parameters", ()):
                choices, default = one["schema"].get("enum"), one["schema"].get("default")
                facts += _option_facts([one["name"]], False, one.get("required", False), choices, default)
            for status, response in operation["responses"].items():
                if status.startswith("2") and (content := response.get("content", {}).get("application/json")):
                    facts += _fields(content["schema"], document["components"]["schemas"])
            yield f"{method.upper()} {path}", facts
            if body := operation.get("requestBody", {}).get("content", {}).get("application/json"):
                yield f"body of {method.upper()} {path}", _body_facts(body["schema"], document["components"]["schemas"])


def main() -> None:
    import django
    from django.urls import get_resolver

    django.setup()
    subjects = dict([*_python(), *_commands(), *_settings(), *_routes(get_resolver().url_patterns), *_operations()])
    lines = [f"{json.dumps(subject)}: {json.dumps(sorted(set(subjects[subject])))}" for subject in sorted(subjects)]
    print("{\n" + ",\n".join(lines) + "\n}")


if __name__ == "__main__":
    main()
