"""The WSGI application that the web server imports in each of its workers."""

import os
from typing import Any

from phlareweb.server.host import server_process  # noqa: F401

# isort: split
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.urls import is_valid_path

from ingest.adapters.db.database_version import reject_newer_database
from ingest.adapters.redis.redis_connections import reject_old_server
from ingest.jit import compilation
from phlareweb.server.config.checks import log_warnings, reject_bad_environment
from phlareweb.server.config.multitenancy import keep_multitenancy
from phlareweb.server.up.launch import die_with_parent
from phlareweb.server.up.preload import rarely_collect
from phlareweb.server.web.base_path import BasePath

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "phlareweb.settings")

if settings.ROLE == "web":
    # Without this, workers would outlive the web server's parent process if it is killed.
    die_with_parent(os.getppid())
reject_bad_environment(settings.PHLARE_ENVIRONMENT)
if settings.ROLE == "web":
    reject_old_server(settings.REDIS_URL)
    reject_newer_database()
    keep_multitenancy()
rarely_collect()
_site = get_wsgi_application()
# Imported here, because these modules need the Django apps that the line above sets up.
from ingest.api.push_application import PushApplication  # noqa: E402
from phlareweb.server.web.access_start import settle_access  # noqa: E402
from phlareweb.server.web.query_application import QueryApplication  # noqa: E402

if settings.ROLE == "web":
    settle_access()
application: Any = PushApplication(QueryApplication(_site))
_why_closed = None
if settings.ROLE == "web" and compilation.progress() is not None:
    from ingest.application.health_status import has_started
    from phlareweb.server.web.starting_site import StartingSite

    application = StartingSite(application, has_started, compilation.progress)
    _why_closed = application.why_closed
if settings.BASE_PATH:
    application = BasePath(application, settings.BASE_PATH, lambda path: bool(is_valid_path(path)))
if settings.ROLE == "web":
    log_warnings()
    from ingest.application.health_status import get_health_watch

    get_health_watch()  # starts the background health checks
    if settings.INGEST.heartbeat_url:
        from ingest.jobs.heartbeat import start_heartbeat

        start_heartbeat()
    if settings.GRPC_PORT:
        # Imported only if enabled, because the gRPC library takes 19 MB.
        from ingest.api.grpc_process import serve

        serve(_why_closed)
