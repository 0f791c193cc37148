"""Problems of stored blocks, and their remedies."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum


class BlockProblemKind(StrEnum):
    """The kinds of block problem. The values appear in machine-readable output."""

    LOST = "lost"
    DAMAGED = "damaged"
    DIFFERENT = "different"
    UNLISTED = "unlisted"
    UNFINISHED = "unfinished"
    OVERDUE = "overdue"
    DERIVED = "derived"
    HISTORY = "history"


ADVICE: Mapping[BlockProblemKind, str] = {
    BlockProblemKind.LOST: (
        "Restore the block's folder from a backup. If there is no backup, run `catalogue set-aside` to remove "
        "the block from the catalogue."
    ),
    BlockProblemKind.DAMAGED: (
        "Restore the block's folder from a backup. If there is no backup, run `catalogue set-aside` to "
        "exclude the block from queries."
    ),
    BlockProblemKind.DIFFERENT: "Run `catalogue rebuild`: the bucket is correct, and the catalogue is updated from it.",
    BlockProblemKind.UNLISTED: (
        "Queries do not see this block yet. A worker adds it to the catalogue within an hour; run `catalogue "
        "rebuild` to add it now."
    ),
    BlockProblemKind.UNFINISHED: (
        "If the ingester that began the upload no longer exists, delete the block's folder. Otherwise the "
        "upload resumes automatically."
    ),
    BlockProblemKind.OVERDUE: (
        "Check that Celery beat and a general worker are running, and look for `retention_left_something` "
        "in their logs."
    ),
    BlockProblemKind.DERIVED: "No profile is lost. The next compaction run computes these files again.",
    BlockProblemKind.HISTORY: (
        "The profiles of this roll-up have expired. Restore its folder from a backup. If there is no backup, delete "
        "the folder and run `catalogue rebuild`."
    ),
}


@dataclass(frozen=True, slots=True)
class BlockProblem:
    """A problem of a stored block."""

    kind: BlockProblemKind
    folder: str  #: the block's folder in the bucket: tenant folder and ULID
    detail: str  #: description without a final full stop

    @property
    def advice(self) -> str:
        """What the operator should do about the problem."""
        return ADVICE[self.kind]
