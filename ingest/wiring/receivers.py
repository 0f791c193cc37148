"""The composition root of receivers: who is told of alerts and releases, and what became of that."""

from __future__ import annotations

import hashlib
import threading
import time
from collections.abc import Sequence

import msgspec
import structlog
from django.conf import settings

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
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.querier.types import UnavailableError
from ingest.text.urls import ServerUrl, parse_address
from ingest.wiring import alertmanager
from ingest.wiring.once import once
from ingest.wiring.processes import get_redis

log = structlog.get_logger(__name__)

#: Stands for the Alertmanagers of all tenants: see :func:`endpoint_for`.
OF_TENANT = ReceiverEndpoint(
    ReceiverInfo("own-alertmanager", ReceiverKind.ALERTMANAGER, "one for each tenant", "own"), ServerUrl("", "", "")
)


def endpoints(*kinds: ReceiverKind) -> Sequence[ReceiverEndpoint]:
    """Return the receivers of some kinds that the settings name."""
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


def endpoint_for(endpoint: ReceiverEndpoint, tenant: str) -> ReceiverEndpoint | None:
    """Return a receiver with the address that it has for a tenant; None if it has none. Raises UnavailableError."""
    if endpoint is not OF_TENANT:
        return endpoint
    address = alertmanager.address_of(tenant or DEFAULT_TENANT)
    return None if address is None else ReceiverEndpoint(named_for(endpoint.named, tenant), parse_address(address))


def named_for(receiver: ReceiverInfo, tenant: str) -> ReceiverInfo:
    """Return a receiver as it is known to a tenant: each own Alertmanager has a state of its own."""
    if receiver != OF_TENANT.named:
        return receiver
    return msgspec.structs.replace(receiver, digest=f"own:{tenant or DEFAULT_TENANT}")


def _endpoint(kind: ReceiverKind, name: str, url: str) -> ReceiverEndpoint:
    address = parse_address(url)
    digest = hashlib.blake2b(f"{name} {url}".encode(), digest_size=16).hexdigest()
    return ReceiverEndpoint(ReceiverInfo(name, kind, address.origin, digest), address)


def announce() -> None:
    """Let pages and commands know whom this worker tells. What is in the way is logged."""
    try:
        _records().announce([one.named for one in endpoints(*ReceiverKind)])
    except UnavailableError as error:
        log.warning("receivers_not_named", problem=str(error))


def get_sender() -> NotificationSender:
    """Return what sends messages to receivers."""
    return NotificationSender(_records())


def listed() -> Sequence[tuple[ReceiverInfo, ReceiverState]] | None:
    """Return the receivers of workers and their state; None before the first worker has listed them. Raises
    UnavailableError.
    """
    return _records().listed()


def listed_for(tenants: Sequence[str]) -> Sequence[tuple[ReceiverInfo, ReceiverState]] | None:
    """Return those of :func:`listed` that get the alerts of some tenants; of their own Alertmanagers one that fails, if
    any does. Raises UnavailableError.
    """
    known = listed()
    if known is None:
        return None
    shared = [(named, record) for named, record in known if named != OF_TENANT.named]
    if len(shared) == len(known):
        return known
    own = [_own_state(tenant) for tenant in tenants if alertmanager.config_of(tenant)]
    own.sort(key=lambda one: (bool(one[1].problem), bool(one[1].undelivered), bool(one[1].refused)), reverse=True)
    return [*shared, *own[:1]]


def _own_state(tenant: str) -> tuple[ReceiverInfo, ReceiverState]:
    [(named, record)] = _records().states([named_for(OF_TENANT.named, tenant)])
    return named, msgspec.structs.replace(record, undelivered=_records().undelivered(tenant))


def send_test(receiver: ReceiverInfo, tenant: str, by: str) -> DeliveryResult:
    """Have a worker test a receiver. Raises UnavailableError."""
    return _records().test(named_for(receiver, tenant), tenant, by)


def carry_out_test(order_name: str, reply_to: str) -> None:
    """Test a receiver, unless whoever asked has given up: on a thread, for it may hang."""
    order = _records().take_test(order_name)
    if order is not None:
        threading.Thread(target=_test, args=(order, reply_to), name=f"test-{order.receiver}", daemon=True).start()


def _tested(order: ReceiverTestRequest) -> DeliveryResult:
    known = next((one for one in endpoints(*ReceiverKind) if one.named.name == order.receiver), None)
    if known is None:
        return DeliveryResult(
            problem="The worker does not know this receiver.", advice="Give all processes the same settings."
        )
    try:
        endpoint = endpoint_for(known, order.tenant)
    except UnavailableError as error:
        return DeliveryResult(problem=str(error))
    if endpoint is None:
        return DeliveryResult(
            problem="The tenant has no Alertmanager.", advice="Load a configuration with mimirtool or Grafana."
        )
    return get_sender().send_test(endpoint, order, settings.INGEST.site_url, time.time_ns() // 1_000_000)


def _test(order: ReceiverTestRequest, reply_to: str) -> None:
    answer = _tested(order)
    log.info("receiver_tested", receiver=order.receiver, by=order.by, problem=answer.problem)
    send_reply(get_redis(), reply_to, msgspec.json.encode(answer))


def _records() -> ReceiverRecords:
    return once("receiver_records", lambda: ReceiverRecords(get_redis()))
