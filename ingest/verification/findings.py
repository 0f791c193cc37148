"""Problems of stored blocks, and their remedies."""

from __future__ import annotations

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


ADVICE: Mapping[BlockProblemKind, str] = {
    BlockProblemKind.LOST: "Put its folder back from a backup. Without one, run `catalogue set-aside` to forget it.",
    BlockProblemKind.DAMAGED: (
        "Put its folder back from a backup. Without one, `catalogue set-aside` leaves it out of queries."
    ),
    BlockProblemKind.DIFFERENT: "Run `catalogue rebuild`: the bucket is right.",
    BlockProblemKind.UNLISTED: "No query sees it yet. A worker adds it within an hour, `catalogue rebuild` at once.",
    BlockProblemKind.UNFINISHED: (
        "Delete its folder if the ingester that began the upload is gone; else it goes on by itself."
    ),
    BlockProblemKind.OVERDUE: (
        "See that beat and a general worker run, and look for `retention_left_something` in their logs."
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
