"""Sources that take part in a reading of :mod:`ingest.querier.fanout`, and what its answer lacks without the others."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from ingest.querier.ports import BUCKET, MinimizedReads, ReadSet
from ingest.querier.quorum_read import QuorumReadTracker
from ingest.querier.types import MissingSource, SourceReport
from ingest.reading.messages import BlockRef


class ReadSources:
    """Sources that take part in one reading: fewer as sources fail, over all its attempts."""

    def __init__(self, read_set: ReadSet) -> None:
        self._read_set = read_set
        self._lost: dict[str, str] = {one.name: one.reason for one in read_set.missing}
        self._asked: set[str] = set()
        self._expected: set[str] = set()
        self._damaged: dict[tuple[str, str], str] = {}
        self._only_in_bucket: dict[str, str] = {}  # parts that no ingester is known to hold, with their owners
        self._unreadable: dict[str, str] = {}  # damaged parts of the bucket, left out for the rest of this reading

    @property
    def ingesters(self) -> list[str]:
        """Ingesters that can still be asked."""
        return [instance for instance in self._read_set.instances if instance not in self._lost]

    def asking(self, how: MinimizedReads, rotation: int) -> QuorumReadTracker:
        """Return a round of questions to as few of them as the answer needs."""
        groups = self._read_set.groups(self._lost.keys(), how.own_zone, rotation)
        return QuorumReadTracker(groups, self._read_set.needed, how.hedge_seconds)

    @property
    def apart(self) -> int:
        """Number of groups that can read at once without reading the copies of one another."""
        return self._read_set.apart

    def expect(self, asked: Collection[str]) -> None:
        """Set the ingesters that this attempt asked: the answer has nothing of the others."""
        self._asked.update(asked)
        self._expected = set(asked)

    @property
    def not_asked(self) -> list[str]:
        """Ingesters that can be asked and have no part in this attempt."""
        return [instance for instance in self.ingesters if instance not in self._expected]

    @property
    def damage(self) -> int:
        """Number of damaged parts noted in this attempt."""
        return len(self._damaged)

    def can_do_without(self, silent: Collection[str]) -> bool:
        """Return whether the answer is complete without these sources, and without those that failed already."""
        return BUCKET not in silent and self._read_set.nothing_is_lost({*self._lost, *silent})

    def has_lost(self, source: str) -> bool:
        """Return whether the source failed in this reading."""
        return source in self._lost

    @property
    def lacks_bucket(self) -> bool:
        """Return whether the bucket failed, or a block in it."""
        return BUCKET in self._lost or any(source == BUCKET for source, _ in self._damaged)

    def want_from_bucket(self, blocks: Sequence[BlockRef]) -> Sequence[BlockRef]:
        """Set the parts that this attempt needs from the bucket; return those that can be read, as far as is known."""
        self._only_in_bucket = {block.part_id: block.owner for block in blocks}
        self._damaged |= {(BUCKET, part): why for part, why in self._unreadable.items() if part in self._only_in_bucket}
        return [block for block in blocks if block.part_id not in self._unreadable]

    def note_copies(self, held: Collection[str]) -> None:
        """Note parts that ingesters hold: the bucket is not needed for them."""
        for part_id in held:
            self._only_in_bucket.pop(part_id, None)
            self._damaged.pop((BUCKET, part_id), None)

    def lose(self, source: str, reason: str) -> None:
        """Mark a source as failed."""
        self._asked.add(source)
        self._lost[source] = reason

    def note_damage(self, source: str, damaged: Sequence[str]) -> None:
        """Note parts that a source could not read, as ``part reason``."""
        self._asked.add(source)
        for note in damaged:
            part_id, _, reason = note.partition(" ")
            self._damaged[(source, part_id)] = reason

    def forget_damage(self) -> None:
        """Start a new attempt: damage is noted again if it is still there."""
        self._damaged.clear()

    def give_up_damaged_sources(self) -> None:
        """A part that answered for its digests and then could not be read makes its ingester unusable for this reading;
        of the bucket only this part is.
        """
        for (source, part_id), reason in self._damaged.items():
            if source == BUCKET:
                self._unreadable[part_id] = reason
            else:
                self.lose(source, f"block {part_id}: {reason}")

    def report(self) -> SourceReport:
        """Return the sources that were asked, the missing ones, and whether acknowledged data can be missing."""
        missing = [MissingSource(name, reason) for name, reason in sorted(self._lost.items())]
        missing += [
            MissingSource(f"{source}/{part_id}", reason) for (source, part_id), reason in sorted(self._damaged.items())
        ]
        not_asked = set(self._read_set.instances) - self._expected
        damaged = {source for source, _ in self._damaged if source != BUCKET}
        # Whose copies a block of the bucket has is away for the time of that block.
        owners = {self._only_in_bucket.get(part_id, "") for source, part_id in self._damaged if source == BUCKET}
        has_copies = "" not in owners and not (BUCKET in self._lost and self._only_in_bucket)
        away = {*self._lost, *not_asked, *damaged, *owners} - {BUCKET}
        complete = has_copies and self._read_set.nothing_is_lost(away)
        return SourceReport(tuple(sorted(self._asked | set(self._lost))), tuple(missing), complete)
