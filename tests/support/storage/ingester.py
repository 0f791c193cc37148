"""An ingester with a fake catalogue."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from ingest.ingester.committer import WriteMessage
from ingest.ingester.ingester_lock import OLDEST_VERSION, IngesterLock
from ingest.ingester.maintenance import MaintenanceConfig
from ingest.ingester.service import Ingester
from ingest.storage.block.shipper import Meta
from ingest.storage.files.errors import BucketError, StorageError
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.storage.stores import TENANT, Ingesters, payload


class Catalogue:
    """A fake catalogue that accepts blocks unless it is down."""

    def __init__(self) -> None:
        self.is_down = False
        self.tenants: list[str] = []

    def add_all(self, blocks: Sequence[tuple[Meta, str]]) -> None:
        if self.is_down:
            raise StorageError("the catalogue is away")
        self.tenants += [prefix for _, prefix in blocks]


class Scene:
    """An ingester with a fake catalogue that the test controls."""

    def __init__(self, directory: Path, leave_timeout_seconds: float = 60) -> None:
        self.denied: set[str] = set()
        self.is_denial_transient = False
        self.catalogue = Catalogue()
        self.store = Ingesters(directory).open()
        self.ingester = Ingester(
            "ingester-1",
            IngesterLock(directory, OLDEST_VERSION),
            self.store,
            MemoryBucket(before=self._check_policy),
            self.catalogue,
            MaintenanceConfig(3600, 3600, 3600, leave_timeout_seconds),
            on_commit=lambda codes: None,
            on_shipped=lambda shipped: None,
            on_crash=lambda error: None,
        )
        self.ingester.lock()

    def _check_policy(self, operation: str, key: str) -> None:
        if key.partition("/")[0] in self.denied:
            raise BucketError(f"{key} is denied", transient=self.is_denial_transient)

    def write(self, *numbers: int, tenants: Sequence[str] = (TENANT,)) -> None:
        payloads = {tenant: payload(*numbers, tenant=tenant) for tenant in tenants}
        assert len(self.ingester.committer.commit([WriteMessage("batch", "me", payloads)])) == 1
