"""Lets the queries behind one response share their reads of the ring and the catalogue.

A query checks the ring and lists the blocks *after* the ingesters have replied, so that it finds each write on an
ingester or in the list. A later query of the same response may skip both steps if its ingesters are those that replied
before the list was read, and still have the same parts in the same process. Their new replies then contain all that
the earlier ones could have contained, which is every write that was acknowledged before the response's request.

The queries of a page share the list of blocks while their ingesters have the same parts. No write can have moved to the
bucket meanwhile. We rejected a time limit, because an ingester may evict a block at any time. We also rejected a second
list at the end of the page, because any upload would then repeat the whole page. Queries of metrics share no list,
since their results are cached beyond the response.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from ingest.querier.ports import Catalogue, DeletionsOf, ReadSet
from ingest.querier.read_sources import ReadSources
from ingest.query_executor.messages import BlockRef, ReadReply, ReadRequest
from ingest.storage.parts.deletions import Deletion


@dataclass(frozen=True, slots=True)
class _Listing:
    """The visible blocks, with what was known before they were listed."""

    blocks: Sequence[BlockRef]
    read_set: ReadSet  #: confirmed after the replies that had these versions
    parts_versions: Mapping[str, int]  #: by ingester, see ``ReadReply.parts_version``

    def is_valid_for(self, read_set: ReadSet, parts_versions: Mapping[str, int]) -> bool:
        return read_set == self.read_set and parts_versions.items() <= self.parts_versions.items()


class CatalogueView:
    """One tenant's deletions and blocks in a time range. Thread-safe. Methods raise UnavailableError."""

    def __init__(self, catalogue: Catalogue, deletions: DeletionsOf, tenant: str, start_ns: int, end_ns: int) -> None:
        self._catalogue = catalogue
        self._scope = tenant, start_ns, end_ns
        self._deletions = deletions(*self._scope)
        # These are listed before the visible blocks. A block that is compacted in between is then seen twice, and the
        # plan deduplicates it. In the opposite order, both the block and its replacement could be missed.
        self._superseded = catalogue.superseded(*self._scope)
        self._listing: _Listing | None = None
        self._recent_blocks: Sequence[BlockRef] | None = None

    def covers(self, request: ReadRequest) -> bool:
        (tenant, start_ns, end_ns), (first_ns, until_ns) = self._scope, request.scan_range
        return tenant == request.tenant and start_ns <= first_ns and until_ns <= end_ns

    def deletions(self, request: ReadRequest) -> list[Deletion]:
        start_ns, end_ns = request.scan_range
        return [deletion for deletion in self._deletions if deletion.overlaps(start_ns, end_ns - 1)]

    def superseded(self, request: ReadRequest) -> list[str]:
        """Return the ULIDs of the request's blocks that compaction has replaced."""
        return [block.part_id for block in _needed_by(request, self._superseded)]

    def recent_blocks(self, request: ReadRequest) -> list[BlockRef]:
        """Return the request's blocks as a hint: the list may be older than the ingesters' replies."""
        if self._recent_blocks is None:
            self._recent_blocks = self._catalogue.blocks(*self._scope)
        return _needed_by(request, self._recent_blocks)

    def blocks_after(
        self, request: ReadRequest, reading: ReadSources, replies: Mapping[str, ReadReply]
    ) -> list[BlockRef] | None:
        """Return the request's blocks, which have every write that the ingesters' ``replies`` may lack.

        Returns None if the ingesters must be queried again, because the ring has changed.
        """
        earlier = self._listing
        versions = {ingester: reply.parts_version for ingester, reply in replies.items() if reply.parts_version}
        # If an ingester has not replied, only the authoritative ring can say whether it is still needed.
        has_all_versions = bool(versions) and versions.keys() == reading.expected
        if earlier is not None and has_all_versions and earlier.is_valid_for(reading.read_set, versions):
            reading.has_reused_listing = True
            return _needed_by(request, earlier.blocks)
        if not reading.confirm_ring():
            return None
        if earlier is not None and earlier.read_set == reading.read_set:  # queries take turns among the zones
            versions = {**earlier.parts_versions, **versions}
        self._recent_blocks = blocks = self._catalogue.blocks(*self._scope)
        self._listing = _Listing(blocks, reading.read_set, versions)
        return _needed_by(request, blocks)

    def forget_listing(self) -> None:
        """Make the next query check the ring and list the blocks again."""
        self._listing = None


def _needed_by(request: ReadRequest, blocks: Iterable[BlockRef]) -> list[BlockRef]:
    start_ns, end_ns = request.scan_range
    return [block for block in blocks if block.min_time_ns < end_ns and block.max_time_ns >= start_ns]
