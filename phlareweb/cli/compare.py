"""``phlare compare``: detects performance regressions between releases, for terminals, pull requests and CI."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import wraps
from typing import Any

import click

from phlareweb.cli.comparison_formats import FORMATS, Limit, why_inconclusive
from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable
from phlareweb.cli.selection import CPU_TYPE, TYPE_HELP, QueryOptions, range_options, with_service
from phlareweb.cli.server import RejectedError, Server
from phlareweb.common.text.units import no_time, parse_percentage, parse_time_ns
from phlareweb.common.time_units import MS_PER_DAY, NS_PER_MS

_LIMIT = re.compile(r"([+-]?)([0-9.,]+) ?(?:pp|%)?")
#: The smallest threshold that the server accepts, in percentage points.
_MIN_POINTS = 0.1
#: September 2001. An earlier Unix time, such as 42 or 1.5, is the name of a release.
_MIN_TIME_NS = 10**18
_MAX_LISTED_RELEASES = 20
#: Not 3, with which the other commands report an unreachable server.
_EXIT_INCONCLUSIVE = 4
#: A release that is named after a time is also searched for between these days, counted from that time.
_DATED_RELEASE_DAYS = (-1, 6)


@dataclass(frozen=True, slots=True)
class ComparedRelease:
    """The selector and time range of one side of the comparison."""

    selector: str
    start: str
    until: str


class _ComparisonError(click.ClickException):
    """An error with exit code 2, because exit code 1 is reserved for a detected regression."""

    exit_code = 2


def _without_exit_1(command: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(command)
    def run(*arguments: Any, **options: Any) -> Any:
        try:
            return command(*arguments, **options)
        except click.ClickException as error:
            if isinstance(error, click.UsageError):
                raise
            raise _ComparisonError(error.format_message()) from error

    return run


@click.command()
@click.option("--base", required=True, help="The release to compare with: its name, labels, a selector, or a time.")
@click.option("--head", required=True, help="The release to check, given in the same way.")
@click.option("--service", default="", help="Only this service.")
@click.option("--type", "profile_type", default="", help=TYPE_HELP)
@click.option(
    "--fail-if",
    "limit",
    default="+1pp",
    show_default=True,
    help=(
        "Fail if a route, task or function changes by this many percentage points of the service's CPU time, duration "
        "or queries, or of its own calls that fail, or if a process's memory changes by this percentage: +2pp for an "
        "increase, -2pp for a decrease, 2pp for either."
    ),
)
@click.option(
    "--method",
    type=click.Choice(["auto", "shares"]),
    default="auto",
    show_default=True,
    help="With `shares`, only the shares of functions are compared, and a change that looks like load fails too.",
)
@click.option("--format", "format_name", type=click.Choice([*FORMATS, "json"]), default="text", show_default=True)
@range_options
@server_options
@_without_exit_1
def compare(
    context: Context,
    base: str,
    head: str,
    service: str,
    profile_type: str,
    limit: str,
    method: str,
    format_name: str,
    start: str,
    until: str,
) -> None:
    """Show which routes and functions changed significantly between two releases, and why.

    phlare compare --base 1.4.0 --head 1.5.0 --service checkout

    Instead of a release you can give a time. That side then starts at this time and has the same length as the range
    between --from and --until. If a release has that name, the release is meant.

    Exit codes: 0 passed, 1 a significant change exceeds --fail-if after adjusting for load, or the release only
    crashed, 2 usage error or failed request, 4 inconclusive (such a change cannot be ruled out).
    """
    fails = _limit(limit)
    server = context.server()
    left, right = (_side(server, text, service, start, until) for text in (base, head))
    selection = dict(QueryOptions(right.selector, profile_type, right.start, right.until).parameters(server))
    parameters = [
        (f"{side}_{name}", value)
        for side, selection in (("left", left), ("right", right))
        for name, value in (("query", selection.selector), ("from", selection.start), ("until", selection.until))
    ]
    if "profile_type" in selection:
        parameters.append(("profile_type", selection["profile_type"]))
    parameters.append(("method", method))
    result = server.get("/api/v1/compare", [*parameters, ("smallest_change", str(max(fails.points, _MIN_POINTS)))])
    is_inconclusive = why_inconclusive(result, fails) is not None and not fails.violations(result)
    if context.as_json or format_name == "json":
        print_json({**result, "failed": bool(fails.violations(result)), "inconclusive": is_inconclusive})
    else:
        click.echo(FORMATS[format_name](result, fails))
    if fails.violations(result):
        click.get_current_context().exit(1)
    if is_inconclusive:
        click.get_current_context().exit(_EXIT_INCONCLUSIVE)


def _limit(text: str) -> Limit:
    found = _LIMIT.fullmatch(text.strip())
    points = None if found is None else parse_percentage(found[2])
    if found is None or points is None:
        raise click.BadParameter(
            f"{text!r} is not a threshold. Write percentage points, such as +2pp.", param_hint="--fail-if"
        )
    return Limit(found[1], points)


def _side(server: Server, text: str, service: str, start: str, until: str) -> ComparedRelease:
    """Parse ``--base`` or ``--head``, which may be labels, a selector, a time or the name of a release."""
    if "=" in text or "{" in text:
        return ComparedRelease(with_service(text if "{" in text else f"{{{text}}}", service), start, until)
    now_ns, whole = time.time_ns(), ComparedRelease(with_service("{}", service), start, until)
    begins_ns = parse_time_ns(text, now_ns)
    if begins_ns is None or begins_ns < _MIN_TIME_NS or _is_dated_release(server, text, begins_ns, whole):
        return replace(whole, selector=with_service(_release_selector(server, text, whole), service))
    ends_ns = begins_ns + max(_parse_time(until, now_ns) - _parse_time(start, now_ns), 0)
    return ComparedRelease(whole.selector, str(begins_ns // NS_PER_MS), str(ends_ns // NS_PER_MS))


def _is_dated_release(server: Server, text: str, time_ns: int, within: ComparedRelease) -> bool:
    """Return whether a time is also the name of a release, in the compared range or around that time."""
    if text.startswith("now"):
        return False
    start_ms, end_ms = (str(time_ns // NS_PER_MS + days * MS_PER_DAY) for days in _DATED_RELEASE_DAYS)
    if text in _releases(server, within)[1]:
        return True
    with suppress(RejectedError):  # the tenant's limits may not allow this range
        return text in _releases(server, replace(within, start=start_ms, until=end_ms))[1]
    return False


def _releases(server: Server, within: ComparedRelease) -> tuple[str, list[str]]:
    """Return the label that names releases, and its values."""
    any_query = [("query", within.selector), ("profile_type", CPU_TYPE), ("from", "now-1m")]
    label = server.get("/api/v1/releases", any_query)["label"] or "version"
    selection = [("query", within.selector), ("from", within.start), ("until", within.until)]
    return label, server.get(f"/api/v1/labels/{label}/values", selection)["names"]


def _release_selector(server: Server, name: str, within: ComparedRelease) -> str:
    """Return the selector of a release. An unknown name is a usage error, so that a typo cannot pass a CI gate."""
    label, names = _releases(server, within)
    if name not in names:
        known = printable(", ".join(names[-_MAX_LISTED_RELEASES:])) or "none"
        raise click.UsageError(
            f"No profile has {printable(label)}={name!r} from {within.start} until {within.until}. Correct the name or "
            f"time, or extend the range with --from. Releases in that range: {known}."
        )
    return f"{{{label}={json.dumps(name, ensure_ascii=False)}}}"


def _parse_time(text: str, now_ns: int) -> int:
    if (timestamp_ns := parse_time_ns(text, now_ns)) is None:
        raise click.UsageError(no_time(text))
    return timestamp_ns
