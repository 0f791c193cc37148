"""Sends notifications of new releases."""

import structlog
from django.conf import settings
from django.db import DatabaseError

from ingest.adapters.alerting.receiver_records import NotificationSubject, ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.adapters.catalogue.retention_preview import tenants_with_blocks
from ingest.adapters.insights import release_outbox, verdict_records
from ingest.application import receivers
from ingest.clock import unix_ms
from ingest.insights.releases.notification import Message, ReleaseWatch
from ingest.insights.releases.verdicts import ReleaseVerdicts
from ingest.profiles.retention_rules import periods_of
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.wiring import processes

log = structlog.get_logger(__name__)


def notify_releases(verdicts: ReleaseVerdicts) -> bool:
    """Send notifications of all tenants' new releases. Return False after a logged error; the next run retries."""
    results = [_notify(endpoint, verdicts) for endpoint in receivers.endpoints(ReceiverKind.RELEASE_WEBHOOK)]
    return all(results)


def delete_expired() -> None:
    """Apply retention and deletions to the stored verdicts. Errors are logged."""
    try:
        verdict_records.delete_expired(lambda tenant: periods_of(processes.get_limits(tenant)), unix_ms())
        release_outbox.delete_expired(unix_ms())
    except UnavailableError as error:
        log.warning("verdicts_not_expired", problem=str(error))


class _WebhookUnavailableError(Exception):
    """The webhook is down. This error aborts the run, because every further message would block the worker."""


def _notify(endpoint: ReceiverEndpoint, verdicts: ReleaseVerdicts) -> bool:
    def send(message: Message) -> bool:
        tenant = message["tenant"] if settings.INGEST.multitenancy_enabled else ""
        subject = NotificationSubject(tenant, message["service_name"])
        result = receivers.get_sender().announce(endpoint, subject, message, settings.INGEST.site_url)
        if result.problem and not result.is_rejection:
            raise _WebhookUnavailableError
        return not result.problem

    watch = ReleaseWatch(
        processes.get_querier(),
        verdicts,
        processes.get_releases(),
        release_outbox.OrmReleaseOutbox(unix_ms),
        send,
        endpoint.escape,
        unix_ms,
    )
    try:
        tenants = tenants_with_blocks()
    except DatabaseError as error:
        log.warning("releases_not_watched", problem=str(error))
        return False
    has_succeeded = True
    for tenant in tenants:
        try:
            if label := processes.get_limits(tenant).release_label:
                watch.check(tenant, label)
        except _WebhookUnavailableError:
            return False
        except (QueryRejectedError, UnavailableError) as error:
            log.warning("releases_not_watched", tenant=tenant, problem=str(error))
            # A tenant's own limits are no fault of the server, and no retry would help.
            has_succeeded &= isinstance(error, QueryRejectedError)
    return has_succeeded
