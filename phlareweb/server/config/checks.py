"""Django system checks for the configuration."""

import sys
from collections.abc import Iterable
from typing import Any

import structlog
from django.conf import settings
from django.core.checks import CheckMessage, Error, Warning, register

from phlareweb.server.config.env import Environment, Problem

log = structlog.get_logger(__name__)

#: The tag of our checks. Commands use it to skip the other checks, which import the whole web application.
TAG = "phlare"


@register(TAG)
def environment_is_understood(**_kwargs: Any) -> list[CheckMessage]:
    """Report every variable with an invalid value, and every unknown ``PHLARE_*`` variable."""
    environment: Environment = settings.PHLARE_ENVIRONMENT
    return [_message(problem) for problem in (*environment.problems, *environment.unknown_variables())]


def log_warnings() -> None:
    """Log ignored settings in a server process, where system checks do not run."""
    for problem in settings.PHLARE_ENVIRONMENT.problems:
        log.warning("setting_ignored", problem=problem.message, hint=problem.hint)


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
