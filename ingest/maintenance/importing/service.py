"""Imports samples of any age directly into the bucket, bypassing the ingesters.

A source is read completely before its first block is uploaded, so nothing from a corrupt source is stored. Identical
samples are deduplicated across blocks, so an interrupted import can simply be repeated. A receipt object in the bucket
marks each finished source, so that the source is skipped next time.

The ingesters are bypassed because their heads do not accept old samples. Samples are written to disk in sorted runs and
merged by the compaction code, which bounds memory use. This package has its own TSDB block reader, because no Python
library reads that format.
"""

import hashlib
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from ulid import ULID

from ingest.maintenance.importing.admission import ImportPolicy, SampleAdmission
from ingest.maintenance.importing.source import ImportSource
from ingest.maintenance.importing.staging import MemoryLimits, Staging
from ingest.storage.block.meta import COMPACTED
from ingest.storage.block.shipper import Meta, ship_block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.files.fs import escape_component

#: Increment this when more data can be imported from the same source. That invalidates earlier receipts.
_READER_VERSION: Final = 1
#: Share of the progress bar for reading a source. The rest is for merging and uploading.
_READING: Final = 0.5


class Receipt(msgspec.Struct, frozen=True):
    """Result of importing a source."""

    samples: int
    first_ns: int  #: 0 without samples
    last_ns: int
    left_out: dict[str, int]  #: number of dropped samples by reason


@dataclass(frozen=True, slots=True)
class Importer:
    """Imports sources into one tenant. All methods may raise UnreadableSourceError, StorageError and OSError."""

    tenant: str
    policy: ImportPolicy
    bucket: Bucket
    publish: Callable[[Meta, str], None]  #: takes a block and its prefix, and makes it visible to queries
    scratch: Path
    new_ulid: Callable[[], str]
    room: MemoryLimits = field(default_factory=MemoryLimits)

    def receipt(self, source: ImportSource) -> Receipt | None:
        """Return the receipt of an earlier import of the same source under the same policy, or None."""
        try:
            return msgspec.json.decode(self.bucket.get(self._receipt_key(self._name(source))), type=Receipt)
        except ObjectNotFoundError, msgspec.DecodeError:
            return None

    def run(self, source: ImportSource, advance: Callable[[float], object]) -> Receipt:
        """Import a source.

        The callback ``advance`` is called with progress increments, which add up to the source's ``size_bytes``.
        """
        name = self._name(source)
        admission = SampleAdmission(self.policy, source.labels)
        identity = BlockIdentity(name, self.tenant, COMPACTED, self.policy.now_ns, sources=(name,))
        samples, times_ns = 0, []
        with tempfile.TemporaryDirectory(dir=self.scratch) as folder:
            staging = Staging(Path(folder), identity, self.new_ulid, self.room)
            for batch in source.batches():
                staging.add(admission.admit(batch.series, batch.histograms))
                admission.left_out.update(batch.left_out)
                advance(_READING * batch.read_bytes)
            for blocks, share in staging.days(self.policy.periods.selector_for):
                for block in blocks:
                    publish = partial(self._publish, block.folder)
                    ship_block(Path(folder) / block.ulid, self.bucket, block.folder, publish)
                    samples += block.stats.samples
                    times_ns += [block.min_time_ns, block.max_time_ns]
                advance((1 - _READING) * share * source.size_bytes)
        receipt = Receipt(samples, min(times_ns, default=0), max(times_ns, default=0), dict(+admission.left_out))
        self.bucket.put(self._receipt_key(name), msgspec.json.encode(receipt))
        return receipt

    def _publish(self, prefix: str, meta: Meta) -> None:
        self.publish(meta, prefix)

    def _name(self, source: ImportSource) -> str:
        """Return a deterministic ULID for an import, derived from the source and from the settings that filter its
        samples.
        """
        limits, periods = self.policy.limits, self.policy.periods
        decisive = (
            _READER_VERSION,
            source.fingerprint(),
            sorted(source.labels),
            sorted(self.policy.labels),
            (limits.max_label_names_per_series, limits.max_label_name_length, limits.max_label_value_length),
            (periods.otherwise_ns, [(rule.selector, rule.period_ns) for rule in periods.rules]),
        )
        return str(ULID.from_bytes(hashlib.blake2b(repr(decisive).encode(), digest_size=16).digest()))

    def _receipt_key(self, name: str) -> str:
        return f"{escape_component(self.tenant)}/imports/{name}.json"
