"""The options that select profiles, and the short forms that people type for a service or a profile type."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import wraps
from typing import Any

import click

from phlareweb.cli.output import printable
from phlareweb.cli.server import Server

#: The default profile type if the selector specifies none and several exist.
CPU_TYPE = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
TYPE_HELP = "Profile type: cpu, wall, memory, or any part of an id that `phlare types` lists."
#: A selector without labels and without a profile type: the name of a service or of a series.
_NAME = re.compile(r'[^{}=:"]+')
#: The server rejects any other name outside quotes.
_SERIES_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
#: A profile type id has five parts.
_ID_COLONS = 4


@dataclass(frozen=True, slots=True)
class QueryOptions:
    """The selector, service, profile type and time range as given on the command line."""

    selector: str
    profile_type: str
    start: str
    until: str
    service: str = ""

    def resolved(self, server: Server) -> QueryOptions:
        """Return the options with a complete selector that includes the service.

        A bare name selects the series of that name, such as ``process_cpu``, or else the service.
        """
        name = self.selector.strip()
        if _NAME.fullmatch(name) and not (_SERIES_NAME.fullmatch(name) and self.types(server)):
            name = with_service("{}", name)
        return replace(self, selector=with_service(name, self.service), service="")

    def types(self, server: Server) -> list[str]:
        """Return the ids of the profile types that have data in the selection."""
        parameters = [("query", self.selector), ("from", self.start), ("until", self.until)]
        result = server.get("/api/v1/series", [*parameters, ("labels", "__profile_type__")])
        return sorted({labels["__profile_type__"] for labels in result["series"] if "__profile_type__" in labels})

    def parameters(self, server: Server) -> list[tuple[str, str]]:
        """Return the query parameters.

        If no profile type was given, CPU is used. If there are no CPU profiles, the only type that has data is used.
        """
        query = self.resolved(server)
        profile_type = query.profile_type
        is_in_selector = not profile_type and ":" in query.selector.partition("{")[0]
        if profile_type.count(":") < _ID_COLONS and not is_in_selector:
            if not (known := query.types(server)):
                raise self._no_data_error()
            profile_type = _completed_type(profile_type, known) if profile_type else _default_type(known)
        given = {"query": query.selector, "from": query.start, "until": query.until, "profile_type": profile_type}
        return [(name, value) for name, value in given.items() if value]

    def _no_data_error(self) -> click.ClickException:
        range_text = f"from {self.start} until {self.until}"
        if _NAME.fullmatch(self.selector):
            return click.UsageError(f"No service or series is named {printable(self.selector)} {range_text}.")
        if (selector := with_service(self.selector, self.service)).strip() == "{}":
            return click.ClickException(f"There is no data {range_text}: run `phlare doctor` to find out why.")
        return click.ClickException(f"No profile matches {printable(selector)} {range_text}.")


def range_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the ``--from`` and ``--until`` options to a command."""
    until = click.option("--until", default="now", show_default=True, help="End of the time range.")
    start = click.option(
        "--from", "start", default="now-1h", show_default=True, help="Start: now-30m, 2h ago, a date or Unix time."
    )
    return start(until(command))


def selection_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options that select profiles to a command.

    The command receives their values in its ``chosen`` parameter.
    """

    @wraps(command)
    def run(selector: str, profile_type: str, start: str, until: str, service: str, **more: Any) -> Any:
        return command(chosen=QueryOptions(selector, profile_type, start, until, service), **more)

    service = click.option("--service", default="", help="Only this service. Its name alone also works as SELECTOR.")
    kind = click.option("--type", "profile_type", default="", help=TYPE_HELP)
    return click.argument("selector", default="{}")(service(kind(range_options(run))))


def with_service(selector: str, service: str) -> str:
    """Return ``selector`` with a matcher for ``service`` added, unless ``service`` is empty."""
    if not service:
        return selector
    front, _, rest = selector.partition("{")
    labels = rest.rstrip().removesuffix("}").strip().rstrip(",")
    matcher = f"service_name={json.dumps(service, ensure_ascii=False)}"
    return f"{front}{{{', '.join(filter(None, (labels, matcher)))}}}"


def _completed_type(part: str, known: Sequence[str]) -> str:
    """Return the most common profile type among those whose id contains ``part``."""
    wanted = part.strip().lower()

    def priority(type_id: str) -> tuple[bool, ...]:
        name, sample_type, unit = type_id.lower().split(":")[:3]
        is_time, is_main = unit == "nanoseconds", sample_type in (wanted, "inuse_space")
        return type_id == CPU_TYPE, name == wanted, is_main, is_time

    if not (matching := [type_id for type_id in known if wanted in type_id.lower()]):
        raise click.ClickException(
            f"No profile has the type {printable(part)}. Available types: {_format_types(known)}"
        )
    chosen = max(matching, key=priority)
    if len(matching) > 1:
        click.echo(f"Profile type {printable(chosen)}", err=True)
    return chosen


def _default_type(known: Sequence[str]) -> str:
    """Return CPU if the selection has CPU profiles, otherwise the only type with data."""
    if CPU_TYPE in known:
        return CPU_TYPE
    if len(main := _without_alternates(known)) == 1:
        return main[0]
    raise click.UsageError(f"Choose a profile type with --type: {_format_types(known)}")


def _without_alternates(types: Sequence[str]) -> list[str]:
    """Return the types without the second type of an uploaded file: another time unit, or perf's sample count."""
    in_nanoseconds = {
        profile_type.partition(":nanoseconds:")[0] for profile_type in types if ":nanoseconds:" in profile_type
    }
    main = [
        profile_type
        for profile_type in types
        if ":nanoseconds:" in profile_type or profile_type.rsplit(":", 3)[0] not in in_nanoseconds
    ]
    if len(main) == 2 and len({profile_type.partition(":")[0] for profile_type in main}) == 1:
        return [profile_type for profile_type in main if not profile_type.endswith(":samples:count::")]
    return main


def _format_types(types: Sequence[str]) -> str:
    return ", ".join(map(printable, types))
