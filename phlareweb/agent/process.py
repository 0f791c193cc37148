"""Chooses, makes and starts the profiler of this process."""

from __future__ import annotations

import os
import sys
from dataclasses import replace
from importlib import import_module
from importlib.metadata import distributions
from importlib.util import find_spec
from pathlib import Path

from phlareweb.agent.config import AgentConfig, Clock, agent_config
from phlareweb.agent.frameworks import label_routes
from phlareweb.agent.installed import ProcessProfiler, keep, sampler
from phlareweb.agent.profiler import Profiler
from phlareweb.agent.sampler import Sampler
from phlareweb.local_servers import server_url
from phlareweb.variables import Problem, Variables

_DDTRACE = "4.16.1"


def configuration(application: str, folder: str = "") -> tuple[AgentConfig, list[Problem]]:
    """Return the configuration from the environment, and its faults; ``folder`` is that of the project's source."""
    env = Variables(os.environ)
    return agent_config(env, application, folder), env.problems


def package(clock: Clock) -> str:
    """Return the package that takes the samples here; raises ImportError if none can."""
    # Its settings are those of the process: a program that traces with it needs its own.
    is_in_use = "ddtrace" in sys.modules or any(name.startswith("DD_") for name in os.environ)
    can_use = {
        "ddtrace": not is_in_use and _has_supported_ddtrace(),
        "pyroscope": find_spec("pyroscope") is not None,
    }
    for name in ("pyroscope", "ddtrace") if clock is Clock.WALL else ("ddtrace", "pyroscope"):
        if can_use[name]:
            return name
    if is_in_use:
        raise ImportError("this program uses ddtrace itself, whose profiles DD_TRACE_AGENT_URL can send to the server")
    raise ImportError(f"no package here can take samples. Help: {sys.executable} -m pip install 'ddtrace=={_DDTRACE}'")


def _has_supported_ddtrace() -> bool:
    """The profiler calls private functions of ddtrace during requests; in other versions they raise."""
    return find_spec("ddtrace") is not None and all(one.version == _DDTRACE for one in distributions(name="ddtrace"))


def what_is_missing(config: AgentConfig) -> str:
    """Return what has to be installed before this process can be profiled; empty if nothing, or if it need not be."""
    if not config.url or sampler() is not None:
        return ""
    try:
        package(config.clock)
    except ImportError as error:
        return str(error)
    return ""


def install(config: AgentConfig) -> ProcessProfiler:
    """Make the profiler of this process; it samples nothing yet. Raises ImportError without a package for it."""
    if (made := sampler()) is not None:
        return made
    if package(config.clock) == "pyroscope":
        return keep(Sampler(config, import_module("pyroscope")))
    keep(profiler := Profiler(config))
    label_routes(profiler)
    return profiler


def start() -> bool:
    """Profile this process from now on, for programs that serve neither requests nor tasks; returns whether it is."""
    one = sampler()
    if one is None:
        return False
    one.ensure_started()
    return one.is_running


def profile_program(application: str = "", url: str = "") -> bool:
    """Profile this process from now on, whatever it is; returns whether it is. Says what is wrong with a setting."""
    config, problems = configuration(application or Path(sys.argv[0] if sys.argv else "").stem or "python")
    for problem in problems:
        print(f"phlare: {problem.message} {problem.hint}", file=sys.stderr)
    config = replace(config, url=url or config.url or server_url(), application=application or config.application)
    try:
        install(config)
    except ImportError as error:
        print(f"phlare: not profiled: {error}", file=sys.stderr)
    return start()
