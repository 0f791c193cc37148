"""Wires up notifications of new releases."""

from __future__ import annotations

import time

import structlog
from django.conf import settings
from django.db import DatabaseError

from ingest.adapters.alerting.receiver_records import NotificationSubject, ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.adapters.alerting.webhook import RedisNotifiedReleases
from ingest.adapters.catalogue.retention_preview import tenants_with_blocks
from ingest.insights.releases.comparer import Comparer
from ingest.insights.releases.notification import Message, ReleaseWatch
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.wiring import processes, receivers

log = structlog.get_logger(__name__)


def notify_releases(comparer: Comparer) -> None:
    """Send notifications of all tenants' new releases. Errors are logged, and the next run retries."""
    for endpoint in receivers.endpoints(ReceiverKind.RELEASE_WEBHOOK):
        _notify(endpoint, comparer)


class _WebhookUnavailableError(Exception):
    """The webhook is down. This error aborts the run, because every further message would block the worker."""


def _notify(endpoint: ReceiverEndpoint, comparer: Comparer) -> None:
    def send(message: Message) -> bool:
        tenant = message["tenant"] if settings.INGEST.multitenancy_enabled else ""
        subject = NotificationSubject(tenant, message["service_name"])
        result = receivers.get_sender().announce(endpoint, subject, message, settings.INGEST.site_url)
        if result.problem and not result.is_rejection:
            raise _WebhookUnavailableError
        return not result.problem

    watch = ReleaseWatch(
        processes.get_querier(),
        comparer,
        processes.get_releases(),
        RedisNotifiedReleases(processes.get_redis()),
        send,
        endpoint.escape,
        lambda: time.time_ns() // 1_000_000,
    )
    try:
        tenants = tenants_with_blocks()
    except DatabaseError as error:
        log.warning("releases_not_watched", problem=str(error))
        return
    for tenant in tenants:
        try:
            if label := processes.get_limits(tenant).release_label:
                watch.check(tenant, label)
        except _WebhookUnavailableError:
            return
        except (QueryRejectedError, UnavailableError) as error:
            log.warning("releases_not_watched", tenant=tenant, problem=str(error))
