"""The cost of a retention run depends on the due work, not on the number of tenants."""

import random
from dataclasses import replace

from django.db import connection
from django.test import override_settings
from django.test.utils import CaptureQueriesContext

from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.retention_rules import Periods, periods_of
from tests.support.catalogue.retention import DAY_NS, START_NS, Scene, meta


def queries_of_a_round(scene: Scene) -> int:
    with CaptureQueriesContext(connection) as captured:
        scene.round()
    return len(captured)


def test_tenants_without_anything_due_cost_no_queries(scene: Scene) -> None:
    scene.upload(meta(0, 40, "team-0"))
    scene.set_period("team-0", 50 * DAY_NS)
    alone = queries_of_a_round(scene)
    for number in range(1, 30):
        scene.upload(meta(number, 40, f"team-{number}"))
        if number % 2:
            scene.set_period(f"team-{number}", 50 * DAY_NS)
    assert queries_of_a_round(scene) == alone


def periods_or_problem(limits: Limits) -> Periods | str:
    """Return the periods, or a problem if a period is one day."""
    is_short = limits.compactor_blocks_retention_period_ns == DAY_NS
    return "too short" if is_short else periods_of(limits)


def test_exactly_the_tenants_with_candidates_or_an_invalid_setting_are_due(scene: Scene) -> None:
    choose = random.Random(5)
    tenants = [f"team-{number}" for number in range(80)]
    for number, tenant in enumerate(tenants):
        block = scene.upload(meta(number, choose.choice([5, 20, 40]), tenant))
        since_ns = START_NS - choose.choice([0, 2]) * DAY_NS
        state = choose.choice([BlockState.KEPT, BlockState.KEPT, *BlockState])
        BlockRecord.objects.filter(ulid=block.ulid).update(state=state, state_since_ms=since_ns // 10**6)
        if choose.random() < 0.7:
            scene.set_period(tenant, choose.choice([None, 0, DAY_NS, 10 * DAY_NS, 30 * DAY_NS]))
    records = OrmRetention()
    waited = dict.fromkeys(BlockState, START_NS - DAY_NS)
    with override_settings(LIMITS=replace(DEFAULT_LIMITS, compactor_blocks_retention_period_ns=30 * DAY_NS)):
        due = records.due(periods_or_problem, START_NS, waited)
        expected = []
        for tenant in tenants:
            periods = periods_or_problem(records.limits(tenant))
            if isinstance(periods, str) or records.candidates(tenant, periods, START_NS, waited, 1):
                expected.append(tenant)
    assert due == sorted(expected)
    assert 0 < len(due) < len(tenants)
