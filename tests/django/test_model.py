"""Every reader equals a reference model, whatever the replicas, uploads, compactions and deletions.

``PHLARE_MODEL_SEEDS=3,4,5`` runs other seeds. ``make model`` runs the same scenario against real processes.
"""

import os
from pathlib import Path

import pytest

from ingest.maintenance.sums import builder
from ingest.querier import sum_periods
from ingest.wiring import compaction
from tests.support.model.in_process import in_process, merger_by_service
from tests.support.model.scenario import Scenario
from tests.support.model.workload import DAY_MS, MINUTE_MS

SEEDS = [int(seed) for seed in os.environ.get("PHLARE_MODEL_SEEDS", "1,2").split(",")]
START_MS = 20_000 * DAY_MS - 40 * MINUTE_MS
_OF_BOTH_KINDS = (
    "flame graph",
    "flame graph after retention",
    "timeline",
    "top",
    "export",
    "compare",
    "history",
    "services",
    "profile_value",
)
READERS = (
    *_OF_BOTH_KINDS,
    *(f"{name} of a gauge" for name in _OF_BOTH_KINDS),
    "costs",
    "sql",
    "profile_function_total",
)


@pytest.mark.slow
@pytest.mark.django_db
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.generated
def test_every_reader_equals_the_model_after_each_operation(tmp_path: Path, seed: int, monkeypatch) -> None:
    monkeypatch.setattr(builder, "MIN_STEP_ROWS", 1)
    monkeypatch.setattr(sum_periods, "PERIOD_DAYS", (2, 1))
    monkeypatch.setattr(sum_periods, "MIN_RUN_DAYS", 1)
    if seed % 2:
        monkeypatch.setattr(compaction, "get_merger", merger_by_service)
    with in_process(tmp_path, START_MS) as deployment:
        scenario = Scenario(deployment, seed, START_MS)
        readers, history = scenario.readers, []
        for operation in scenario.episode():
            history.append(operation)
            assert not readers.differences, "\n".join([*history, *map(str, readers.differences[:10])])
    assert not [name for name in READERS if not readers.compared[name]], "these readers never met any data"
    assert deployment.network.reads["sums"]
