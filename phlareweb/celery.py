"""The Celery application.

This module imports no tasks. Workers import ``ingest.tasks`` at startup (``CELERY_IMPORTS``), while Celery beat and the
web server refer to tasks by name. Processes that never run a compiled kernel therefore do not load the kernels.
"""

import importlib
import os
import warnings
from typing import Any

from phlareweb.server.host import server_process

# isort: split
import django
from celery import Celery
from celery.exceptions import SecurityWarning
from celery.signals import import_modules, setup_logging
from django.conf import settings

from ingest.adapters.db.database_version import reject_newer_database
from ingest.adapters.redis.redis_connections import reject_old_server
from phlareweb.server.config.checks import reject_bad_environment
from phlareweb.server.config.multitenancy import keep_multitenancy

if "REMAP_SIGTERM" in server_process.IGNORED_VARIABLES:
    # The command `celery` has imported this module before ours, and the module reads the variable only once.
    importlib.reload(importlib.import_module("billiard.common"))
os.environ.setdefault("DJANGO_SETTINGS_MODULE", "phlareweb.settings")
# Celery would run all system checks in each worker, which imports the whole web application. Our own checks are run
# below instead.
os.environ.setdefault("CELERY_SKIP_CHECKS", "1")

# Celery warns about running as root because of pickled messages, which are not accepted here.
warnings.filterwarnings("ignore", category=SecurityWarning)

if settings.ROLE == "ingester":
    # Celery's Django integration would close database and cache connections around every write, which uses neither.
    app = Celery("phlareweb", fixups=[])
    import_modules.connect(lambda **_kwargs: django.setup(), weak=False)
else:
    app = Celery("phlareweb")
app.config_from_object("django.conf:settings", namespace="CELERY")


@setup_logging.connect
def _leave_logging_alone(**_kwargs: Any) -> None:
    """Stop Celery from configuring logging, because Django has already configured it.

    Celery skips its logging setup whenever this signal has a receiver, so the function needs no body.
    """


if settings.ROLE:
    reject_bad_environment(settings.PHLARE_ENVIRONMENT)
    reject_old_server(settings.REDIS_URL)
    reject_newer_database()
if settings.ROLE in ("worker", "beat"):  # an ingester stores whichever tenants it is sent
    keep_multitenancy()
if settings.ROLE in ("ingester", "worker", "beat") and settings.METRICS_PORT:
    from phlareweb.server.probes.role_checks import install

    install()  # imported lazily, because it loads an HTTP server
if settings.ROLE == "ingester":
    # Given as a string, so that only the worker that runs the step imports it.
    app.steps["worker"].add("ingest.bootsteps:IngesterStep")
if settings.ROLE == "worker":
    app.steps["worker"].add("ingest.bootsteps:BlockReadsStep")
    app.steps["worker"].add("ingest.bootsteps:StorageStep")
    app.steps["worker"].add("ingest.bootsteps:RulesStep")
