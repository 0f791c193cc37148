"""The project's own Django app, which provides the system checks for settings and the ``up`` command."""

import os
import sys

import structlog
from django.apps import AppConfig
from django.conf import settings

from phlareweb.server.config.data_folders import close_data_folders

log = structlog.get_logger(__name__)


class PhlarewebConfig(AppConfig):
    """Registers the system checks, protects the data and metric files, and logs ignored environment variables."""

    name = "phlareweb.server"
    label = "phlareweb"

    def ready(self) -> None:
        import phlareweb.server.config.checks  # noqa: F401  registers on import, which needs the apps to be loaded

        if settings.ROLE:
            close_data_folders()

        if os.environ.get("PROMETHEUS_MULTIPROC_DIR"):
            from phlareweb.server.probes import metric_files

            metric_files.install()

        # Importing the module would change the environment of a program that is none of our entry points.
        server_process = sys.modules.get("phlareweb.server.host.server_process")
        if server_process and server_process.IGNORED_VARIABLES:
            log.warning(
                "variables_ignored",
                names=",".join(server_process.IGNORED_VARIABLES),
                hint="They are taken to be another application's. Use PHLARE_* variables to configure this server.",
            )
        if server_process and server_process.MISSING_SETTINGS:
            log.error(
                "settings_module_not_found",
                module=server_process.MISSING_SETTINGS,
                hint="The server runs WITHOUT it. If it extends phlareweb.settings, add its folder to PYTHONPATH.",
            )
