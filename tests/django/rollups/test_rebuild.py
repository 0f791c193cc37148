"""After the database was lost, ``catalogue rebuild`` restores the same function history."""

from ingest.adapters.catalogue.rollup_rebuild import rebuild_rollups
from ingest.models import RollupRecord
from tests.support.catalogue.rollups import Scene, profile


def test_a_rebuild_restores_the_history_also_of_expired_profiles(scene: Scene) -> None:
    scene.retain_blocks(days=30)
    scene.upload([profile(0)])
    scene.compact()
    scene.retain(days=40)
    [before] = RollupRecord.objects.values(
        "ulid", "tenant", "prefix", "min_time_ns", "max_time_ns", "size_bytes", "flamegraphs_bytes"
    )
    RollupRecord.objects.all().delete()
    scene.bucket.put("team-a/rollups/01K/functions_1h.parquet", b"half")
    scene.bucket.put("notes/functions_1h.parquet", b"of somebody else")
    left_out = rebuild_rollups(scene.bucket)
    assert [note.partition(":")[0] for note in left_out] == [
        "notes/functions_1h.parquet", "team-a/rollups/01K/functions_1h.parquet",
    ]  # fmt: skip
    assert [before] == list(RollupRecord.objects.values(*before))
    assert scene.totals() == {0: 10}


def test_a_rebuild_does_not_count_replaced_rollups(scene: Scene) -> None:
    scene.upload([profile(0)])
    scene.compact()
    scene.upload([profile(0), profile(1)])
    scene.compact()
    states = dict(RollupRecord.objects.values_list("ulid", "state"))
    RollupRecord.objects.all().delete()
    assert rebuild_rollups(scene.bucket) == ()
    assert (dict(RollupRecord.objects.values_list("ulid", "state")), scene.totals()) == (states, {0: 20})


def test_a_rebuild_drops_rollups_that_the_bucket_has_lost(scene: Scene) -> None:
    scene.upload([profile(0)])
    scene.compact()
    for key in scene.objects("team-a/rollups"):
        scene.bucket.delete(key)
    assert rebuild_rollups(scene.bucket) == ()
    assert (RollupRecord.objects.count(), scene.missing()) == (0, [(0, 48)])
