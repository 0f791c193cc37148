"""The WSGI application that the web server imports in each of its workers."""

from __future__ import annotations

import os

from phlareweb.host import server_process  # noqa: F401

# isort: split
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.urls import is_valid_path
from django.utils.module_loading import import_string

from ingest.adapters.db.database_version import reject_newer_database
from ingest.adapters.redis.redis_connections import reject_old_server
from ingest.jit import compilation
from phlareweb.config.checks import log_warnings, reject_bad_environment
from phlareweb.up.launch import die_with_parent
from phlareweb.up.preload import rarely_collect
from phlareweb.web.base_path import BasePath

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "phlareweb.settings")

if settings.ROLE == "web":
    # Without this, workers would outlive the web server's parent process if it is killed.
    die_with_parent(os.getppid())
reject_bad_environment(settings.PHLARE_ENVIRONMENT)
if settings.ROLE == "web":
    reject_old_server(settings.REDIS_URL)
    reject_newer_database()
rarely_collect()
_site = get_wsgi_application()
# Imported lazily, because these modules need the Django apps that the line above sets up.
_site = import_string("phlareweb.web.query_application.QueryApplication")(_site)
application = import_string("ingest.api.push_application.PushApplication")(_site)
_why_closed = None
if settings.ROLE == "web" and compilation.progress() is not None:
    _has_started = import_string("ingest.wiring.health_status.has_started")
    _starting_site = import_string("phlareweb.web.starting_site.StartingSite")
    application = _starting_site(application, _has_started, compilation.progress)
    _why_closed = application.why_closed
if settings.BASE_PATH:
    application = BasePath(application, settings.BASE_PATH, lambda path: bool(is_valid_path(path)))
if settings.ROLE == "web":
    log_warnings()
    import_string("ingest.wiring.health_status.get_health_watch")()  # starts the background health checks
    if settings.GRPC_PORT:
        # Imported only if enabled, because the gRPC library takes 19 MB.
        import_string("ingest.api.grpc_process.serve")(_why_closed)
