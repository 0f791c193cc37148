"""``phlareweb alertmanagers``: run an Alertmanager for each tenant that has loaded a configuration."""

import shutil
import signal
import threading
import time
from argparse import ArgumentParser
from contextlib import ExitStack, suppress
from typing import Any

import structlog
from django.conf import settings
from django.core.management.base import BaseCommand, CommandError

from ingest.adapters.alerting.alertmanager_processes import Alertmanagers
from ingest.adapters.alerting.egress_proxy import EgressProxy
from ingest.adapters.alerting.receiver_records import ReceiverRecords
from ingest.adapters.redis.redis_connections import redis_client
from ingest.ingester.directory_lock import DirectoryInUseError, DirectoryLock
from ingest.querier.types import UnavailableError
from phlareweb.server.config.multitenancy import keep_multitenancy
from phlareweb.server.up.launch import launcher

log = structlog.get_logger(__name__)

_POLL_SECONDS = 0.5
_RETRY_SECONDS = 5.0
_REDIS_TIMEOUT_SECONDS = 2.0
#: Unchanged delivery failures are written again after this time, because Redis may have restarted.
_REPUBLISH_SECONDS = 10.0


class Command(BaseCommand):
    """Runs the Alertmanagers that are configured in the database, until SIGINT or SIGTERM."""

    help = (
        "Run the tenants' Alertmanagers. Start this command on only one host of an installation. `up` starts it "
        "automatically."
    )
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the options."""
        parser.add_argument(
            "--host",
            default="127.0.0.1",
            help=(
                "address to listen on; only web processes and workers should be able to reach it (default: %(default)s)"
            ),
        )

    def handle(self, *_args: Any, **options: Any) -> None:
        """Supervise the Alertmanager processes, and stop them on exit."""
        program = shutil.which(settings.INGEST.alertmanager_program)
        if program is None:
            raise CommandError(
                "Set PHLARE_ALERTMANAGER_PROGRAM to the Alertmanager executable, such as prometheus-alertmanager."
            )
        folder = settings.DATA_DIR / "alertmanager"
        try:
            DirectoryLock(folder).acquire()
        except DirectoryInUseError as error:
            raise CommandError(f"Another process is already running the Alertmanagers in {folder}.") from error
        ending = threading.Event()
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: ending.set())
        with ExitStack() as cleanup:
            keep_multitenancy()
            blocklist = settings.INGEST.receiver_forbidden_networks
            proxy_url = cleanup.enter_context(EgressProxy(blocklist)).url if blocklist else ""
            running = Alertmanagers(
                [*launcher(), program], folder, options["host"], settings.INGEST.site_url, proxy_url
            )
            cleanup.callback(running.stop)
            _supervise(running, ending)


def _supervise(running: Alertmanagers, ending: threading.Event) -> None:
    """Reconcile the processes with the database, and publish their delivery failures, until ``ending`` is set."""
    timeout = _REDIS_TIMEOUT_SECONDS
    records = ReceiverRecords(redis_client(settings.REDIS_URL, timeout, timeout, **settings.REDIS_SOCKET_OPTIONS))
    published, due = running.failures(), 0.0
    while not ending.wait(_POLL_SECONDS):
        try:
            running.adjust()
        except UnavailableError as error:
            log.warning("alertmanagers_not_adjusted", problem=str(error))
            ending.wait(_RETRY_SECONDS)
        if (failures := running.failures()) != published or time.monotonic() >= due:
            published, due = failures, time.monotonic() + _REPUBLISH_SECONDS
            with suppress(UnavailableError):  # other processes report Redis outages
                records.publish_undelivered(failures)
