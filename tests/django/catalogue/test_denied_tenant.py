"""A tenant whose blocks cannot be read does not stop compaction and retention for the others."""

from pathlib import Path
from typing import Any

import pytest

from ingest.adapters.catalogue.damage_monitor import DamageMonitor
from ingest.jobs.storage import StorageMaintenance
from ingest.storage.files.errors import BucketError


def test_maintenance_continues_if_a_damaged_block_cannot_be_checked(
    db: None, settings: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def recheck(_: DamageMonitor) -> bool:
        raise BucketError("'team-b/01J/meta.json': Permission denied", transient=False)

    monkeypatch.setattr(DamageMonitor, "recheck", recheck)
    blocks = {**settings.STORAGES["blocks"], "OPTIONS": {"location": str(tmp_path / "bucket")}}
    settings.STORAGES = {**settings.STORAGES, "blocks": blocks}
    maintenance = StorageMaintenance()
    maintenance.check()
    assert maintenance.is_consistent
    assert maintenance.prepare_retention()
