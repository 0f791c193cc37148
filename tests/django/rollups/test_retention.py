"""A roll-up expires with its block, unless its tenant has a longer period for roll-ups. No upgrade shortens that."""

import importlib
import random
from datetime import timedelta
from types import SimpleNamespace

import pytest
from django.apps import apps
from django.db import connection

from ingest.adapters.catalogue import retention_preview
from ingest.adapters.catalogue.bucket_metadata import retention_differences
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, InstallationRecord, RollupRecord, Tenant, TenantChange
from ingest.operations.identity import ROLLUP_PERIODS_KEY
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.catalogue.rollups import START_NS, TENANT, Scene, profile

YEAR = timedelta(days=365)


def ulids(records: type[BlockRecord | RollupRecord], *states: BlockState) -> set[str]:
    return set(records.objects.filter(state__in=states).values_list("ulid", flat=True))


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.slow
def test_a_rollup_is_visible_with_its_block_or_within_its_own_period(scene: Scene, seed: int, monkeypatch) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(retention_preview, "database_now_ns", lambda: scene.now_ns)
    Tenant.objects.create(name=TENANT, compactor_retention_rules='{version="1.6"} 90d')
    scene.upload([profile(0), profile(1, version="1.6")], owners="a")
    scene.compact()
    for _ in range(12):
        days, rule_days, rollup_days = rng.choice((1, 4, 90)), rng.choice((1, 4, 90)), rng.choice((0, 0, 4, 90))
        Tenant.objects.update(
            compactor_blocks_retention_period=timedelta(days),
            compactor_retention_rules=f'{{version="1.6"}} {rule_days}d',
            compactor_rollup_retention_period=timedelta(rollup_days),
        )
        scene.now_ns += rng.choice((1, 7, 13)) * NS_PER_HOUR
        if rng.random() < 0.3:
            scene.retain_once(with_blocks=False)
        *_, forecast = retention_preview.previews(TENANT, retention_preview.limits_in_force(TENANT))
        scene.retain_once()
        visible, stored = ulids(RollupRecord, BlockState.KEPT), ulids(RollupRecord, BlockState.KEPT, BlockState.MARKED)
        is_young = scene.now_ns - START_NS < max(rollup_days, min(days, rule_days)) * NS_PER_DAY
        assert visible == (stored if is_young else ulids(BlockRecord, BlockState.KEPT))
        assert stored >= ulids(BlockRecord, BlockState.KEPT, BlockState.MARKED)
        assert forecast.kept.blocks + forecast.to_unmark.blocks == len(visible)


def test_a_hidden_rollup_is_not_deleted_before_its_block(scene: Scene) -> None:
    Tenant.objects.create(name=TENANT, compactor_blocks_retention_period=timedelta(days=1))
    scene.upload([profile(0)], owners="a")
    scene.compact()
    scene.retain_once()
    scene.now_ns += NS_PER_DAY
    scene.retain_once(with_blocks=False)
    assert ulids(RollupRecord, BlockState.MARKED) == ulids(BlockRecord, BlockState.MARKED) != set()


def test_by_default_nothing_of_expired_profiles_stays_in_the_bucket(scene: Scene) -> None:
    Tenant.objects.create(name=TENANT, compactor_blocks_retention_period=timedelta(days=30))
    scene.upload([profile(0)])
    scene.compact()
    scene.retain(days=30)
    assert (scene.totals(), list(scene.bucket.list(""))) == ({}, [])


@pytest.mark.parametrize(
    ("own", "worker_variables", "has_expired", "expected"),
    [
        ({}, [], False, None),
        ({"compactor_blocks_retention_period": timedelta(days=30)}, [], False, YEAR),
        ({"compactor_retention_rules": '{env="staging"} 3d'}, [], False, YEAR),
        ({}, ["PHLARE_LIMIT_COMPACTOR_BLOCKS_RETENTION_PERIOD"], False, YEAR),
        ({}, [], True, YEAR),
        ({}, ["PHLARE_ROLLUP_RETENTION_SECONDS"], True, None),
    ],
)
def test_the_migration_keeps_the_period_of_a_tenant_whose_profiles_expire(
    scene: Scene, own: dict[str, object], worker_variables: list[str], has_expired: bool, expected: timedelta | None
) -> None:
    scene.upload([profile(0)], owners="a")
    scene.compact()
    if own:
        Tenant.objects.create(name=TENANT, **own)
    if has_expired:
        BlockRecord.objects.all().delete()
    InstallationRecord.objects.update_or_create(defaults={"worker_variables": worker_variables})
    migration = importlib.import_module("ingest.migrations.0045_rollup_retention")
    migration.keep_rollup_periods(apps, SimpleNamespace(connection=connection))
    assert Tenant.objects.values_list("compactor_rollup_retention_period", flat=True).first() == expected
    assert TenantChange.objects.count() == (expected is not None)
    if expected is not None:
        assert retention_differences(scene.bucket) == []


def test_a_new_database_learns_the_period_from_the_bucket_of_this_or_an_earlier_release(scene: Scene) -> None:
    scene.upload([profile(0)], owners="a")
    scene.compact()
    assert retention_differences(scene.bucket) == []
    BlockRecord.objects.all().delete()
    assert [(one.tenant, one.recorded) for one in retention_differences(scene.bucket)] == [(TENANT, 365 * NS_PER_DAY)]
    scene.bucket.put(ROLLUP_PERIODS_KEY, b'{"team-b": 5000}')
    assert [(one.tenant, one.recorded) for one in retention_differences(scene.bucket)] == [("team-b", 5000)]
