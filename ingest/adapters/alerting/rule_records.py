"""Stores rule groups in the database, together with the workers' leases on them."""

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache

import msgspec
from django.core.exceptions import ValidationError
from django.db import connection, transaction

from ingest.access.types import AccessAction
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.db.database import database, rows_of
from ingest.adapters.db.orm_audit import record_access
from ingest.alerting.rules.alerts import AlertState
from ingest.alerting.rules.clock_steps import rewound
from ingest.alerting.rules.evaluation import RetryLaterError, RuleState, States, last_evaluation_ms
from ingest.alerting.rules.groups import Group, version_of
from ingest.alerting.rules.worker import StoredRuleGroup
from ingest.models import RuleGroup
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import NS_PER_MS

#: Maximum number of rule groups per tenant.
MAX_GROUPS = 500
#: How long a worker's lease on a group lasts after its last renewal.
_LEASE_MS = 300_000
#: A time that is further ahead than it can be by this much was saved before the clock was set back.
_CLOCK_STEP_MS = 60_000
#: This substring occurs in every encoded state that has a firing alert, so states without it need not be decoded.
_FIRING = AlertState.FIRING.encode()
#: Raw SQL, because these statements run for every evaluation: see :func:`ingest.adapters.db.database.rows_of`.
_TABLE = RuleGroup._meta.db_table
_COLUMNS = ("id", "token", "tenant", "namespace", "name", "definition", "state", "due_ms")
_DUE = f"SELECT {', '.join(_COLUMNS)} FROM {_TABLE} WHERE due_ms <= %s"
_CLAIM = f"UPDATE {_TABLE} SET token = token + 1, due_ms = %s WHERE id = %s AND token = %s AND due_ms <= %s"
_SAVE_STATE = f"UPDATE {_TABLE} SET state = %s, due_ms = %s WHERE id = %s AND token = %s"


class StaleGroupError(Exception):
    """A change would replace or delete rule groups in a version that its author has not seen."""

    def __init__(self, versions: Mapping[str, str]) -> None:
        super().__init__()
        self.versions = versions  #: of those groups now, by name


def groups_of(tenants: Iterable[str], namespace: str | None = None) -> Sequence[StoredRuleGroup]:
    """Return the rule groups of `tenants`, sorted by tenant, namespace and name. Raises UnavailableError."""
    rows = RuleGroup.objects.filter(tenant__in=tenants).exclude(definition="")
    with database(UnavailableError):
        now_ms = database_now_ns() // NS_PER_MS
        return [_stored_group(row, now_ms) for row in (rows if namespace is None else rows.filter(namespace=namespace))]


def save_groups(
    tenant: str,
    namespace: str,
    groups: Sequence[Group],
    actor: Actor,
    is_all: bool = False,
    seen: Collection[str] | None = None,
) -> None:
    """Add groups to a namespace, replacing groups of the same name.

    If `is_all` is set, all other groups of the namespace are deleted. With `seen`, only groups that have one of those
    versions are replaced. Raises StaleGroupError, ValidationError and UnavailableError.
    """
    names = [group.name for group in groups]
    rows = RuleGroup.objects.filter(tenant=tenant)
    with database(UnavailableError), transaction.atomic():
        _check_versions(tenant, namespace, names, seen)
        for group in groups:
            definition = msgspec.json.encode(group).decode()
            RuleGroup(tenant=tenant, namespace=namespace, name=group.name, definition=definition).clean_fields()
            rows.update_or_create(
                tenant=tenant, namespace=namespace, name=group.name, defaults={"definition": definition, "due_ms": 0}
            )
        if is_all:
            rows.filter(namespace=namespace).exclude(name__in=names).update(definition="", due_ms=0)
        if rows.exclude(definition="").count() > MAX_GROUPS:
            raise ValidationError(f"At most {MAX_GROUPS} rule groups are allowed.")
        record_access(actor, AccessAction.CHANGE_RULES, tenant, f"{namespace}: {', '.join(names) or 'no groups'}")


def delete_groups(
    tenant: str, namespace: str, name: str | None, actor: Actor, seen: Collection[str] | None = None
) -> int:
    """Delete one group, or the whole namespace if `name` is None, and return the number of deleted groups.

    The alerts of the deleted groups are resolved. For `seen`, see :func:`save_groups`. Raises StaleGroupError and
    UnavailableError.
    """
    rows = RuleGroup.objects.filter(tenant=tenant, namespace=namespace).exclude(definition="")
    with database(UnavailableError), transaction.atomic():
        _check_versions(tenant, namespace, None if name is None else [name], seen)
        deleted: int = (rows if name is None else rows.filter(name=name)).update(definition="", due_ms=0)
        if deleted:
            record_access(actor, AccessAction.CHANGE_RULES, tenant, f"deleted {namespace}/{name or '*'}")
    return deleted


def _check_versions(tenant: str, namespace: str, names: Collection[str] | None, seen: Collection[str] | None) -> None:
    """Lock a namespace. Raise StaleGroupError if a named group has an unseen version, or a seen one is gone."""
    if seen is None:
        return
    rows = RuleGroup.objects.filter(tenant=tenant, namespace=namespace).exclude(definition="")
    versions = {row.name: version_of(decode_group(row)) for row in rows.select_for_update().order_by("id")}
    affected = {name: version for name, version in versions.items() if names is None or name in names}
    if not set(affected.values()) <= set(seen) <= set(versions.values()):
        raise StaleGroupError(affected)


def claim_due_group(busy: Collection[str], is_reserved_lane: bool) -> StoredRuleGroup | None:
    """Lease the next due rule group to this worker and return it, or return None if no group is due.

    Groups of the tenants in `busy` have the lowest priority, and are never claimed for a reserved lane. Raises
    RetryLaterError.
    """
    with database(RetryLaterError):
        while True:
            now_ms = _now_ms()
            row = _first_due(now_ms, busy)
            if row is None and busy and not is_reserved_lane:
                row = _first_due(now_ms, ())
            if row is None:
                return None
            if _changes(_CLAIM, now_ms + _LEASE_MS, row.id, row.token, now_ms):
                row.token += 1
                return replace(_stored_group(row, now_ms), waited_ms=now_ms - (row.due_ms or now_ms))


def rewind() -> None:
    """Make the groups due that were last run while the clock was ahead. Raises RetryLaterError."""
    with database(RetryLaterError):
        latest_ms = _now_ms() + _CLOCK_STEP_MS
        for row in RuleGroup.objects.filter(due_ms__gt=latest_ms):
            stored = _stored_group(row, _now_ms())
            states = stored.states()
            is_ahead = any(state.until_ms > stored.now_ms for state in states.values())
            if is_ahead or row.due_ms > latest_ms + max(_LEASE_MS, stored.group.every_ms):
                state = msgspec.msgpack.encode(rewound(states, last_evaluation_ms(stored.group, stored.now_ms)))
                RuleGroup.objects.filter(id=row.id, token=row.token).update(token=row.token + 1, state=state, due_ms=0)


def until_due_ms() -> int | None:
    """Return the time until the next group is due, or None if there are no groups. Raises RetryLaterError.

    The time is negative if a group is waiting. A new or changed group has the due time 0 and goes first. It is not
    known since when it waits, so it counts as due just now.
    """
    with database(RetryLaterError):
        [(first_ms, first_known_ms)] = rows_of(f"SELECT MIN(due_ms), MIN(NULLIF(due_ms, 0)) FROM {_TABLE}")
        if first_ms is None:
            return None
        until_ms = 0 if first_known_ms is None else int(first_known_ms) - _now_ms()
        return until_ms if first_ms else min(until_ms, 0)


def _first_due(now_ms: int, but: Collection[str]) -> RuleGroup | None:
    others = " AND tenant <> %s" * len(but)
    rows = rows_of(f"{_DUE}{others} ORDER BY due_ms, id LIMIT 1", now_ms, *but)
    return RuleGroup(**dict(zip(_COLUMNS, rows[0], strict=True))) if rows else None


def _changes(sql: str, *values: int | bytes) -> bool:
    """Execute a statement and return whether it changed a row."""
    with connection.cursor() as cursor:
        cursor.execute(sql, values)
        return bool(cursor.rowcount)


def _now_ms() -> int:
    """Estimate the database's current time from the local clock.

    The offset between the two clocks is measured once per second.
    """
    return (_ahead_ns(database_now_ns, int(time.monotonic())) + time.monotonic_ns()) // NS_PER_MS


@lru_cache(1)
def _ahead_ns(clock: Callable[[], int], _second: int) -> int:
    return clock() - time.monotonic_ns()


def renew_lease(stored: StoredRuleGroup, after_ms: int) -> bool:
    """Renew the lease on a group that this worker claimed `after_ms` milliseconds ago.

    Returns False if another worker has claimed the group since. Raises RetryLaterError.
    """
    with database(RetryLaterError):
        mine = RuleGroup.objects.filter(id=stored.id, token=stored.token)
        return bool(mine.update(due_ms=stored.now_ms + after_ms + _LEASE_MS))


def save_state(stored: StoredRuleGroup, state: bytes, due_ms: int) -> bool:
    """Store a group's state. Return False if another worker has claimed the group. Raises RetryLaterError."""
    with database(RetryLaterError):
        return _changes(_SAVE_STATE, state, due_ms, stored.id, stored.token)


def is_latest(stored: StoredRuleGroup) -> bool:
    """Return whether this worker is the last to have claimed the rule group. Raises RetryLaterError."""
    with database(RetryLaterError):
        return RuleGroup.objects.filter(id=stored.id, token=stored.token).exists()


def firing() -> Sequence[StoredRuleGroup]:
    """Return the groups that have firing alerts. Raises RetryLaterError.

    Each group's ``now_ms`` is set to the database's current time.
    """
    with database(RetryLaterError):
        now_ms = database_now_ns() // NS_PER_MS
        return [
            _stored_group(row, now_ms) for row in RuleGroup.objects.exclude(state=b"") if _FIRING in bytes(row.state)
        ]


def states_with(tenant: str, alert_name: str) -> Sequence[States]:
    """Return the states of the tenant's groups that may have a firing alert of this name. Raises RetryLaterError."""
    with database(RetryLaterError):
        rows = RuleGroup.objects.filter(tenant=tenant).exclude(state=b"").values_list("state", flat=True)
        encoded = [state for state in map(bytes, rows) if _FIRING in state and alert_name.encode() in state]
    return [msgspec.msgpack.decode(state, type=dict[str, RuleState]) for state in encoded]


def is_unchanged(stored: StoredRuleGroup) -> bool:
    """Return whether the group's stored state is unchanged since it was read. Raises RetryLaterError."""
    with database(RetryLaterError):
        return RuleGroup.objects.filter(id=stored.id, state=stored.state).exists()


def save_notifications(stored: StoredRuleGroup, state: bytes) -> None:
    """Store which notifications were delivered, unless another worker has claimed the group. Raises RetryLaterError."""
    with database(RetryLaterError):
        RuleGroup.objects.filter(id=stored.id, token=stored.token).update(state=state)


def reschedule(stored: StoredRuleGroup, due_ms: int) -> None:
    """Make the group's next evaluation due earlier, at `due_ms`.

    Does nothing if the evaluation is already due before that time, or if another worker has claimed the group in the
    meantime. Raises RetryLaterError if the database is unavailable.
    """
    with database(RetryLaterError):
        RuleGroup.objects.filter(id=stored.id, token=stored.token, due_ms__gt=due_ms).update(due_ms=due_ms)


def forget(stored: StoredRuleGroup) -> None:
    """Remove the row of a deleted group, unless the group has been recreated. Raises RetryLaterError."""
    with database(RetryLaterError):
        RuleGroup.objects.filter(id=stored.id, token=stored.token, definition="").delete()


def decode_group(row: RuleGroup) -> Group:
    """Decode the rule group in a row. A deleted group has no rules."""
    return msgspec.json.decode(row.definition, type=Group) if row.definition else Group(row.name, ())


def _stored_group(row: RuleGroup, now_ms: int) -> StoredRuleGroup:
    return StoredRuleGroup(
        row.id, row.token, row.tenant, row.namespace, decode_group(row), not row.definition, bytes(row.state), now_ms
    )
