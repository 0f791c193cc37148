"""Lists the series of a metrics block in the bucket."""

import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.series_list import ListedSeries
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.metrics.block import SampleBlock
from ingest.storage.metrics.samples import labels_of
from phlareweb.common.time_units import NS_PER_MS

_EVER: Final = (-(2**62), 2**62)


def listed_metrics(bucket: Bucket, prefix: str, ulid: str) -> Iterator[ListedSeries]:
    """Yield each series with its sample count and time range.

    Labels and samples share a file, so the whole block is downloaded to TMPDIR. Raises BlockDamagedError, or the
    bucket's StorageError.
    """
    with tempfile.TemporaryDirectory(prefix="phlare-series-") as scratch:
        copy = Path(scratch) / ulid
        copy.mkdir()
        bucket.download(block_key(prefix, ulid, META_FILE), copy / META_FILE)
        for name in BlockMeta.from_json((copy / META_FILE).read_bytes(), ulid).formats:
            bucket.download(block_key(prefix, ulid, name), copy / name)
        block = SampleBlock(Block.open(copy))
        for found in block.read((), *_EVER):
            firsts, lasts = (
                found.times_ms[places] * NS_PER_MS for places in (found.offsets[:-1], found.offsets[1:] - 1)
            )
            columns = (found.counts.tolist(), firsts.tolist(), lasts.tolist())
            yield from map(ListedSeries, map(labels_of, found.series), *columns, strict=False)
