"""A bucket into which tests import blocks."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

import pytest
from ulid import ULID

from ingest.maintenance.importing.admission import ImportPolicy
from ingest.maintenance.importing.discovery import DiscoveredSources
from ingest.maintenance.importing.service import Importer, Receipt
from ingest.maintenance.importing.staging import MemoryLimits
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import periods_of
from ingest.promql.series import Labels
from ingest.storage.block.reader import Block
from ingest.storage.files.bucket import LocalBucket
from ingest.storage.metrics.block import SampleBlock
from ingest.storage.metrics.samples import labels_of, merged
from ingest.storage.parts.deletions import Deletion

DAY = 86_400
MIDNIGHT = 19_700 * DAY
NOW = MIDNIGHT + 10 * DAY


@dataclass
class Target:
    """A bucket, and the blocks that were published."""

    folder: Path
    limits: Limits = field(default_factory=Limits)
    labels: Labels = ()
    deletions: tuple[Deletion, ...] = ()
    room: MemoryLimits = field(default_factory=MemoryLimits)
    blocks: list[Block] = field(default_factory=list)

    @property
    def importer(self) -> Importer:
        bucket = self.folder / "bucket"
        policy = ImportPolicy(self.limits, periods_of(self.limits), self.labels, NOW * 10**9, self.deletions)

        def publish(meta, prefix):
            self.blocks.append(Block.open(bucket / prefix / meta["ulid"]))

        return Importer("team", policy, LocalBucket(bucket), publish, self.folder, lambda: str(ULID()), self.room)

    def run(self, path: Path) -> Receipt:
        [source] = found(path).sources
        shown: list[float] = []
        receipt = self.importer.run(source, shown.append)
        assert sum(shown) == pytest.approx(source.size_bytes) or not receipt.samples
        return receipt

    def text(self, lines: str) -> Receipt:
        (self.folder / "given.txt").write_text(f"{lines}\n# EOF\n")
        return self.run(self.folder / "given.txt")

    def stored(self) -> dict[Labels, list[tuple[int, str]]]:
        samples = merged(part for block in self.blocks for part in SampleBlock(block).read((), 0, 2**62))
        points = list(zip(samples.times_ms.tolist(), map(repr, samples.values.tolist()), strict=True))
        return {
            labels_of(one): points[slice(*samples.offsets[row : row + 2])] for row, one in enumerate(samples.series)
        }


def found(path: Path) -> DiscoveredSources:
    result = DiscoveredSources()
    result.add(path)
    return result
