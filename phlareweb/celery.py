"""The Celery application.

Loads no task by itself: workers import ``ingest.tasks`` when they start (``CELERY_IMPORTS``), beat and the web server
only know names. That keeps kernels out of processes that never run one.
"""

from __future__ import annotations

import os
import warnings
from typing import Any

from celery import Celery
from celery.exceptions import SecurityWarning
from celery.signals import setup_logging
from django.conf import settings
from django.utils.module_loading import import_string

from ingest.adapters.redis.redis_connections import reject_old_server
from phlareweb.checks import reject_bad_environment

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "phlareweb.settings")
# Celery runs all system checks in each worker, which loads the whole web side into it; ours are run below.
os.environ.setdefault("CELERY_SKIP_CHECKS", "1")

# Celery warns of root because a pickled message could do anything; none is accepted here.
warnings.filterwarnings("ignore", category=SecurityWarning)

app = Celery("phlareweb")
app.config_from_object("django.conf:settings", namespace="CELERY")


@setup_logging.connect
def _leave_logging_alone(**_kwargs: Any) -> None:
    """Django has configured logging for every process alike; a receiver here keeps Celery from doing it again."""


if settings.ROLE:
    reject_bad_environment(settings.PHLARE_ENVIRONMENT)
    reject_old_server(settings.REDIS_URL)
if settings.ROLE in ("ingester", "worker", "beat") and settings.METRICS_PORT:
    import_string("phlareweb.role_checks.install")()  # by name, so that only who serves them loads a server
if settings.ROLE == "ingester":
    # By name, so that the step and what it needs are imported by the worker that runs it.
    app.steps["worker"].add("ingest.bootsteps:IngesterStep")
if settings.ROLE in ("ingester", "worker"):
    app.steps["worker"].add("ingest.bootsteps:LegacyQueuesStep")
if settings.ROLE == "worker":
    app.steps["worker"].add("ingest.bootsteps:StorageStep")
    app.steps["worker"].add("ingest.bootsteps:RulesStep")
