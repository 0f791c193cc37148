"""Registers every integration. The ``HOOKS`` of each one map a library's modules to the functions that patch them."""

from __future__ import annotations

from functools import partial

from phlareweb.agent.config import AgentConfig
from phlareweb.agent.integrations import (
    aiohttp,
    django,
    drivers,
    executors,
    flask,
    graphql,
    grpc,
    jobs,
    orms,
    servers,
    starlette,
    templates,
)
from phlareweb.agent.integrations.statements import StatementCache
from phlareweb.agent.profiler import ProcessProfiler


def register_integrations(profiler: ProcessProfiler, config: AgentConfig) -> None:
    """Run each hook once the program has imported its module."""
    for integration in (servers, django, flask, starlette, aiohttp, graphql, grpc, jobs, executors, templates):
        for module, hook in integration.HOOKS.items():
            profiler.import_hooks.register(module, partial(hook, profiler))
    statements = StatementCache() if config.sql else None
    for integration in (orms, drivers):
        for module, hook in integration.HOOKS.items():
            profiler.import_hooks.register(module, partial(hook, profiler, statements))
