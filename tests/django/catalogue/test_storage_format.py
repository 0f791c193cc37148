"""A new format starts after every timestamp that the earlier one may have."""

from __future__ import annotations

import time
from dataclasses import replace
from datetime import timedelta

import pytest

from ingest.adapters.catalogue import storage_format
from ingest.models import StorageFormatRecord, Tenant
from ingest.time_units import NS_PER_MINUTE

pytestmark = pytest.mark.django_db


@pytest.mark.parametrize(
    ("default", "override", "lead"),
    [(10, None, 10), (1, None, 10), (60, None, 60), (60, 5, 60), (10, 3000, 3000), (0, None, 1440), (10, 0, 1440)],
)
def test_label_sets_start_after_the_latest_accepted_timestamp(settings, default, override, lead) -> None:
    """All figures are minutes of ``reject_newer_than``."""
    settings.LIMITS = replace(settings.LIMITS, reject_newer_than_ns=default * NS_PER_MINUTE)
    Tenant.objects.create(name="a", reject_newer_than=None if override is None else timedelta(minutes=override))
    StorageFormatRecord.objects.all().delete()
    assert not storage_format.is_upgrade_finished()

    before_ns = time.time_ns()
    storage_format.finish_upgrade(has_profiles=True)
    from_ns = storage_format.label_sets_from_ns()

    assert before_ns + lead * NS_PER_MINUTE < from_ns < time.time_ns() + (lead + 2) * NS_PER_MINUTE
    assert storage_format.is_upgrade_finished()
    storage_format.finish_upgrade(has_profiles=False)
    assert storage_format.label_sets_from_ns() == from_ns, "the time never changes"
