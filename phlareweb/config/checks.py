"""Django system checks for the configuration."""

from __future__ import annotations

import ipaddress
import sys
from collections.abc import Iterable
from typing import Any

import structlog
from django.conf import settings
from django.core.checks import CheckMessage, Error, Warning, register

from phlareweb.config.env import Environment, Problem, ProblemId

log = structlog.get_logger(__name__)

#: The tag of our checks. Commands use it to skip the other checks, which import the whole web application.
TAG = "phlare"


@register(TAG)
def environment_is_understood(**_kwargs: Any) -> list[CheckMessage]:
    """Report every variable with an invalid value, and every unknown ``PHLARE_*`` variable."""
    environment: Environment = settings.PHLARE_ENVIRONMENT
    return [_message(problem) for problem in (*environment.problems, *environment.unknown_variables())]


@register(TAG)
def access_is_controlled_where_others_can_reach_it(**_kwargs: Any) -> list[CheckMessage]:
    """Warn if the server listens on a non-loopback address without access control."""
    return [_message(problem) for problem in _open_ports()]


def open_to_others(bind: str, access_enabled: bool) -> Problem | None:
    """Return a warning for listening on ``bind``, or None if it is a loopback address or access control is on."""
    if access_enabled or _is_loopback(bind):
        return None
    return Problem(
        ProblemId.OPEN_TO_OTHERS,
        "PHLARE_BIND",
        f"The server listens on {bind} and access control is off: everyone who can reach it can read and write "
        "all data.",
        "Set PHLARE_ACCESS_ENABLED=1 (see docs/how-to/access.md), or authenticate users in a proxy.",
    )


def log_warnings() -> None:
    """Log ignored settings and open ports in a server process, where system checks do not run."""
    for problem in settings.PHLARE_ENVIRONMENT.problems:
        log.warning("setting_ignored", problem=problem.message, hint=problem.hint)
    for problem in _open_ports():
        log.warning("open_to_others", problem=problem.message, hint=problem.hint)


def _open_ports() -> list[Problem]:
    binds = {settings.BIND, *([settings.GRPC_BIND] if settings.GRPC_PORT else [])}
    found = [open_to_others(bind, settings.ACCESS_ENABLED) for bind in sorted(binds)]
    return [problem for problem in found if problem is not None]


def _is_loopback(bind: str) -> bool:
    if bind == "localhost":
        return True
    try:
        return ipaddress.ip_address(bind.strip("[]")).is_loopback
    except ValueError:
        return False  # a host name or an empty string may resolve to any address


def reject_bad_environment(environment: Environment) -> None:
    """Exit with one line per problem if the environment is invalid.

    Server processes call this at startup, because system checks do not run in them.
    """
    if not all(problem.id.is_warning for problem in environment.problems):
        sys.exit("\n".join(_lines(environment.problems)))


def _message(problem: Problem) -> CheckMessage:
    kind = Warning if problem.id.is_warning else Error
    return kind(problem.message, hint=problem.hint or None, id=str(problem.id))


def _lines(problems: Iterable[Problem]) -> list[str]:
    return [f"({problem.id}) {problem.message} {problem.hint}".rstrip() for problem in problems]
