"""A distributor backed by one real store, which stands in for all ingesters, and in-memory totals of delta metrics."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from ingest.distributor.ports import Batch
from ingest.profiles.record.acks import Ack, AckCode
from tests.support.storage.stores import TENANT, Ingesters
from tests.support.writing.native_histograms import decoded_samples_by_kind
from tests.support.writing.scripted_ingesters import ScriptedIngesters, always

WINDOW_MS = 600_000


class OneStore(ScriptedIngesters):
    """Accepts samples up to ten minutes older than its newest sample."""

    def __init__(self, folder: Path) -> None:
        super().__init__(always())
        self.ingesters = Ingesters(folder)
        self.ingesters.window_ns, self.ingesters.config = WINDOW_MS * 10**6, {"head_max_age_ns": 10**9}
        self.store = self.ingesters.open()
        self.is_down = False

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        self.batches.append(batch)
        if self.is_down:
            return dict.fromkeys(batch.messages, AckCode.LOG_FAILED)
        codes = dict(zip(batch.payloads, self.store.commit(list(batch.payloads.values())), strict=True))
        for instance in batch.messages:
            self.batcher.deliver(Ack(batch.batch_id, instance, codes))
        return {}

    def held(self) -> dict[str, list[tuple[int, Any]]]:
        """Return the tenant's samples, without metric metadata."""
        found = decoded_samples_by_kind(
            one for part in self.store.sample_parts(TENANT) for one in part.read((), 0, 2**62)
        )
        return {name: points for name, points in found.items() if not name.startswith("__metadata__")}


class MemoryTotals:
    """An in-memory :class:`ingest.distributor.deltas.DeltaTotals`.

    Each callback in ``meanwhile`` runs once, between a read and the following swap.
    """

    def __init__(self) -> None:
        self.kept: dict[tuple[str, str], bytes] = {}
        self.meanwhile: list[Callable[[], object]] = []

    def read(self, tenant: str, names: Sequence[str]) -> list[bytes]:
        return [self.kept.get((tenant, name), b"") for name in names]

    def swap(self, tenant: str, changes: Sequence[tuple[str, bytes, bytes]]) -> list[bool]:
        if self.meanwhile:
            self.meanwhile.pop()()
        done = [self.kept.get((tenant, name), b"") == read for name, read, _ in changes]
        self.kept |= {(tenant, name): new for (name, _, new), is_done in zip(changes, done, strict=True) if is_done}
        return done
