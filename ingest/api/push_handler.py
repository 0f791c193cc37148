"""Passes pushes from all endpoints to the distributor, so that every push is counted and recorded in the same way."""

import random
from collections.abc import Callable, Sequence
from enum import StrEnum
from typing import NamedTuple

import structlog

from ingest.api.cost_limits import reject_allocation, reject_stopped
from ingest.api.metrics import observe_discarded, observe_push, observe_rejected, observe_samples
from ingest.distributor.types import Outcome, PushResult, RawSeries
from ingest.inbox.types import METRICS_PUSH
from ingest.metrics.sent_samples import SentSamples
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.reasons import Reason, Rejection
from ingest.scheduling.watch import RequestStoppedError
from ingest.wiring import processes
from ingest.wiring.inbox import get_inbox_buffer

log = structlog.get_logger(__name__)

#: Logged messages are truncated, because they contain client input such as label names.
_MAX_MESSAGE_CHARS = 300


class Endpoint(StrEnum):
    """Endpoints for pushes."""

    PUSH = "push"  #: push.v1.PusherService
    REST = "rest"  #: /api/v1/profiles
    INGEST = "ingest"  #: /ingest
    OTLP = "otlp"  #: OpenTelemetry profiles and metrics
    WRITE = "write"  #: remote write of Prometheus
    DATADOG = "datadog"  #: /profiling/v1/input


#: Placeholder series under which the push inbox lists a push of metrics.
_METRICS = (RawSeries((("__name__", METRICS_PUSH),), ()),)


class PushOrigin(NamedTuple):
    """Tenant, endpoint and client of a push."""

    tenant: str
    endpoint: Endpoint
    user_agent: str = ""  #: as sent, unchecked
    body_bytes: int = 0  #: request size on the wire; 0 if unknown
    waited_ns: int = 0  #: how long the client says that it could not deliver the request
    service_name: str = ""  #: from the URL, for a push that is rejected before its labels are read


def store(origin: PushOrigin, series: Sequence[RawSeries]) -> PushResult:
    """Store a push. Blocks until every profile is stored on a quorum of ingesters or rejected, or until the
    deadline.
    """
    push_id = _new_push_id()
    try:
        result = processes.get_distributor().push(origin.tenant, series, push_id, origin.waited_ns)
    except RequestStoppedError as error:
        result = PushResult(push_id, request_rejection=reject_stopped(error))
    except MemoryError as error:
        result = PushResult(push_id, request_rejection=reject_allocation(error))
    observe_push(origin.tenant, result)
    if result.request_rejection is not None:
        raw = [len(profile) for raw_series in series for profile in raw_series.profiles]
        observe_rejected(origin.tenant, result.request_rejection.reason, max(1, len(raw)), sum(raw))
    if not result.ok:
        log_push(origin.tenant, result)
    get_inbox_buffer().note(origin.tenant, origin.endpoint, origin.user_agent, origin.body_bytes, series, result)
    return result


def store_samples(
    origin: PushOrigin,
    message: bytes,
    read: Callable[[bytes], SentSamples | Rejection],
) -> PushResult:
    """Parse ``message`` with ``read`` and store its metrics. Blocks like :func:`store`."""
    push_id = _new_push_id()
    try:
        result = processes.get_distributor().samples.push(origin.tenant, message, push_id, read)
    except RequestStoppedError as error:
        result = PushResult(push_id, request_rejection=reject_stopped(error))
    except MemoryError as error:
        result = PushResult(push_id, request_rejection=reject_allocation(error))
    if result.request_rejection is not None:
        reject_unread(origin, result.request_rejection)
        return result
    observe_samples(origin.tenant, result)
    if not result.ok:
        log_push(origin.tenant, result)
    get_inbox_buffer().note(origin.tenant, origin.endpoint, origin.user_agent, origin.body_bytes, _METRICS, result)
    return result


def _new_push_id() -> str:
    """Return an id by which a push can be found in logs.

    The id is not secret, so it comes from ``random``. Calling ``os.urandom`` would release the GIL.
    """
    return random.randbytes(16).hex()


def reject_unread(origin: PushOrigin, rejection: Rejection) -> None:
    """Record a push that was rejected before its profiles were parsed."""
    observe_discarded(origin.tenant, rejection.reason, 1, origin.body_bytes)
    log_unread_push(origin.tenant, rejection)
    labels = ((LABEL_SERVICE_NAME, origin.service_name),) if origin.service_name else ()
    get_inbox_buffer().note_unread(
        origin.tenant, origin.endpoint, origin.user_agent, origin.body_bytes, rejection, labels
    )


def log_push(tenant: str, result: PushResult) -> None:
    """Log an unsuccessful push. The entry has the first error and the push id that was returned to the client."""
    if result.request_rejection is not None:
        log_unread_push(tenant, result.request_rejection, result.push_id)
        return
    bad = [item for item in result.items if item.outcome in (Outcome.REJECTED, Outcome.FAILED)]
    failed = [item for item in bad if item.outcome is Outcome.FAILED]
    first = failed[0] if failed else bad[0]
    # Rejections are client errors. Failures are server errors, so they are logged as warnings.
    emit = log.warning if failed else log.info
    emit(
        "push_failed" if failed else "push_refused",
        tenant=tenant,
        push_id=result.push_id,
        reason=(first.reason or Reason.UNKNOWN).value,
        message=first.message[:_MAX_MESSAGE_CHARS],
        profiles=len(result.items),
        refused=len(bad) - len(failed),
        failed=len(failed),
    )


def log_unread_push(tenant: str, rejection: Rejection, push_id: str = "") -> None:
    """Log a push that was rejected as a whole. ``push_id`` is empty if the push was rejected before parsing."""
    log.info(
        "push_refused",
        tenant=tenant,
        push_id=push_id,
        reason=rejection.reason.value,
        message=rejection.message[:_MAX_MESSAGE_CHARS],
    )
