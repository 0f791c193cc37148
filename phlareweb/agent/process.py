"""Creates and starts the profiler. There is at most one profiler per process."""

from __future__ import annotations

import os
import sys
from dataclasses import replace
from importlib import import_module

from phlareweb.agent import otel, spans
from phlareweb.agent.config import AgentConfig, agent_config
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.delivery.program_name import program_name
from phlareweb.agent.delivery.validation import is_server_url
from phlareweb.agent.integrations.registry import register_integrations
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.uwsgi import defer_to_workers
from phlareweb.config.variables import Problem, Variables

_installed: list[ProcessProfiler] = []


def installed_profiler() -> ProcessProfiler | None:
    """Return the profiler of this process, which may not have started yet."""
    return _installed[0] if _installed else None


def configuration(application: str, folder: str = "") -> tuple[AgentConfig, list[Problem]]:
    """Return the settings from the environment, and a list of invalid settings. ``folder`` is the source
    code's root.
    """
    env = Variables(os.environ)
    return agent_config(env, application, folder), env.problems


def install(config: AgentConfig) -> None:
    """Create the profiler if it does not exist. Sampling begins with :func:`start`, or with the first
    request or job.
    """
    if not _installed:
        _installed.append(profiler := ProcessProfiler(config))
        register_integrations(profiler, config)
        profiler.import_hooks.register(otel.MODULE, otel.hook_opentelemetry)
        profiler.import_hooks.register(spans.MODULE, spans.follow_spans)


def start() -> bool:
    """Start the installed profiler without waiting for a request or job. Return whether the profiler is running.

    In a uWSGI master, this returns True but only the workers are profiled.
    """
    if (profiler := installed_profiler()) is None:
        return False
    if not profiler.is_running and defer_to_workers(profiler):
        return True
    profiler.ensure_started()
    return profiler.is_running


def profile_program(application: str = "", url: str = "") -> bool:
    """Install and start the profiler, and return whether it is running.

    Errors are reported on stderr and never raised.
    """
    try:
        if sys.platform != "linux":
            raise OSError("the profiler needs Linux")
        config, problems = configuration(application or program_name(sys.orig_argv or sys.argv, os.getcwd()))
        for problem in problems:
            report_once(f"{problem.message} {problem.hint}")
        url = url or config.url or ("" if os.environ.get("PHLARE_AGENT_URL") else _local_server())
        if not is_server_url(url):
            raise ValueError("the server's URL is invalid; write http://host:4040")
        install(replace(config, url=url, application=application or config.application))
        return start()
    except Exception as error:
        report_once(f"not profiled: {type(error).__name__}: {error}")
        return False


def _local_server() -> str:
    # Slow to import, and `phlare run` does not need it.
    return import_module("phlareweb.host.local_servers").server_url()
