"""Once retention has left only roll-ups, a result is exact or says that it is approximate."""

from dataclasses import replace

import pytest

from ingest.adapters.catalogue.deletion_records import new_deletion, save_deletion
from ingest.models import BlockRecord, Tenant
from ingest.operations.types import Actor
from ingest.profiles.cost_filter import CostFilter, CostView
from ingest.profiles.labels.selector import parse_selector
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.catalogue.rollups import START_NS, TENANT, Scene, profile

PROFILES = [profile(minute) for minute in (*range(30), 70)]
#: ``profile`` has a total of 15.
TOTAL = 15 * len(PROFILES)


def expire(scene: Scene) -> None:
    scene.retain_blocks(7)
    scene.retain(10)
    Tenant.objects.all().delete()
    assert not BlockRecord.objects.filter(state="kept").exists()


def result(scene: Scene, first_minute: int = 0, selector: str = "{}") -> tuple[int, bool]:
    graph = scene.flame_graph(first_minute, 119, selector)
    return graph.value.total, graph.sources.approximate


@pytest.fixture
def compacted(scene: Scene) -> Scene:
    scene.upload(PROFILES, owners="ab")
    scene.compact()
    return scene


def test_replicas_that_arrive_before_retention_are_deduplicated(compacted: Scene) -> None:
    compacted.upload(PROFILES[:3], owners="c")
    compacted.compact()
    expire(compacted)
    assert result(compacted) == (TOTAL, False)


def test_replicas_that_arrive_after_retention_make_their_hour_approximate(compacted: Scene) -> None:
    expire(compacted)
    compacted.upload(PROFILES[:3], owners="c")
    for step in (lambda: None, compacted.compact, lambda: expire(compacted)):
        step()
        assert result(compacted) == (TOTAL + 45, True)
        assert result(compacted, first_minute=60) == (15, False)
        assert (
            compacted.querier().costs(compacted.selection(0, 119), CostFilter(CostView.LIBRARIES)).sources.approximate
        )


def test_rollups_of_different_services_at_the_same_time_are_exact(compacted: Scene) -> None:
    expire(compacted)
    compacted.upload([replace(profile(5), labels=(("__name__", "process_cpu"), ("service_name", "mail")))])
    compacted.compact()
    assert result(compacted) == (TOTAL + 15, False)


def test_a_deletion_after_retention_makes_its_hour_approximate(compacted: Scene) -> None:
    expire(compacted)
    save_deletion(
        new_deletion(TENANT, parse_selector('{pod="3"}'), START_NS, START_NS + NS_PER_HOUR), Actor("a", "test")
    )
    assert result(compacted) == (15, True)
    assert result(compacted, first_minute=60) == (15, False)
