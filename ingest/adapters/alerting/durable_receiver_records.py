"""Copies the delivery states of receivers to the database, because Redis loses them when it restarts.

The state of a receiver is in Redis, with a copy in the database. Deliveries and health checks must not depend on the
database, and a restart must not turn a failing receiver into an untested one.
"""

from collections.abc import Sequence
from contextlib import suppress

import msgspec

from ingest.adapters.alerting.receiver_records import (
    STATE_TTL_SECONDS,
    NotificationSubject,
    ReceiverInfo,
    ReceiverRecords,
    ReceiverState,
)
from ingest.adapters.alerting.webhook import DeliveryResult
from ingest.adapters.db.database import database
from ingest.clock import unix_ms
from ingest.models import ReceiverStateRecord
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import MS_PER_SECOND


class DurableReceiverRecords(ReceiverRecords):
    """Readers still use only Redis, and no delivery depends on the database."""

    def announce(self, receivers: Sequence[ReceiverInfo]) -> None:
        """Store the list of receivers. If Redis has lost it, first restore their states."""
        if not self.is_announced():
            with suppress(UnavailableError):
                self._restore()
        super().announce(receivers)

    def note(self, receiver: ReceiverInfo, result: DeliveryResult, now_ms: int) -> str:
        before = super().note(receiver, result, now_ms)
        self._copy(receiver)
        return before

    def record_rejection(self, receiver: ReceiverInfo, subject: NotificationSubject, why: str) -> bool:
        is_new = super().record_rejection(receiver, subject, why)
        self._copy(receiver)
        return is_new

    def _copy(self, receiver: ReceiverInfo) -> None:
        """Rejections are left out: they name tenants, and the next retry records them again."""
        with suppress(UnavailableError), database(UnavailableError):
            [(_, state)] = self.states([receiver])
            encoded = msgspec.json.encode(msgspec.structs.replace(state, refused={})).decode()
            row = ReceiverStateRecord(digest=receiver.digest, tenant=receiver.tenant, state=encoded, saved_ms=unix_ms())
            ReceiverStateRecord.objects.bulk_create(
                [row], update_conflicts=True, unique_fields=["digest"], update_fields=["state", "saved_ms"]
            )

    def _restore(self) -> None:
        with database(UnavailableError):
            ReceiverStateRecord.objects.filter(saved_ms__lt=unix_ms() - STATE_TTL_SECONDS * MS_PER_SECOND).delete()
            rows = list(ReceiverStateRecord.objects.values_list("digest", "state"))
        for digest, encoded in rows:
            self.restore(digest, msgspec.json.decode(encoded, type=ReceiverState))
