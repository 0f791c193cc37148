"""Beat keeps its intervals when the wall clock is stepped."""

import time
from datetime import UTC, datetime, timedelta

import pytest
from celery import Celery

from ingest.adapters.cluster.beat_scheduler import MonotonicScheduler


@pytest.mark.parametrize("days", [1, -1])
def test_only_elapsed_time_makes_a_task_due(monkeypatch: pytest.MonkeyPatch, days: int) -> None:
    app = Celery(set_as_current=False)
    app.conf.beat_schedule = {"tick": {"task": "tick", "schedule": 600}}
    entry = MonotonicScheduler(app).schedule["tick"]
    monkeypatch.setattr(app, "now", lambda: datetime.now(UTC) + timedelta(days=days))
    assert not entry.is_due().is_due
    later = time.monotonic() + 601
    monkeypatch.setattr(time, "monotonic", lambda: later)
    assert entry.is_due().is_due
    assert next(entry).is_due() == (False, pytest.approx(600))
