"""The receivers of alert and release notifications, and their delivery state."""

import hashlib
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

import msgspec
import structlog
from django.conf import settings

from ingest.adapters.alerting import tenant_receivers
from ingest.adapters.alerting.durable_receiver_records import DurableReceiverRecords
from ingest.adapters.alerting.receiver_records import (
    ReceiverInfo,
    ReceiverKind,
    ReceiverRecords,
    ReceiverState,
    ReceiverTestRequest,
)
from ingest.adapters.alerting.receivers import NotificationSender, ReceiverEndpoint
from ingest.adapters.alerting.webhook import DeliveryResult
from ingest.adapters.cluster.redis_commands import send_reply
from ingest.application import alertmanager
from ingest.clock import unix_ms
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.querier.types import UnavailableError
from ingest.text.receiver_urls import parse_receiver_url
from ingest.wiring.processes import get_redis
from ingest.wiring.singleton import singleton
from phlareweb.common.text.urls import ServerUrl, parse_address

log = structlog.get_logger(__name__)

#: Placeholder for each tenant's own Alertmanager. :func:`endpoint_for` resolves it.
OF_TENANT = ReceiverEndpoint(
    ReceiverInfo("own-alertmanager", ReceiverKind.ALERTMANAGER, "one per tenant", "own"), ServerUrl("", "", "")
)

# Re-exported for the API, which may not import adapters.
add_receiver = tenant_receivers.add
subscribe_receiver = tenant_receivers.subscribe
delete_receiver = tenant_receivers.delete


@dataclass(frozen=True, slots=True)
class ReceiverList:
    """Receivers with their delivery states."""

    receivers: Sequence[tuple[ReceiverInfo, ReceiverState]]
    is_complete: bool  #: until a worker has announced the configured receivers, only the added ones are known


def endpoints(*kinds: ReceiverKind) -> Sequence[ReceiverEndpoint]:
    """Return the configured receivers of the given kinds."""
    config = settings.INGEST
    urls = {
        ReceiverKind.ALERTMANAGER: config.alertmanager_urls,
        ReceiverKind.WEBHOOK: (config.alert_webhook,),
        ReceiverKind.RELEASE_WEBHOOK: (config.release_webhook,),
    }
    named = [
        _endpoint(kind, f"{kind}-{number}" if number > 1 else kind.value, url)
        for kind in kinds
        for number, url in enumerate(urls[kind], 1)
        if url
    ]
    return [*named, OF_TENANT] if config.alertmanager_program and ReceiverKind.ALERTMANAGER in kinds else named


def added_to(tenant: str) -> Sequence[ReceiverEndpoint]:
    """Return the receivers that the tenant's admins added. Raises UnavailableError."""
    return tenant_receivers.endpoints(tenant or DEFAULT_TENANT) if settings.INGEST.added_receivers_enabled else ()


def endpoint_for(endpoint: ReceiverEndpoint, tenant: str) -> ReceiverEndpoint | None:
    """Return a receiver's endpoint for a tenant. Raises UnavailableError.

    Returns None if the receiver stands for the tenant's own Alertmanager and the tenant has no Alertmanager.
    """
    if endpoint is not OF_TENANT:
        return endpoint
    address = alertmanager.address_of(tenant or DEFAULT_TENANT)
    return None if address is None else ReceiverEndpoint(named_for(endpoint.named, tenant), parse_address(address))


def named_for(receiver: ReceiverInfo, tenant: str) -> ReceiverInfo:
    """Return the identity that is used to store a receiver's state for this tenant.

    Each tenant's own Alertmanager has a separate identity.
    """
    if receiver != OF_TENANT.named:
        return receiver
    return msgspec.structs.replace(receiver, digest=f"own:{tenant or DEFAULT_TENANT}")


def _endpoint(kind: ReceiverKind, name: str, url: str) -> ReceiverEndpoint:
    address, message_format = parse_receiver_url(url)
    digest = hashlib.blake2b(f"{name} {url}".encode(), digest_size=16).hexdigest()
    return ReceiverEndpoint(ReceiverInfo(name, kind, address.origin, digest), address, message_format=message_format)


def announce() -> None:
    """Publish this worker's receivers for pages and commands. Errors are logged."""
    try:
        _get_receiver_records().announce([endpoint.named for endpoint in endpoints(*ReceiverKind)])
    except UnavailableError as error:
        log.warning("receivers_not_named", problem=str(error))


def get_sender() -> NotificationSender:
    return NotificationSender(_get_receiver_records(), settings.INGEST.receiver_forbidden_networks)


def list_receivers() -> Sequence[tuple[ReceiverInfo, ReceiverState]] | None:
    """Return the workers' receivers with their states, or None if no worker has announced them yet.

    Raises UnavailableError.
    """
    return _get_receiver_records().list_receivers()


def listed_for(tenants: Sequence[str]) -> ReceiverList:
    """Return the receivers that get the alerts of `tenants`. Raises UnavailableError.

    If several of the tenants have their own Alertmanager, only one Alertmanager is listed: a failing one, if there is
    any.
    """
    announced = list_receivers()
    known = announced or ()
    shared = [(named, record) for named, record in known if named != OF_TENANT.named]
    has_alertmanagers = len(shared) < len(known)
    with suppress(UnavailableError):  # the operator's receivers are listed even while the database is down
        if added := [endpoint.named for tenant in tenants for endpoint in added_to(tenant)]:
            shared += _get_receiver_records().states(added)
    own = [_own_state(tenant) for tenant in tenants if has_alertmanagers and alertmanager.config_of(tenant)]
    own.sort(
        key=lambda entry: (bool(entry[1].problem), bool(entry[1].undelivered), bool(entry[1].refused)), reverse=True
    )
    return ReceiverList([*shared, *own[:1]], announced is not None)


def _own_state(tenant: str) -> tuple[ReceiverInfo, ReceiverState]:
    [(named, record)] = _get_receiver_records().states([named_for(OF_TENANT.named, tenant)])
    return named, msgspec.structs.replace(record, undelivered=_get_receiver_records().delivery_failures(tenant))


def gets_incidents(receiver: ReceiverInfo) -> bool:
    """Return whether a receiver is notified of incidents, besides alerts."""
    if receiver.is_added:
        return receiver.wants_incidents
    return settings.INGEST.notify_incidents and receiver.kind is not ReceiverKind.RELEASE_WEBHOOK


def is_operators(receiver: ReceiverInfo) -> bool:
    """Return whether a receiver is shared by all tenants, so that only the operator may read its responses."""
    return not receiver.is_added and receiver.name != OF_TENANT.named.name


def find_receiver(name: str, tenant: str) -> ReceiverInfo | None:
    """Return the operator's or the tenant's receiver of this name. Raises UnavailableError."""
    configured = next((named for named, _ in list_receivers() or () if named.name == name), None)
    return configured or next((endpoint.named for endpoint in added_to(tenant) if endpoint.named.name == name), None)


def send_test(receiver: ReceiverInfo, tenant: str, by: str) -> DeliveryResult:
    """Send a test notification through a worker. Raises UnavailableError."""
    return _get_receiver_records().test(named_for(receiver, tenant), tenant, by)


def carry_out_test(order_name: str, reply_to: str) -> None:
    """Test a receiver and reply with the result, unless the caller has timed out."""
    request = _get_receiver_records().claim_test(order_name)
    if request is not None:
        result = _send_test(request)
        log.info("receiver_tested", receiver=request.receiver, by=request.by, problem=result.problem)
        send_reply(get_redis(), reply_to, msgspec.json.encode(result))


def _send_test(request: ReceiverTestRequest) -> DeliveryResult:
    known = next((endpoint for endpoint in endpoints(*ReceiverKind) if endpoint.named.name == request.receiver), None)
    try:
        known = known or next(
            (endpoint for endpoint in added_to(request.tenant) if endpoint.named.name == request.receiver), None
        )
        if known is None:
            return DeliveryResult(
                problem="The worker does not know this receiver.", advice="Give all processes the same settings."
            )
        endpoint = endpoint_for(known, request.tenant)
    except UnavailableError as error:
        return DeliveryResult(problem=str(error))
    if endpoint is None:
        return DeliveryResult(
            problem="No Alertmanager is configured.", advice="Load a configuration with mimirtool or Grafana."
        )
    return get_sender().send_test(endpoint, request, settings.INGEST.site_url, unix_ms())


@singleton
def _get_receiver_records() -> ReceiverRecords:
    return DurableReceiverRecords(get_redis())
