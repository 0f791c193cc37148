"""Preloads the Django apps, URLs and tasks in the fork server, so that all forked processes share them.

Each role has different environment variables, so each forked process reloads the settings.
"""

import os
from importlib import import_module, reload
from pathlib import Path

import django
from django.apps import apps
from django.conf import Settings, settings
from django.db import connections
from django.urls import get_resolver
from django.utils.module_loading import import_string
from prometheus_client import REGISTRY

#: This variable starts the profiler's thread, which would not survive a fork.
_PROFILER = "PHLARE_AGENT_URL"
#: Modules that the roles need in addition to the URL configuration.
_PARTS = (
    "ingest.api.grpc_process",
    "ingest.api.push_application",
    "phlareweb.server.web.query_application",
    "ingest.adapters.redis.worker_consumer",
    "ingest.bootsteps",
    "ingest.tasks",
)


def load() -> None:
    """Set up Django, and import the modules that read settings on import but do not depend on the role."""
    profiler = os.environ.pop(_PROFILER, None)
    django.setup()
    for name in _PARTS:
        import_module(name)
    for name in settings.MIDDLEWARE:
        import_string(name)
    get_resolver().reverse("explore")  # populates the URL resolver
    if profiler is not None:
        os.environ[_PROFILER] = profiler
    # Remove the fork server's own metric files, because it never records any metrics.
    for file in Path(os.environ["PROMETHEUS_MULTIPROC_DIR"]).glob(f"*_{os.getpid()}.db"):
        file.unlink()


def assume_role() -> None:
    """Reload the settings in a forked process, so that it takes the role given by its environment."""
    module = reload(import_module(settings.SETTINGS_MODULE))
    settings._wrapped = Settings(module.__name__)
    # Django has cached the fork server's database settings, in the handler and in each wrapper. None is connected.
    for wrapper in connections.all(initialized_only=True):
        del connections[wrapper.alias]
    connections.settings = connections.configure_settings(settings.DATABASES)
    apps.get_app_config("phlareweb_agent").ready()
    list(REGISTRY.collect())  # creates this process's metric files up front
