"""Stores the audit log in the database, with a bounded number of entries."""

import structlog
from django.db import DatabaseError

from ingest.access.types import AUTOMATIC_ACTIONS, UNAUTHENTICATED_ACTIONS, AccessAction
from ingest.adapters.db.database import release_connection, renew
from ingest.models import AuditEntry
from ingest.operations.types import ActionOutcome, Actor, RingAction, ServiceUnreachableError
from phlareweb.common.text.token_text import without_tokens

log = structlog.get_logger(__name__)

#: Maximum number of entries; older entries are deleted. This is enough for years of a busy cluster, and takes a few
#: megabytes.
MAX_ENTRIES = 10_000
#: Limit for entries caused by unauthenticated clients. Counted separately, so a flood cannot displace operator actions.
MAX_UNAUTHENTICATED_ENTRIES = 1_000
#: Limit for entries about automatic actions.
MAX_AUTOMATIC_ENTRIES = 2_000
#: The category of operator actions: every action that is neither unauthenticated nor automatic.
_NO_KIND: frozenset[AccessAction] = frozenset()
#: Details are truncated to this many characters.
MAX_DETAIL = 1000
#: The outcome of an action that is still running, or whose process died.
BEGUN = "begun"
#: The outcome of an action that is already complete when it is logged.
DONE = "done"
REJECTED = "refused"


class OrmAuditLog:
    """Writes :class:`ingest.models.AuditEntry`. Each entry also goes to the process log."""

    def __init__(self, max_entries: int = MAX_ENTRIES) -> None:
        self._max_entries = max_entries

    def begin(self, actor: Actor, action: RingAction, instance: str) -> int:
        """Record the start of an action and return the entry's id.

        Raises ServiceUnreachableError, in which case the action must not be performed.
        """
        try:
            renew()
            entry = AuditEntry.objects.create(
                actor=_sanitized(actor.name, 150),
                source=actor.source[:64],
                action=action.value,
                instance=_sanitized(instance, 255),
                outcome=BEGUN,
            )
            _delete_beyond(self._max_entries, _NO_KIND)
        except DatabaseError as error:
            raise ServiceUnreachableError(f"the audit log cannot be written: {error}") from error
        release_connection()  # the action may take a minute
        log.info("admin_action", actor=actor.name, source=actor.source, action=action.value, instance=instance)
        number: int = entry.id
        return number

    def end(self, number: int, outcome: ActionOutcome, detail: str) -> None:
        """Record the result of an action. A database error is only logged, because the action has already happened."""
        log.info("admin_action_ended", audit=number, outcome=outcome.value, detail=detail)
        try:
            renew()  # an upload may have taken a minute
            AuditEntry.objects.filter(id=number).update(outcome=outcome.value, detail=_sanitized(detail, MAX_DETAIL))
        except DatabaseError as error:
            log.error("audit_not_written", audit=number, outcome=outcome.value, detail=detail, error=str(error))


def record_access(actor: Actor, action: AccessAction, tenant: str, detail: str) -> None:
    """Record a completed or rejected action in the audit log.

    The entry is written in the caller's transaction. Raises django.db.DatabaseError.
    """
    most, kind = _bound_of(action)
    AuditEntry.objects.create(
        actor=_sanitized(actor.name, 150),
        source=actor.source[:64],
        action=action.value,
        tenant=_sanitized(tenant, 150),
        outcome=REJECTED if action in UNAUTHENTICATED_ACTIONS else DONE,
        detail=_sanitized(detail, MAX_DETAIL),
    )
    _delete_beyond(most, kind)
    log.info(
        "access", actor=actor.name, source=actor.source, action=action.value, tenant=tenant, detail=detail[:MAX_DETAIL]
    )


def _sanitized(text: str, most: int) -> str:
    """Redact API tokens from user-supplied text, and truncate the text. `most` is the maximum length in characters."""
    return without_tokens(text)[:most]


def _bound_of(action: AccessAction) -> tuple[int, frozenset[AccessAction]]:
    """Return the category that an action belongs to, and the maximum number of audit log entries for that category."""
    if action in UNAUTHENTICATED_ACTIONS:
        return MAX_UNAUTHENTICATED_ENTRIES, UNAUTHENTICATED_ACTIONS
    if action in AUTOMATIC_ACTIONS:
        return MAX_AUTOMATIC_ENTRIES, AUTOMATIC_ACTIONS
    return MAX_ENTRIES, _NO_KIND


def _delete_beyond(most: int, kind: frozenset[AccessAction]) -> None:
    """Delete the oldest audit log entries of a category. `most` is the number of entries to retain."""
    lines = AuditEntry.objects.filter(action__in=[action.value for action in kind])
    if not kind:
        lines = AuditEntry.objects.exclude(
            action__in=[action.value for action in UNAUTHENTICATED_ACTIONS | AUTOMATIC_ACTIONS]
        )
    oldest = lines.order_by("-id").values_list("id", flat=True)[most : most + 1].first()
    if oldest is not None:
        lines.filter(id__lte=oldest).delete()
