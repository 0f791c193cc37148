"""Groups of rules in the relational database, and which worker has which of them."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import lru_cache

import msgspec
from django.core.exceptions import ValidationError
from django.db import connection, transaction

from ingest.access.types import AccessAction
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.db.database import database, rows_of
from ingest.adapters.db.orm_audit import record_access
from ingest.administration.types import Actor
from ingest.models import RuleGroup
from ingest.querier.types import UnavailableError
from ingest.rules.alerts import AlertState
from ingest.rules.evaluation import RetryLaterError
from ingest.rules.groups import Group
from ingest.rules.worker import StoredRuleGroup
from ingest.time_units import NS_PER_MS

#: Most groups of one tenant.
MAX_GROUPS = 500
#: How long a group stays a worker's after its last sign of life.
_LEASE_MS = 300_000
#: Part of every state with an alert that fires: most groups have none and need not be decoded.
_FIRING = AlertState.FIRING.encode()
#: Written out, because each group runs them in each round: see :func:`ingest.adapters.db.database.rows_of`.
_TABLE = RuleGroup._meta.db_table
_COLUMNS = ("id", "token", "tenant", "namespace", "name", "definition", "state")
_DUE = f"SELECT {', '.join(_COLUMNS)} FROM {_TABLE} WHERE due_ms <= %s"
_TAKE = f"UPDATE {_TABLE} SET token = token + 1, due_ms = %s WHERE id = %s AND token = %s AND due_ms <= %s"
_KEEP = f"UPDATE {_TABLE} SET state = %s, due_ms = %s WHERE id = %s AND token = %s"


def groups_of(tenants: Iterable[str], namespace: str | None = None) -> Sequence[StoredRuleGroup]:
    """Return the groups of some tenants in their order. Raises UnavailableError."""
    rows = RuleGroup.objects.filter(tenant__in=tenants).exclude(definition="")
    with database(UnavailableError):
        now_ms = database_now_ns() // NS_PER_MS
        return [_kept(row, now_ms) for row in (rows if namespace is None else rows.filter(namespace=namespace))]


def save_groups(tenant: str, namespace: str, groups: Sequence[Group], actor: Actor, is_all: bool = False) -> None:
    """Add groups to a namespace, or replace those of the same names; ``is_all``: there are no others in it.

    Raises ValidationError and UnavailableError.
    """
    names = [group.name for group in groups]
    rows = RuleGroup.objects.filter(tenant=tenant)
    with database(UnavailableError), transaction.atomic():
        for group in groups:
            definition = msgspec.json.encode(group).decode()
            RuleGroup(tenant=tenant, namespace=namespace, name=group.name, definition=definition).clean_fields()
            rows.update_or_create(
                tenant=tenant, namespace=namespace, name=group.name, defaults={"definition": definition, "due_ms": 0}
            )
        if is_all:
            rows.filter(namespace=namespace).exclude(name__in=names).update(definition="", due_ms=0)
        if rows.exclude(definition="").count() > MAX_GROUPS:
            raise ValidationError(f"A tenant can have at most {MAX_GROUPS} rule groups.")
        record_access(actor, AccessAction.CHANGE_RULES, tenant, f"{namespace}: {', '.join(names) or 'no groups'}")


def delete_groups(tenant: str, namespace: str, name: str | None, actor: Actor) -> int:
    """Delete a group, or all of a namespace; returns how many. Their alerts end. Raises UnavailableError."""
    rows = RuleGroup.objects.filter(tenant=tenant, namespace=namespace).exclude(definition="")
    with database(UnavailableError), transaction.atomic():
        deleted: int = (rows if name is None else rows.filter(name=name)).update(definition="", due_ms=0)
        if deleted:
            record_access(actor, AccessAction.CHANGE_RULES, tenant, f"deleted {namespace}/{name or '*'}")
    return deleted


def take(busy: Collection[str]) -> StoredRuleGroup | None:
    """Return the group whose turn it is, for this worker alone; None if none is due. Those of ``busy`` tenants come
    last. Raises RetryLaterError.
    """
    with database(RetryLaterError):
        while True:
            now_ms = _now_ms()
            row = (_first_due(now_ms, busy) if busy else None) or _first_due(now_ms, ())
            if row is None:
                return None
            if _changes(_TAKE, now_ms + _LEASE_MS, row.id, row.token, now_ms):
                row.token += 1
                return _kept(row, now_ms)


def until_due_ms() -> int | None:
    """Return how long it is until the next group is due; None without any group. Raises RetryLaterError."""
    with database(RetryLaterError):
        [(due_ms,)] = rows_of(f"SELECT MIN(due_ms) FROM {_TABLE}")
        return None if due_ms is None else int(due_ms) - _now_ms()


def _first_due(now_ms: int, but: Collection[str]) -> RuleGroup | None:
    others = " AND tenant <> %s" * len(but)
    rows = rows_of(f"{_DUE}{others} ORDER BY due_ms, id LIMIT 1", now_ms, *but)
    return RuleGroup(**dict(zip(_COLUMNS, rows[0], strict=True))) if rows else None


def _changes(sql: str, *values: int | bytes) -> bool:
    """Return whether a statement changed a row."""
    with connection.cursor() as cursor:
        cursor.execute(sql, values)
        return bool(cursor.rowcount)


def _now_ms() -> int:
    """Return the time of the database, which is asked once a second."""
    return (_ahead_ns(database_now_ns, int(time.monotonic())) + time.monotonic_ns()) // NS_PER_MS


@lru_cache(1)
def _ahead_ns(clock: Callable[[], int], _second: int) -> int:
    return clock() - time.monotonic_ns()


def hold(kept: StoredRuleGroup, after_ms: int) -> bool:
    """Renew the worker's claim on a group, so long after it took the group; returns whether it still has it. Raises
    RetryLaterError.
    """
    with database(RetryLaterError):
        mine = RuleGroup.objects.filter(id=kept.id, token=kept.token)
        return bool(mine.update(due_ms=kept.now_ms + after_ms + _LEASE_MS))


def keep(kept: StoredRuleGroup, state: bytes, due_ms: int) -> bool:
    """Store the state of a group; returns whether this worker still had it. Raises RetryLaterError."""
    with database(RetryLaterError):
        return _changes(_KEEP, state, due_ms, kept.id, kept.token)


def is_latest(kept: StoredRuleGroup) -> bool:
    """Return whether no other worker has taken the group since. Raises RetryLaterError."""
    with database(RetryLaterError):
        return RuleGroup.objects.filter(id=kept.id, token=kept.token).exists()


def firing() -> Sequence[StoredRuleGroup]:
    """Return the groups with alerts that fire, with the time. Raises RetryLaterError."""
    with database(RetryLaterError):
        now_ms = database_now_ns() // NS_PER_MS
        return [_kept(row, now_ms) for row in RuleGroup.objects.exclude(state=b"") if _FIRING in bytes(row.state)]


def is_unchanged(kept: StoredRuleGroup) -> bool:
    """Return whether the states of a group's rules are as they were. Raises RetryLaterError."""
    with database(RetryLaterError):
        return RuleGroup.objects.filter(id=kept.id, state=kept.state).exists()


def save_notifications(kept: StoredRuleGroup, state: bytes) -> None:
    """Store the messages that receivers got, unless another worker has the group by now. Raises RetryLaterError."""
    with database(RetryLaterError):
        RuleGroup.objects.filter(id=kept.id, token=kept.token).update(state=state)


def reschedule(kept: StoredRuleGroup, due_ms: int) -> None:
    """Have the group taken at a time unless it is sooner, or another worker has it by now. Raises RetryLaterError."""
    with database(RetryLaterError):
        RuleGroup.objects.filter(id=kept.id, token=kept.token, due_ms__gt=due_ms).update(due_ms=due_ms)


def forget(kept: StoredRuleGroup) -> None:
    """Remove a deleted group, unless it was made anew meanwhile. Raises RetryLaterError."""
    with database(RetryLaterError):
        RuleGroup.objects.filter(id=kept.id, token=kept.token, definition="").delete()


def decoded(row: RuleGroup) -> Group:
    """Return the rules of a row."""
    return msgspec.json.decode(row.definition, type=Group) if row.definition else Group(row.name, ())


def _kept(row: RuleGroup, now_ms: int) -> StoredRuleGroup:
    return StoredRuleGroup(
        row.id, row.token, row.tenant, row.namespace, decoded(row), not row.definition, bytes(row.state), now_ms
    )
