"""Catalogue access for the verification of sums and roll-ups."""

from collections.abc import Iterator, Sequence

from django.db.models import Exists, OuterRef

from ingest.adapters.catalogue.orm_sums import decode_manifest
from ingest.maintenance.retention.plan import BlockState
from ingest.maintenance.verification.derived import DerivedCatalogue, DerivedData, ListedRollup, ListedSumBlock
from ingest.models import BlockRecord, RollupRecord, SumRecord
from ingest.storage.rollups.schema import FLAMEGRAPHS_1H, FUNCTIONS_1H
from ingest.storage.sums.manifest import sums_folder


class OrmDerived(DerivedCatalogue):
    """Implements ``DerivedCatalogue``. Methods raise django.db.DatabaseError."""

    def list_derived(self) -> Sequence[DerivedData]:
        return [*_sum_blocks(), *_rollups()]

    def request_rebuild(self, damaged: DerivedData) -> None:
        if isinstance(damaged, ListedRollup):
            # Compaction replaces the roll-ups that have estimated gauge weights.
            RollupRecord.objects.filter(ulid=damaged.ulid).update(gauge_version=0)
        else:
            # An expired lease has a worker delete the files. It also keeps a running update from listing them again.
            SumRecord.objects.filter(tenant=damaged.tenant, day=damaged.day).update(manifest=b"", lease_ms=1)


def _sum_blocks() -> Iterator[ListedSumBlock]:
    for row in SumRecord.objects.order_by("tenant", "day"):
        manifest = decode_manifest(row.manifest)
        for ulid in sorted(manifest.all_blocks):
            yield ListedSumBlock(ulid, f"{sums_folder(row.tenant, row.day)}/{ulid}", row.tenant, row.day)


def _rollups() -> Iterator[ListedRollup]:
    block = BlockRecord.objects.filter(ulid=OuterRef("ulid"), state=BlockState.KEPT)
    for row in RollupRecord.objects.filter(state=BlockState.KEPT).annotate(has_block=Exists(block)):
        sizes = {FUNCTIONS_1H: row.size_bytes}
        if row.flamegraphs_bytes:
            sizes[FLAMEGRAPHS_1H] = row.flamegraphs_bytes
        yield ListedRollup(row.ulid, f"{row.prefix}/{row.ulid}", sizes, row.has_block)
