"""A bucket whose volume disappears in the middle of an operation is not recreated on the disk below it."""

from pathlib import Path
from typing import Any

import pytest
from django.db import connection

from ingest.adapters.catalogue.identity_records import read_pairing, record_change_or_defer, upload_bucket
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.application import installation
from ingest.jobs.storage import StorageMaintenance
from ingest.operations.identity import Mismatch

pytestmark = pytest.mark.django_db


def record_upload(_: StorageMaintenance) -> None:
    record_change_or_defer(upload_bucket(), ())


@pytest.mark.parametrize("operation", [record_upload, StorageMaintenance.check])
def test_a_volume_that_is_lost_after_its_identity_was_read(settings: Any, tmp_path: Path, operation: Any) -> None:
    mount_point, volume = tmp_path / "bucket", tmp_path / "volume"
    blocks = {**settings.STORAGES["blocks"], "OPTIONS": {"location": str(mount_point)}}
    settings.STORAGES = {**settings.STORAGES, "blocks": blocks}
    maintenance = StorageMaintenance()
    maintenance.is_consistent = installation.synchronize().is_consistent

    def unmount(execute: Any, sql: str, *arguments: Any) -> Any:
        if "ingest_installationrecord" in sql and not volume.exists():
            mount_point.rename(volume)
            mount_point.mkdir()
        return execute(sql, *arguments)

    with connection.execute_wrapper(unmount):
        result = operation(maintenance)

    assert read_pairing(blocks_bucket()).mismatch is Mismatch.BUCKET_MISSING
    assert not list(mount_point.iterdir())
    assert not result
    assert not maintenance.prepare_retention()
