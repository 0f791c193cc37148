"""How an administrator sees jobs that failed too often."""

from __future__ import annotations

import pytest

from ingest.adapters.cluster.service_checks import check_compaction
from ingest.models import CompactionJob


@pytest.mark.django_db
def test_the_compaction_check_reports_a_quarantined_job_with_its_reason() -> None:
    assert check_compaction() == "0 jobs pending"
    row = {"tenant": "ours", "level": 2, "sources": ["a", "b"], "size_bytes": 9, "turn_ms": 1}
    hour_ns = 1_728_000_000 * 10**9
    CompactionJob.objects.create(**row, window_start_ns=0)
    aside = CompactionJob.objects.create(
        **row, window_start_ns=hour_ns, state="set aside", failures=3, reason="no room"
    )
    message = f"job {aside.id} set aside: 2 blocks of 9 B of ours, hour 2024-10-04 00:00:00, failed 3 times: no room"
    assert check_compaction() == f"1 job pending; {message}"
