"""Evaluates the rules, and sends their alerts."""

import math
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import lru_cache

import redis
from django.conf import settings

from ingest.adapters.alerting import rule_records
from ingest.adapters.alerting.receiver_records import NotificationSubject, ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.adapters.alerting.webhook import DELIVERY_SECONDS, DeliveryResult
from ingest.adapters.cluster.duty_records import StallReporter, record_postponement, record_success
from ingest.adapters.read_path.query_metrics import WorkOrigin
from ingest.adapters.write_path.metrics import show_rule_delay
from ingest.alerting.rules import payloads
from ingest.alerting.rules.alerts import Alert
from ingest.alerting.rules.evaluation import RetryLaterError
from ingest.alerting.rules.notifier import (
    AlertOrigin,
    FiringAlerts,
    Notifier,
    Receiver,
    ReceiverUnavailableError,
    TenantNotifiers,
    firing_alerts,
    shut_down,
)
from ingest.alerting.rules.resend import RESEND_CHECK_SECONDS, START_PAUSES, repeat
from ingest.alerting.rules.shared_reads import Families, SharedReads
from ingest.alerting.rules.silences import Silence
from ingest.alerting.rules.worker import LANES, Claims, RuleWorker
from ingest.application import receivers, silences
from ingest.application.rule_groups import evaluate_expression, shown_tenant
from ingest.clock import unix_ms
from ingest.operations.duties import Duty, tick_patience_seconds
from ingest.operations.periodic import PeriodicRunner
from ingest.polling_thread import PollingThread
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.promql.evaluate import Range, Value
from ingest.promql.nodes import Expression
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, Series
from ingest.querier.profile_metrics import METRICS
from ingest.querier.samples import joined
from ingest.querier.types import UnavailableError
from ingest.scheduling.bounded_cache import bounded_cache
from ingest.wiring import processes
from ingest.wiring.metrics import get_metrics, store_samples
from ingest.wiring.queries import background_account
from ingest.wiring.singleton import singleton

#: How long to cache the list of metrics that the rules read. The list expires because rules and metrics change.
_LEARNT_SECONDS = 3600


@bounded_cache(8 << 20)  # every evaluation parses the same expressions
def _parsed(expr: str) -> Expression:
    return parse(expr)


def evaluate_due() -> float | None:
    """Evaluate the due groups and send their alerts. Return the seconds until the next group is due.

    Returns None if the database is unavailable.
    """
    receivers.announce()
    with suppress(RetryLaterError):  # the worker logs an unavailable database
        _get_rewind_runner().run(rule_records.rewind)
    reads = SharedReads(
        lambda tenant: get_metrics((tenant,)), METRICS, _families(int(time.monotonic()) // _LEARNT_SECONDS)
    )

    def ask(tenant: str, expr: str, when: Range) -> Value:
        with background_account(tenant, WorkOrigin.RULE):
            return evaluate_expression(tenant, reads.of(tenant), _parsed(expr), when)

    def write(tenant: str, parts: Sequence[Series]) -> None:
        samples, is_stored = joined(parts), False
        try:
            _write(tenant, samples)
            is_stored = True
        finally:
            reads.wrote(tenant, samples, is_stored)

    worker = RuleWorker(
        rule_records,
        ask,
        write,
        _notifiers(),
        _about,
        _get_rule_lanes(),
        _report_delay,
        record_evaluation,
        time.monotonic,
        _get_rules_started_seconds(),
        _get_rule_claims(),
        _tenant_notifiers,
    )
    pause_seconds = worker.evaluate_due()
    if pause_seconds == math.inf:  # there are no groups
        record_postponement(processes.get_redis(), Duty.RULES, is_postponed=False)
    return pause_seconds


def _report_delay(seconds: float) -> None:
    """Publish the delay of the oldest due group, as a metric and as the time for which the duty has been waiting."""
    show_rule_delay(seconds)
    with suppress(redis.RedisError):  # health has its own cause for that
        _get_rule_stalls().report(seconds)


@singleton
def _get_rule_stalls() -> StallReporter:
    return _new_stall_reporter(Duty.RULES)


def _new_stall_reporter(duty: Duty) -> StallReporter:
    config = settings.INGEST
    return StallReporter(processes.get_redis(), duty, config.tick_seconds, 2 * tick_patience_seconds(config))


def record_evaluation(is_complete: bool) -> None:
    """Record each complete group as a success, so that one failing query does not make the duty overdue."""
    if is_complete:
        record_success(processes.get_redis(), Duty.RULES)
    record_postponement(processes.get_redis(), Duty.RULES, is_postponed=not is_complete)


@singleton
def _get_rewind_runner() -> PeriodicRunner:
    return PeriodicRunner(settings.INGEST.tick_seconds, time.monotonic)


@singleton
def _get_rule_lanes() -> ThreadPoolExecutor:
    return ThreadPoolExecutor(LANES.max_running, "rules")


@singleton
def _get_rule_claims() -> Claims:
    return Claims()


@singleton
def _get_tenant_notifiers() -> TenantNotifiers:
    return TenantNotifiers()


def report_notifications() -> bool:
    """Record and return whether notifications are being delivered. Raises redis.RedisError and UnavailableError.

    They are sent from one thread per receiver, so that a receiver that hangs delays neither a rule nor another
    receiver. With multi-tenancy, the receivers that tenants have added do not count: the operator cannot repair them.
    """
    notifiers = list(_notifiers())
    if not settings.INGEST.multitenancy_enabled:
        notifiers += _get_tenant_notifiers().all()
    # Retries move between the workers, so only the shared record shows how long a receiver has been failing.
    shared_seconds = receivers.get_sender().records.stall_seconds([own.receiver.name for own in notifiers], unix_ms())
    stall_seconds = max([shared_seconds, *(notifier.stall_seconds() for notifier in notifiers)])
    return not _get_notification_stalls().report(stall_seconds)


@singleton
def _get_notification_stalls() -> StallReporter:
    return _new_stall_reporter(Duty.NOTIFICATIONS)


def hand_over() -> None:
    """Stop evaluating rules in this process, release its claimed groups, and finish the deliveries in flight."""
    _get_rule_claims().give_up(rule_records)
    shut_down([*_notifiers(), *_get_tenant_notifiers().all()], DELIVERY_SECONDS)


@singleton
def _get_rules_started_seconds() -> float:
    """Return the monotonic time at which this process began handling rules."""
    return time.monotonic()


@lru_cache(1)
def _families(_period: int) -> Families:
    return {}


@singleton
def repeat_alerts() -> PollingThread:
    """Start the thread that resends firing alerts to Alertmanagers, immediately and then periodically.

    It is no task, because alerts must not expire while Redis or beat is down.
    """
    start_pauses = iter(START_PAUSES)

    def poll() -> float | None:
        pause_seconds = next(start_pauses, None)
        repeat(rule_records, _notifiers(), _about, is_start=pause_seconds is not None)
        return pause_seconds

    _get_rules_started_seconds()  # start the grace period for buffered samples now, not at the first tick
    thread = PollingThread("repeat-alerts", poll, RESEND_CHECK_SECONDS)
    thread.start()
    return thread


def _about(tenant: str, every_ms: int) -> AlertOrigin:
    return AlertOrigin(settings.INGEST.site_url, shown_tenant(tenant), every_ms)


def notifiers_of(tenant: str) -> Sequence[Notifier]:
    """Return the notifiers of the operator's and of the tenant's receivers. Raises RetryLaterError."""
    return [*_notifiers(), *_tenant_notifiers(tenant)]


@singleton
def _notifiers() -> Sequence[Notifier]:
    return [
        Notifier(_receiver(endpoint))
        for endpoint in receivers.endpoints(ReceiverKind.ALERTMANAGER, ReceiverKind.WEBHOOK)
    ]


def _tenant_notifiers(tenant: str) -> Sequence[Notifier]:
    try:
        return _get_tenant_notifiers().of(tenant, list(map(_receiver, receivers.added_to(tenant))))
    except UnavailableError as error:
        raise RetryLaterError(str(error)) from error


def _silences(about: AlertOrigin) -> Sequence[Silence]:
    try:
        return silences.load_silences(about.tenant or DEFAULT_TENANT)
    except UnavailableError:  # an unwanted message is better than a lost one
        return ()


def _receiver(endpoint: ReceiverEndpoint) -> Receiver:
    named, receiver_name = endpoint.named, endpoint.named.key

    def firing(about: AlertOrigin, alert_name: str) -> FiringAlerts:
        try:
            groups = rule_records.states_with(about.tenant or DEFAULT_TENANT, alert_name)
        except RetryLaterError as error:
            raise ReceiverUnavailableError from error
        return firing_alerts(groups, alert_name, receiver_name, _silences(about))

    def send(about: AlertOrigin, alerts: Sequence[Alert], now_ms: int) -> bool:
        try:
            own = receivers.endpoint_for(endpoint, about.tenant)
        except UnavailableError as error:
            unavailable = ReceiverEndpoint(receivers.named_for(endpoint.named, about.tenant), endpoint.address)
            receivers.get_sender().note(
                unavailable, NotificationSubject(about.tenant, ""), DeliveryResult(problem=str(error))
            )
            return False
        if own is None:
            return True
        result = receivers.get_sender().notify_of_alerts(own, about, alerts, now_ms, firing)
        # A failure of one tenant's Alertmanager does not make the receiver unavailable for the other tenants.
        if result.problem and not result.is_rejection and own is endpoint:
            raise ReceiverUnavailableError
        return not result.problem

    if named.kind is ReceiverKind.ALERTMANAGER:  # it would report a withheld alert as resolved
        return Receiver(receiver_name, payloads.AGAIN_MS, send)
    return Receiver(receiver_name, None, send, _silences, endpoint.added_ms)


def _write(tenant: str, samples: Series) -> None:
    """Store samples as if the tenant had pushed them."""
    result = store_samples(tenant, samples)
    if result.request_rejection is not None:
        raise RetryLaterError(result.request_rejection.message)
    for item in result.items:
        if item.reason is not None:
            trouble = RetryLaterError if result.failed else QueryError
            raise trouble(f"The samples of the rule were not stored: {item.message}")
