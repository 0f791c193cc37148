"""Creates and starts the profiler. There is at most one profiler per process."""

from __future__ import annotations

import os
import sys
from dataclasses import replace

from phlareweb.agent import otel, spans
from phlareweb.agent.config import AgentConfig, agent_config, doubtful_labels
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.delivery.program_name import application_package, program_name, project_folder
from phlareweb.agent.delivery.protocol import LOCAL_URL_VARIABLE, PROJECT_VARIABLE
from phlareweb.agent.delivery.validation import is_server_url
from phlareweb.agent.errors import is_own_error
from phlareweb.agent.integrations.registry import register_integrations
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.release import read_checkout, release_of_other_tools
from phlareweb.agent.uwsgi import defer_to_workers
from phlareweb.common.variables import Problem, Variables

_installed: list[ProcessProfiler] = []


def installed_profiler() -> ProcessProfiler | None:
    """Return the profiler of this process, which may not have started yet."""
    return _installed[0] if _installed else None


def configuration(application: str, folder: str = "") -> tuple[AgentConfig, list[Problem]]:
    """Return the settings from the environment, and the invalid and unknown ones.

    ``application`` is the default service name, and ``folder`` is the root of the source code.
    """
    env = Variables({name: value for name, value in os.environ.items() if name.startswith(("PHLARE_AGENT_", "OTEL_"))})
    config = agent_config(env, application, folder)
    if not config.packages:
        detected = application_package(sys.orig_argv) or os.environ.get("DJANGO_SETTINGS_MODULE", "").partition(".")[0]
        config = replace(config, packages=(detected,) if detected else ())
    if "version" not in dict(config.labels):
        folder = folder or os.environ.get(PROJECT_VARIABLE) or project_folder(sys.orig_argv, os.getcwd())
        release = release_of_other_tools(os.environ)
        config = replace(config, detected_release=release, checkout=None if release else read_checkout(folder))
    return config, [*env.problems, *env.unknown_variables(), *doubtful_labels(config)]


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
    profiler.is_enabled = True
    if not profiler.is_running and defer_to_workers(profiler):
        return True
    profiler.ensure_started()
    return profiler.is_running


def profile_program(application: str = "", url: str = "", is_injected: bool = False) -> bool:
    """Install and start the profiler, and return whether it is running.

    Errors are reported on stderr and never raised.
    """
    return install_for_program(application, url, is_injected) and start()


def install_for_program(application: str = "", url: str = "", is_injected: bool = False) -> bool:
    """Install the profiler with the settings of the environment. Return False after reporting an error."""
    try:
        if sys.platform != "linux":
            raise OSError("the profiler needs Linux")
        config, problems = configuration(application or program_name(sys.orig_argv or sys.argv, os.getcwd()))
        for problem in problems:
            report_once(f"{problem.message} {problem.hint}")
        if not (url or os.environ.get("PHLARE_AGENT_URL")):
            config = replace(config, url=os.environ.get(LOCAL_URL_VARIABLE) or _local_server(), is_url_discovered=True)
        url = url or config.url
        if not is_server_url(url):
            raise ValueError("the server's URL is invalid; write http://host:4040")
        install(replace(config, url=url, application=application or config.application, is_injected=is_injected))
    except Exception as error:
        if not is_own_error(error):
            raise
        report_once(f"not profiled: {type(error).__name__}: {error}")
        return False
    return True


def _local_server() -> str:
    # Slow to import, and `phlare run` does not need it.
    from phlareweb.host.local_servers import server_url

    return server_url()
