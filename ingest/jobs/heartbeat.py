"""Requests the operator's heartbeat URL while a new incident would reach its receivers.

Web processes send it, because a worker cannot know that any process accepts pushes. The heartbeat needs evidence for
every step: an unknown state or an error withholds it.
"""

from typing import Final

import redis
import structlog
from django.conf import settings

from ingest.adapters.alerting import webhook
from ingest.adapters.redis.keys import RECEIVER_PREFIX
from ingest.application import receivers
from ingest.application.health_status import get_health_watch
from ingest.jobs import checks
from ingest.polling_thread import PollingThread
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.querier.types import UnavailableError
from ingest.wiring import processes
from phlareweb.common.text.urls import parse_address
from ring.core.availability import Coverage

log = structlog.get_logger(__name__)

#: A minute with the default tick.
_TICKS_PER_HEARTBEAT: Final = 4
#: Exists for one interval after a heartbeat, so that only one process sends it.
_SENT_KEY: Final = f"{RECEIVER_PREFIX}heartbeat"


def start_heartbeat() -> None:
    """Start this process's heartbeat thread."""
    logged_problem = ""

    def poll() -> None:
        nonlocal logged_problem
        try:
            problem = _find_problem() or _send()
        except (UnavailableError, redis.RedisError) as error:
            problem = str(error)
        if problem and problem != logged_problem:
            log.warning("heartbeat_url_withheld", problem=problem)
        logged_problem = problem

    PollingThread("heartbeat-url", poll, settings.INGEST.tick_seconds).start()


def _find_problem() -> str:
    """Return why a new incident might go unreported, or an empty string. Raises UnavailableError."""
    health = get_health_watch().verdict
    if health.pushes is not Coverage.ALL or health.queries is not Coverage.ALL:
        return health.summary
    if not checks.are_checks_running():
        return "The workers have not completed the checks for findings recently."
    # One of many tenants must not be able to page the operator with a receiver of its own.
    is_shared = settings.INGEST.multitenancy_enabled
    listed = receivers.listed_for(() if is_shared else (DEFAULT_TENANT,))
    if not listed.is_complete:
        return "No worker has reported its receivers."
    for receiver, state in listed.receivers:
        if state.problem or state.undelivered or (state.refused and not is_shared):
            return f"Messages to the receiver {receiver.name} fail. Repair it, and then test it on the alerts page."
    return ""


def _send() -> str:
    """Send the heartbeat if it is due. Return why that failed, or an empty string."""
    interval_ms = round(_TICKS_PER_HEARTBEAT * settings.INGEST.tick_seconds * 1000)
    if not processes.get_redis().set(_SENT_KEY, b"", nx=True, px=interval_ms):
        return ""
    problem = webhook.get(parse_address(settings.INGEST.heartbeat_url)).problem
    return problem and f"The request to PHLARE_HEARTBEAT_URL failed. {problem}"
