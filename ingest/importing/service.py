"""Imports a source into the bucket, past the ingesters, whatever the age of its samples.

A source is read to its end before its first block is uploaded, so nothing of a damaged one is stored. Equal samples are
one wherever they lie, so an import that was cut off is simply repeated. A receipt in the bucket spares that work for a
source that is done.
"""

from __future__ import annotations

import hashlib
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from ulid import ULID

from ingest.importing.admission import ImportPolicy, SampleAdmission
from ingest.importing.source import ImportSource
from ingest.importing.staging import MemoryLimits, Staging
from ingest.storage.block.meta import COMPACTED
from ingest.storage.block.shipper import Meta, ship_block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.files.fs import escape_component

#: Raised when more of the same source can be imported, which makes earlier receipts void.
_READER_VERSION: Final = 1
#: The part of the progress that reading a source stands for; the rest is merging and uploading.
_READING: Final = 0.5


class Receipt(msgspec.Struct, frozen=True):
    """Result of importing a source."""

    samples: int
    first_ns: int  #: 0 without samples
    last_ns: int
    left_out: dict[str, int]  #: numbers of samples by the reason


@dataclass(frozen=True, slots=True)
class Importer:
    """Imports sources into one tenant. Everything raises UnreadableSourceError, StorageError and OSError."""

    tenant: str
    policy: ImportPolicy
    bucket: Bucket
    publish: Callable[[Meta, str], None]  #: makes a block with its prefix visible to queries
    scratch: Path
    new_ulid: Callable[[], str]
    room: MemoryLimits = field(default_factory=MemoryLimits)

    def receipt(self, source: ImportSource) -> Receipt | None:
        """Return the result of an earlier import of the same samples under the same policy."""
        try:
            return msgspec.json.decode(self.bucket.get(self._receipt_key(self._name(source))), type=Receipt)
        except (ObjectNotFoundError, msgspec.DecodeError):
            return None

    def run(self, source: ImportSource, advance: Callable[[float], object]) -> Receipt:
        """Import a source. ``advance`` is given parts of its size as the work goes on."""
        name = self._name(source)
        admission = SampleAdmission(self.policy, source.labels)
        identity = BlockIdentity(name, self.tenant, COMPACTED, self.policy.now_ns, sources=(name,))
        samples, times_ns = 0, []
        with tempfile.TemporaryDirectory(dir=self.scratch) as folder:
            staging = Staging(Path(folder), identity, self.new_ulid, self.room)
            for batch in source.batches():
                staging.add(admission.admitted(batch.series, batch.histograms))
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
        """Return a ULID for a source with all that decides which of its samples are stored."""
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
