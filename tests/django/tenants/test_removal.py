"""The edge cases of ``tenant remove``. tests/integration/s3/test_tenant_removal.py runs the whole command."""

from dataclasses import dataclass
from itertools import permutations
from pathlib import Path

import pytest

from ingest.adapters.catalogue.bucket_metadata import deletion_key
from ingest.adapters.catalogue.deletion_records import new_deletion, save_deletion
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.tenant_purge import count_stored, delete_data
from ingest.adapters.catalogue.tenant_tombstones import TombstoneWatch, create_tombstone, recently_removed
from ingest.application.tenant_removal import RemovalError, remove_tenant
from ingest.models import AuditEntry, BlockRecord, ProfileDeletion
from ingest.operations.identity import DELETIONS_FOLDER
from ingest.operations.types import Actor
from ingest.profiles.labels.selector import parse_selector
from ingest.storage.files.bucket import LocalBucket
from ingest.storage.files.errors import AccessDeniedError
from ingest.storage.files.fs import TMP_SUFFIX
from ring.core.hashring import Snapshot
from tests.support.catalogue.block_metas import meta
from tests.support.ring.rings import NOW_MS, instance, snapshot
from tests.support.singletons import override
from tests.support.storage.permissions import unreadable

pytestmark = pytest.mark.django_db

OPERATOR = Actor("operator", "test")


@dataclass
class FixedRing:
    snapshot: Snapshot

    def wait_until_ready(self, timeout_seconds: float) -> None:
        """Return at once."""

    def now_ms(self) -> int:
        return NOW_MS


def test_nothing_is_deleted_while_an_ingester_would_never_respond() -> None:
    ring = FixedRing(snapshot([instance("first", [1]), instance("other", [2], "S")]))
    with override(ring=ring), pytest.raises(RemovalError, match="other is not running"):
        remove_tenant("team", OPERATOR, pytest.fail)
    assert not ProfileDeletion.objects.exists()


@pytest.mark.parametrize("depth", [1, 2])
def test_an_unreadable_folder_fails_the_removal_and_its_block_stays_in_the_catalogue(
    depth: int, tmp_path: Path
) -> None:
    bucket, block, tombstone = LocalBucket(tmp_path), meta(1, "team"), create_tombstone("team", OPERATOR)
    bucket.put(f"team/{block.ulid}/meta.json", block.to_json())
    OrmCatalogue().put_all([(block, block.folder)])
    with unreadable(tmp_path.joinpath(*["team", block.ulid][:depth])), pytest.raises(AccessDeniedError):
        delete_data(bucket, tombstone)
    assert BlockRecord.objects.count() == 1


def test_the_temporary_file_of_a_killed_upload_is_deleted_only_for_that_tenant(tmp_path: Path) -> None:
    for tenant in ("team", "team-2"):
        (tmp_path / tenant / "block").mkdir(parents=True)
        (tmp_path / tenant / "block" / f".upload{TMP_SUFFIX}").write_bytes(b"profiles")
    delete_data(LocalBucket(tmp_path), create_tombstone("team", OPERATOR))
    assert not (tmp_path / "team").exists()
    assert (tmp_path / "team-2" / "block" / f".upload{TMP_SUFFIX}").exists()


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
def test_the_latest_tombstone_survives_overlapping_removals(order: tuple[int, ...], tmp_path: Path) -> None:
    bucket, tombstones = LocalBucket(tmp_path), [create_tombstone("team", OPERATOR) for _ in order]
    save_deletion(new_deletion("team", parse_selector('{user="ada"}'), 0, tombstones[-1].end_ns + 1), OPERATOR)
    for index in order:
        delete_data(bucket, tombstones[index])
        assert count_stored(bucket, "team", tombstones[index]).keys() <= {AuditEntry._meta.verbose_name_plural}
    assert list(ProfileDeletion.objects.all()) == tombstones[-1:]
    assert list(bucket.list(f"{DELETIONS_FOLDER}/")) == [deletion_key(tombstones[-1])]


def test_a_users_deletion_of_everything_is_no_removal() -> None:
    tombstone = create_tombstone("removed", OPERATOR)
    save_deletion(new_deletion("staying", parse_selector(tombstone.selector), 0, tombstone.end_ns), OPERATOR)
    assert recently_removed() == {"removed"}


def test_a_worker_stops_evicting_after_the_removal_so_that_the_id_can_be_used_again() -> None:
    evicted: list[set[str]] = []
    watch = TombstoneWatch(evicted.append)
    create_tombstone("team", OPERATOR)
    watch.poll()
    watch.poll()
    ProfileDeletion.objects.update(removed_ms=NOW_MS)
    watch.poll()
    watch.poll()
    assert evicted == [{"team"}, {"team"}, {"team"}, set()]
