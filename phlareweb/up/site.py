"""The site as every role has it: applications, addresses and tasks, loaded once and then forked into the roles.

What roles differ in comes from variables of their own, so each reads the settings again.
"""

from __future__ import annotations

import os
from importlib import import_module, reload
from pathlib import Path

import django
from django.apps import apps
from django.conf import Settings, settings
from django.urls import get_resolver
from django.utils.module_loading import import_string
from prometheus_client import REGISTRY

#: Starts a profiler, which is a thread: no fork takes it along.
_PROFILER = "PHLARE_AGENT_URL"
#: What the roles import beyond the addresses of the site.
_PARTS = (
    "ingest.api.grpc_process",
    "ingest.api.push_application",
    "phlareweb.query_application",
    "ingest.bootsteps",
    "ingest.tasks",
)


def load() -> None:
    """Load what reads settings while it is imported and does not depend on the role."""
    profiler = os.environ.pop(_PROFILER, None)
    django.setup()
    for name in _PARTS:
        import_module(name)
    for name in settings.MIDDLEWARE:
        import_string(name)
    get_resolver().reverse("explore")  # reads all addresses
    if profiler is not None:
        os.environ[_PROFILER] = profiler
    # Every process has a file for each kind of metric; the one that nobody asks anything needs none.
    for file in Path(os.environ["PROMETHEUS_MULTIPROC_DIR"]).glob(f"*_{os.getpid()}.db"):
        file.unlink()


def take_role() -> None:
    """Be the process that the variables say, in a fork of the one that loaded the site."""
    module = reload(import_module(settings.SETTINGS_MODULE))
    settings._wrapped = Settings(module.__name__)
    apps.get_app_config("phlareweb_agent").ready()
    list(REGISTRY.collect())  # so that metrics have files of this process from the beginning
