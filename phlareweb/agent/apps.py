"""The Django app that profiles a project. To use it, add ``"phlareweb.agent"`` to INSTALLED_APPS and set
PHLARE_AGENT_URL.

The Django agent starts with the first request or task, because a forking master has nothing to profile.
"""

from __future__ import annotations

import os
import sys
from typing import Any

from django.apps import AppConfig
from django.conf import settings
from django.core.checks import CheckMessage, Error, register

from phlareweb.agent.config import Start
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.delivery.program_name import with_role
from phlareweb.common.variables import ProblemId

_NOTICES = (ProblemId.UNKNOWN_VARIABLE, ProblemId.DOUBTFUL_VALUE)


class PhlareAgentConfig(AppConfig):
    """Does nothing unless PHLARE_AGENT_URL is set, so it may stay installed everywhere."""

    name = "phlareweb.agent"
    label = "phlareweb_agent"

    def ready(self) -> None:
        """Install the profiler."""
        # The server's own settings report the problems of all its variables.
        is_server = hasattr(settings, "PHLARE_ENVIRONMENT")
        if is_server and not os.environ.get("PHLARE_AGENT_URL"):
            return  # loading the profiler would slow down each of its commands
        from phlareweb.agent import process

        application = with_role(os.environ.get("DJANGO_SETTINGS_MODULE", "django").partition(".")[0], sys.orig_argv)
        config, problems = process.configuration(application, str(getattr(settings, "BASE_DIR", "")))

        problems = [] if is_server else problems
        notices = [problem for problem in problems if problem.id in _NOTICES]

        @register
        def agent_is_configured(**_kwargs: Any) -> list[CheckMessage]:
            errors = [problem for problem in problems if problem not in notices]
            return [Error(error.message, hint=error.hint or None, id=str(error.id)) for error in errors]

        if not config.url:
            return
        for problem in notices:
            report_once(f"{problem.message} {problem.hint}")
        process.install(config)
        if config.start is Start.AT_ONCE:
            process.start()
