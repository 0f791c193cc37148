"""The ring's conditions for a write. Apart from a failed commit, only these can withhold an ack."""

from collections.abc import Sequence

from ingest.ingester.committer import AddressedAck, Committer, WriteMessage, WriteTarget
from ring.core.replication import Replication
from ring.replica import Replica


class GuardedCommitter(WriteTarget):
    """Commits only what the roster accounts for, and acknowledges it only while this process has the name."""

    def __init__(self, committer: Committer, replica: Replica, needs_lease: bool) -> None:
        """``needs_lease`` is false for a queue on the ingester's own Redis, which works without the main one."""
        self._committer = committer
        self._replica = replica
        self._needs_lease = needs_lease

    def commit(self, messages: Sequence[WriteMessage]) -> Sequence[AddressedAck]:
        replica, needs_lease = self._replica, self._needs_lease
        admitted = [
            message for message in messages if replica.admit(Replication.of_batch(message.batch_id), needs_lease)
        ]
        acks = self._committer.commit(admitted)
        replica.on_commit()
        may_have_lost_name = replica.fenced_by is not None or (needs_lease and replica.why_not_serving())
        return () if may_have_lost_name else acks
