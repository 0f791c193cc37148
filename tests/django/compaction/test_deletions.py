"""Deleted profiles leave the blocks through regular compactions and through rewrites of compacted blocks."""

import json
from collections.abc import Iterable
from pathlib import Path

import pytest
from django.core.exceptions import ValidationError

from ingest.adapters.catalogue.catalogue_rebuild import rebuild_catalogue
from ingest.adapters.catalogue.deletion_records import deletions_in, new_deletion, save_deletion
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.maintenance.compaction.merger import BlockMerger
from ingest.models import AuditEntry, BlockRecord, ProfileDeletion
from ingest.operations.types import Actor
from ingest.profiles.labels.selector import Matcher, parse_selector
from ingest.storage.block.meta import FORMATS
from ingest.storage.block.reader import Block
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.catalogue.compaction import DELAY_NS, MINUTE_NS, START_NS, Scene
from tests.support.storage.merging import block_of, ulids
from tests.support.storage.pushes import Group, samples

LEAKY = '{service_name="leaky"}'


class Bucket(Scene):
    """A scene with real blocks and the real merge."""

    def put(self, numbers: Iterable[int]) -> str:
        """Upload a block of an ingester with these profiles; odd profiles belong to the service that leaks."""
        self.heads += 1
        ulid = f"01J{self.heads:023d}"
        uploads = self.folder / "uploads"
        block = block_of(map(group, numbers), uploads, ulid)
        for path in (*FORMATS, "meta.json"):
            self.bucket.put(f"team-a/{ulid}/{path}", uploads / ulid / path)
        OrmCatalogue().add(json.loads(block.meta.to_json()), "team-a")
        return ulid

    def delete(self, selector: str, minutes: int = 600) -> ProfileDeletion:
        matchers = parse_selector(selector)
        assert isinstance(matchers, tuple)
        row = new_deletion("team-a", matchers, START_NS, START_NS + minutes * MINUTE_NS)
        save_deletion(row, Actor("ada", "192.0.2.1"))
        ProfileDeletion.objects.filter(pk=row.pk).update(created_ms=self.now_ns // 10**6)
        self.now_ns += 2 * MINUTE_NS
        return row

    def stored(self) -> list[int]:
        """Return the profiles in all blocks that queries read."""
        found = []
        for ref in OrmCatalogue().blocks("team-a", 0, 2**62):
            folder = self.folder / "read" / ref.part_id
            folder.mkdir(parents=True, exist_ok=True)
            for path in (*FORMATS, "meta.json"):
                self.bucket.download(f"team-a/{ref.part_id}/{path}", folder / path)
            found += [(time_ns - START_NS) // MINUTE_NS for time_ns in Block.open(folder).content().time_ns.tolist()]
        return sorted(found)[::2]  # a profile has two sample types


def group(number: int) -> Group:
    labels = (("__name__", "process_cpu"), ("service_name", "leaky" if number % 2 else "sound"))
    return Group(samples(**{f"main__f{number}": (1, 10)}), number, START_NS + number * MINUTE_NS, labels)


@pytest.fixture
def scene(db: None, tmp_path: Path) -> Bucket:
    made = Bucket(tmp_path, merger=BlockMerger(ulids(100), OrmRetention().limits))
    for _ in range(2):
        made.put([0, 1, 2, 3, 70, 72])
    return made


def test_a_regular_compaction_drops_deleted_profiles(scene: Bucket) -> None:
    row = scene.delete(LEAKY)
    assert set(scene.compact()) == {"done"}
    assert scene.stored() == [0, 2, 70, 72]
    row.refresh_from_db()
    assert row.removed_ms == 0, "the blocks of before are still in the bucket"
    scene.retain()
    scene.compact()
    row.refresh_from_db()
    assert row.removed_ms > 0


def test_compacted_blocks_are_rewritten_only_if_they_hold_deleted_profiles(scene: Bucket) -> None:
    scene.now_ns = START_NS + 5 * NS_PER_HOUR  # hours are over, the day is not
    scene.compact()
    before = scene.states()
    untouched = BlockRecord.objects.get(state="kept", min_time_ns__gte=START_NS + NS_PER_HOUR).ulid
    assert scene.stored() == [0, 1, 2, 3, 70, 72]
    scene.delete(LEAKY)
    assert scene.compact() == ["done", "done"]
    assert scene.stored() == [0, 2, 70, 72]
    assert scene.states()[untouched] == "kept"
    assert len(scene.states()) == len(before) + 1
    assert scene.compact() == [], "nothing is rewritten twice"


def test_a_fully_deleted_block_is_removed(scene: Bucket) -> None:
    scene.compact()
    row = scene.delete("{}")
    scene.compact()
    assert scene.stored() == []
    scene.retain()
    scene.compact()
    row.refresh_from_db()
    assert row.removed_ms > 0
    assert scene.bucket.objects == {}


def test_late_uploads_and_rebuilds_do_not_resurrect_deleted_profiles(scene: Bucket) -> None:
    row = scene.delete(LEAKY)
    scene.compact()
    scene.retain()
    scene.compact()
    row.refresh_from_db()
    assert row.removed_ms > 0
    scene.put([1, 3, 4, 5])  # from a WAL that was unavailable
    row.refresh_from_db()
    assert row.removed_ms == 0, "they are in the bucket again"
    assert deletions_in("team-a", START_NS, START_NS + 1), "queries go on passing over them"
    scene.now_ns += DELAY_NS
    scene.compact()
    assert scene.stored() == [0, 2, 4, 70, 72]
    scene.retain()
    scene.compact()
    old = scene.put([1, 2])
    BlockRecord.objects.filter(ulid=old).delete()
    rebuild_catalogue(scene.bucket, OrmCatalogue(), lambda keys: keys)
    row.refresh_from_db()
    assert row.removed_ms == 0, "they are looked for again"
    assert deletions_in("team-a", START_NS, START_NS + 1)
    scene.compact()
    assert set(scene.stored()) == {0, 2, 4, 70, 72}


def test_forbidden_deletions_are_rejected_and_deletions_are_audited(scene: Bucket) -> None:
    with pytest.raises(ValidationError, match="not in the future"):
        new_deletion("team-a", (), START_NS, 2**62)
    with pytest.raises(ValidationError, match="must be after its start"):
        new_deletion("team-a", (), START_NS, START_NS)
    for matchers in ([Matcher("a", "!=", str(number)) for number in range(65)], [Matcher("a", "=", "b" * 4096)]):
        with pytest.raises(ValidationError, match="selector is too long"):
            new_deletion("team-a", matchers, START_NS, START_NS + 1)
    scene.delete(LEAKY)
    line = AuditEntry.objects.get(action="delete-profiles")
    assert (line.actor, line.tenant) == ("ada", "team-a")
    assert LEAKY in line.detail
    assert deletions_in("team-b", 0, 2**62) == ()
    assert deletions_in("team-a", 0, START_NS) == ()
