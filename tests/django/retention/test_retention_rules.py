"""From a tenant's retention rules to an empty folder in the bucket, with the real merge."""

import io
import json
from pathlib import Path

import pytest
from django.core.management import call_command

from ingest.adapters.catalogue.catalogue_rebuild import rebuild_catalogue
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.maintenance.compaction.merger import BlockMerger
from ingest.management.commands import retention as command
from ingest.models import BlockRecord
from ingest.storage.block.meta import FORMATS
from phlareweb.common.time_units import NS_PER_DAY
from tests.support.catalogue.compaction import START_NS, Scene
from tests.support.storage.merging import block_of, ulids
from tests.support.storage.pushes import Group, samples

STAGING = '{env="staging"}'


def group(number: int) -> Group:
    env = "staging" if number % 4 == 0 else "production"
    labels = (("__name__", "process_cpu"), ("env", env), ("service_name", "checkout"))
    return Group(samples(**{f"main__f{number}": (1, 10)}), number, START_NS + number, labels)


@pytest.fixture
def scene(db: None, tmp_path: Path) -> Scene:
    """Two ingesters' blocks of the same eight profiles, two of them of the staging environment."""
    made = Scene(tmp_path, merger=BlockMerger(ulids(100), OrmRetention().limits))
    for ulid in (f"01J{number:023d}" for number in range(2)):
        block = block_of(map(group, range(8)), tmp_path / "uploads", ulid)
        for path in (*FORMATS, "meta.json"):
            made.bucket.put(f"team-a/{ulid}/{path}", tmp_path / "uploads" / ulid / path)
        OrmCatalogue().add(json.loads(block.meta.to_json()), "team-a")
    return made


def tenant(*arguments: str) -> None:
    call_command("tenant", "set", "team-a", *arguments, stdout=io.StringIO())


def retained() -> dict[str, int]:
    """Return the number of profiles in the blocks that queries see, by retention rule."""
    return dict(BlockRecord.objects.filter(state="kept").values_list("retention_rule", "profiles"))


def test_staging_expires_after_three_days_and_the_rest_stays(scene: Scene) -> None:
    tenant("retention-period", "30d")
    tenant("retention-rules", f"{STAGING} 3d")
    assert scene.compact() == ["done"]
    assert retained() == {"": 6, STAGING: 2}
    scene.retain()  # two days, in which the ingesters' blocks are deleted
    BlockRecord.objects.all().delete()
    rebuild_catalogue(scene.bucket, OrmCatalogue(), lambda keys: keys)
    assert retained() == {"": 6, STAGING: 2}, "the bucket knows the rules of blocks"
    scene.retain()
    assert retained() == {"": 6}
    assert len(list(scene.bucket.list("team-a/"))) == 7


def test_a_changed_rule_period_applies_to_existing_blocks(scene: Scene) -> None:
    tenant("retention-period", "3d")
    tenant("retention-rules", f"{STAGING} 3d")
    scene.compact()
    tenant("retention-rules", f"{STAGING} 0")
    scene.retain()
    scene.retain()
    assert retained() == {STAGING: 2}


def test_blocks_are_reported_while_only_compaction_keeps_them_from_expiring(scene: Scene) -> None:
    def reported(age_days: int, created_before_ns: int = 2**62) -> list[str]:
        now_ns = START_NS + age_days * NS_PER_DAY
        return OrmRetention().awaiting_rules(now_ns, now_ns, created_before_ns)

    tenant("retention-period", "30d")
    assert reported(40) == [], "the period needs no compaction"
    tenant("retention-rules", f"{STAGING} 3d")
    assert reported(2) == reported(4, created_before_ns=10**18) == []
    assert reported(4) == [
        "team-a: Retention rules are not applied to 2 old blocks, which compaction has not processed."
    ]
    scene.compact()
    assert reported(4) == []


def test_the_preview_shows_how_much_data_a_rule_covers(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "blocks_bucket", lambda: scene.bucket)
    out = io.StringIO()
    rules = f'{STAGING} 3d\n{{env=~".+"}} 0\n{{env="production"}} 5d'
    call_command("retention", "preview", "--tenant", "team-a", "--rules", rules, stdout=out)
    assert out.getvalue().splitlines()[-3:] == [
        f"  {STAGING} 3d: this rule applies to 25.0% of the stored profiles; "
        "100.0% of those are older than its period.",
        '  {env=~".+"} 0 (indefinitely): this rule applies to 75.0% of the stored profiles; '
        "0.0% of those are older than its period.",
        '  {env="production"} 5d: this rule applies to no stored profiles.',
    ]
    assert retained() == {"": 8}
