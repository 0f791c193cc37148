"""Tracks the sources of one fan-out read, and whether the result is complete despite failed sources."""

from collections.abc import Collection, Sequence

from ingest.querier.ports import BUCKET, MinimizedReads, ReadSet
from ingest.querier.quorum_read import QuorumReadTracker
from ingest.querier.types import MissingSource, SourceReport
from ingest.query_executor.messages import BlockRef


class ReadSources:
    """The state of the sources in one read. A source that fails is excluded from all later attempts."""

    def __init__(self, read_set: ReadSet) -> None:
        self._read_set = read_set
        self._lost: dict[str, str] = {source.name: source.reason for source in read_set.missing}
        self._queried: set[str] = set()
        self._expected: set[str] = set()
        self._damaged: dict[tuple[str, str], str] = {}
        self._only_in_bucket: dict[str, str] = {}  # part id -> owner, for parts that no ingester is known to have
        self._unreadable: dict[str, str] = {}  # corrupt bucket parts, skipped for the rest of this read
        self._parts_versions: dict[str, int] = {}  # by source; 0 if unknown, or if its replies differ
        self.has_reused_listing = False  #: whether the blocks were listed by an earlier query

    @property
    def read_set(self) -> ReadSet:
        return self._read_set

    @property
    def ingesters(self) -> list[str]:
        """The ingesters that have not failed."""
        return [instance for instance in self._read_set.instances if instance not in self._lost]

    @property
    def is_quorum_enough(self) -> bool:
        """Whether any read quorum has all acknowledged writes."""
        return not self._read_set.required

    def confirm_ring(self) -> bool:
        """Adopt the current version of the ring. Return False if the ingesters must be queried again because of it."""
        previous, current = self._read_set, self._read_set.newer()
        if current is None:
            # An earlier attempt may have planned to read from an ingester that had already left the ring.
            members = {BUCKET, *previous.instances, *(source.name for source in previous.missing)}
            self._lost = {name: reason for name, reason in self._lost.items() if name in members}
            return True
        self._read_set = current
        failed = self._lost.keys() & {BUCKET, *current.instances} - {source.name for source in previous.missing}
        self._lost = {name: self._lost[name] for name in failed if not current.has_restarted([name], since=previous)}
        self._lost |= {source.name: source.reason for source in current.missing}
        if current.has_restarted(self._expected, since=previous):
            return False  # its reply may describe a disk that it no longer has
        return not self.not_queried or current.nothing_is_lost({*self._lost, *self.not_queried} - {BUCKET})

    def has_restarted(self, sources: Collection[str]) -> bool:
        """Return whether one of the sources has restarted since the ring was confirmed."""
        # Replies with one version come from one process, so the ring need not be read.
        uncertain = {source for source in sources if not self._parts_versions.get(source)}
        ingesters = self._read_set.incarnations.keys() & uncertain
        current = self._read_set.newer() if ingesters else None
        return current is not None and current.has_restarted(ingesters, since=self._read_set)

    def new_tracker(self, how: MinimizedReads, rotation: int) -> QuorumReadTracker:
        """Return a tracker for a quorum read from the remaining ingesters."""
        groups = self._read_set.groups(self._lost.keys(), how.own_zone, rotation)
        return QuorumReadTracker(groups, self.needed, how.hedge_seconds)

    @property
    def needed(self) -> int:
        """The number of ingester groups in a quorum."""
        return self._read_set.needed

    @property
    def apart(self) -> int:
        """The number of ingester groups that can be read at the same time without any data being read twice."""
        return self._read_set.apart

    def expect(self, queried: Collection[str]) -> None:
        """Record which ingesters this attempt queried. The result has no data from other ingesters."""
        self._queried.update(queried)
        self._expected = set(queried)

    @property
    def expected(self) -> set[str]:
        """The ingesters that this attempt has queried."""
        return self._expected

    @property
    def not_queried(self) -> list[str]:
        """The available ingesters that this attempt has not queried."""
        return [instance for instance in self.ingesters if instance not in self._expected]

    @property
    def damage(self) -> int:
        """Number of damaged parts noted in this attempt."""
        return len(self._damaged)

    def can_do_without(self, pending: Collection[str]) -> bool:
        """Return whether the result would be complete without the ``pending`` sources.

        Sources that have already failed also count as missing.
        """
        return BUCKET not in pending and self._read_set.nothing_is_lost({*self._lost, *pending})

    def has_lost(self, source: str) -> bool:
        """Return whether the source has failed during this read."""
        return source in self._lost

    @property
    def lacks_bucket(self) -> bool:
        """Whether the bucket was unavailable or any block in the bucket could not be read."""
        return BUCKET in self._lost or self.has_unreadable_blocks

    @property
    def has_unreadable_blocks(self) -> bool:
        """Whether any block in the bucket could not be read."""
        return any(source == BUCKET for source, _ in self._damaged)

    def want_from_bucket(self, blocks: Sequence[BlockRef]) -> Sequence[BlockRef]:
        """Record the blocks that this attempt needs from the bucket. Return these blocks, except any known to be
        unreadable.
        """
        self._only_in_bucket = {block.part_id: block.owner for block in blocks}
        self._damaged |= {(BUCKET, part): why for part, why in self._unreadable.items() if part in self._only_in_bucket}
        return [block for block in blocks if block.part_id not in self._unreadable]

    def note_copies(self, held: Collection[str]) -> None:
        """Record the parts that ingesters have locally. These parts do not have to be read from the bucket."""
        for part_id in held:
            self._only_in_bucket.pop(part_id, None)
            self._damaged.pop((BUCKET, part_id), None)

    def lose(self, source: str, reason: str) -> None:
        """Mark a source as failed."""
        self._queried.add(source)
        self._lost[source] = reason

    def note_version(self, source: str, parts_version: int) -> None:
        """Record the version of the parts that one of a source's replies is about."""
        if self._parts_versions.setdefault(source, parts_version) != parts_version:
            self._parts_versions[source] = 0

    def note_damage(self, source: str, damaged: Sequence[str]) -> None:
        """Record the parts that a source could not read. Each entry has the form ``<part id> <reason>``."""
        self._queried.add(source)
        for note in damaged:
            part_id, _, reason = note.partition(" ")
            self._damaged[(source, part_id)] = reason

    def forget_damage(self) -> None:
        """Clear the list of damaged parts before a new attempt. Parts that are still damaged are then
        recorded again.
        """
        self._damaged.clear()

    def give_up_damaged_sources(self) -> None:
        """Exclude the parts that returned digests but then could not be read.

        If such a part is on an ingester, the whole ingester is excluded from this read. If the part is in the bucket,
        only that part is excluded.
        """
        for (source, part_id), reason in self._damaged.items():
            if source == BUCKET:
                self._unreadable[part_id] = reason
            else:
                self.lose(source, f"block {part_id}: {reason}")

    def report(self) -> SourceReport:
        """Return the queried sources, the missing sources, and whether the result has all acknowledged data."""
        risks = {
            name: f"; may have the only copy of recent data, because {cause}"
            for name, cause in self._read_set.required.items()
        }
        missing = [MissingSource(name, reason + risks.get(name, "")) for name, reason in sorted(self._lost.items())]
        missing += [
            MissingSource(f"{source}/{part_id}", reason) for (source, part_id), reason in sorted(self._damaged.items())
        ]
        not_queried = set(self._read_set.instances) - self._expected
        damaged = {source for source, _ in self._damaged if source != BUCKET}
        # An unreadable bucket block is treated as if the ingester that wrote it were unavailable.
        owners = {self._only_in_bucket.get(part_id, "") for source, part_id in self._damaged if source == BUCKET}
        has_copies = "" not in owners and not (BUCKET in self._lost and self._only_in_bucket)
        unavailable = {*self._lost, *not_queried, *damaged, *owners} - {BUCKET}
        complete = has_copies and self._read_set.nothing_is_lost(unavailable)
        return SourceReport(tuple(sorted(self._queried | set(self._lost))), tuple(missing), complete)
