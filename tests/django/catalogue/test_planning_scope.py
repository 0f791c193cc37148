"""Routine planning examines a bounded number of days, and reaches every day in turn."""

from datetime import UTC, datetime

import msgspec
import pytest

from ingest.adapters.catalogue import planning_scope
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.adapters.catalogue.planning_scope import PlanningScope
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, SumRecord
from phlareweb.common.time_units import ALL_DAYS, NS_PER_DAY, NS_PER_MS
from tests.support.catalogue.block_metas import meta

pytestmark = pytest.mark.django_db


@pytest.fixture
def history(monkeypatch: pytest.MonkeyPatch) -> range:
    """Days with two hourly blocks each, which were added long ago."""
    monkeypatch.setattr(planning_scope, "SWEEP_BLOCKS", 10)
    today = database_now_ns() // NS_PER_DAY
    days = range(today - 100, today)
    times_ns = [day * NS_PER_DAY + offset for day in days for offset in (0, NS_PER_DAY - 1)]
    blocks = [msgspec.structs.replace(meta(at), level=2, max_time_ns=time_ns) for at, time_ns in enumerate(times_ns)]
    OrmCatalogue().put_all([(block, block.folder) for block in blocks])
    BlockRecord.objects.update(registered_at=datetime(2020, 1, 1, tzinfo=UTC))
    return days


def test_each_run_reads_few_blocks_and_a_sweep_reads_all(history: range) -> None:
    scope = PlanningScope()
    for _ in range(2):
        runs = [OrmCompaction(scope.next_days()).candidates("Team A")[0] for _ in range(17)]
        assert max(map(len, runs)) <= 22
        assert len({block.ulid for blocks in runs for block in blocks}) == 2 * len(history)


def test_a_small_catalogue_is_examined_whole() -> None:
    OrmCatalogue().put_all([(meta(1), meta(1).folder)])
    assert PlanningScope().next_days() == [ALL_DAYS]


@pytest.mark.parametrize("change", ["upload", "replacement", "expiry", "recovered row", "suspect sums", "lease"])
def test_an_old_day_with_a_change_is_examined_at_once(history: range, change: str) -> None:
    day, now_ms = history[20], database_now_ns() // NS_PER_MS
    assert not any(day in days for days in PlanningScope().next_days())
    columns = {
        "upload": {"level": 1},
        "replacement": {"state_since_ms": now_ms},
        "expiry": {"state": BlockState.MARKED, "state_since_ms": now_ms},
        "recovered row": {"registered_at": datetime.now(UTC)},
    }
    if change in columns:
        BlockRecord.objects.filter(max_time_ns=day * NS_PER_DAY).update(**columns[change])
    else:
        SumRecord.objects.create(tenant="Team A", day=day, is_suspect=change != "lease", lease_ms=change == "lease")
    assert any(day in days for days in PlanningScope().next_days())
