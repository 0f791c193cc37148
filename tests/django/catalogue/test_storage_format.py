"""Finishing an upgrade records the formats of this release."""

import pytest

from ingest.adapters.catalogue import storage_format
from ingest.ingester.ingester_lock import OLDEST_VERSION
from ingest.models import StorageFormatRecord

pytestmark = pytest.mark.django_db


def test_a_finished_upgrade_states_the_oldest_release_that_reads_its_formats() -> None:
    StorageFormatRecord.objects.all().delete()
    assert not storage_format.is_upgrade_finished()

    storage_format.finish_upgrade()
    storage_format.finish_upgrade()

    assert storage_format.is_upgrade_finished()
    assert list(StorageFormatRecord.objects.values_list("oldest_version", flat=True)) == [OLDEST_VERSION]
