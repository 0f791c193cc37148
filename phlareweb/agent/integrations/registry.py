"""Registers every integration. The ``HOOKS`` of each one map a library's modules to the functions that patch them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from phlareweb.agent.config import AgentConfig
from phlareweb.agent.integrations import (
    aiohttp,
    child_processes,
    clients,
    connections,
    django,
    django_tasks,
    drivers,
    executors,
    flask,
    graphql,
    grpc,
    grpc_clients,
    jobs,
    notebooks,
    orms,
    pytest_sessions,
    servers,
    starlette,
    templates,
    workers,
)
from phlareweb.agent.integrations.destinations import Destinations
from phlareweb.agent.integrations.statements import StatementCache
from phlareweb.agent.profiler import ProcessProfiler

#: Features that only recent versions have. Nothing is missed without them.
_OPTIONAL_MODULES = (
    "django.tasks.signals",
    "django_tasks.signals",
    "gunicorn.workers.gasgi",
    "redis.asyncio.client",
    "redis.asyncio.cluster",
    "redis.cluster",
)


def register_integrations(profiler: ProcessProfiler, config: AgentConfig) -> None:
    """Run each hook once the program has imported its module."""

    def register(hooks: Mapping[str, Callable[..., None]], *arguments: object) -> None:
        for module, hook in hooks.items():
            profiler.import_hooks.register(module, partial(hook, profiler, *arguments))
            if module not in _OPTIONAL_MODULES:
                profiler.import_hooks.expect(module)

    for integration in (servers, django, flask, starlette, aiohttp, graphql, grpc, jobs, executors, templates, workers):
        register(integration.HOOKS)
    register(child_processes.HOOKS)
    register(django_tasks.HOOKS)
    register(notebooks.HOOKS)
    register(pytest_sessions.HOOKS)
    statements = StatementCache() if config.sql else None
    for integration in (orms, drivers):
        register(integration.HOOKS, statements)
    if config.outgoing:
        register(connections.HOOKS)
        destinations = Destinations()
        for integration in (clients, grpc_clients):
            register(integration.HOOKS, destinations)
