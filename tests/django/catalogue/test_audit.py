"""One sweep of the audit finds every difference between the bucket and the catalogue, wherever its pages end."""

import random
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import msgspec
import pytest
from django.db import connection
from django.test.utils import CaptureQueriesContext
from ulid import ULID

from ingest.adapters.catalogue import bucket_audit
from ingest.adapters.catalogue.bucket_audit import BucketAudit
from ingest.adapters.catalogue.bucket_metadata import write_deletions
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.models import BlockRecord, ProfileDeletion
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.files.bucket import Bucket, LocalBucket
from phlareweb.common.time_units import NS_PER_DAY
from tests.support.catalogue.block_metas import meta
from tests.support.storage.memory_bucket import DepthFirstBucket, MemoryBucket
from tests.support.storage.permissions import unreadable

pytestmark = pytest.mark.django_db

#: Their folders sort differently with and without the final slash, and around the folder of the metadata.
TENANTS = ("a", "a-b", "ab", "Team A", "installation", "z")


@pytest.fixture
def damaged(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The ULIDs of the blocks that are reported as damaged."""
    ulids: list[str] = []

    def note(_client: object, notes: list[str]) -> None:
        ulids.extend(note.partition(" ")[0][-26:] for note in notes)

    monkeypatch.setattr(bucket_audit, "note_unreadable", note)
    return ulids


def store(bucket: MemoryBucket, block: BlockMeta, has_row: bool = True) -> list[str]:
    """Put a block into the bucket, and return its keys."""
    files = {file.path: b"data" for file in block.files} | {META_FILE: block.to_json()}
    objects = {f"{block.folder}/{block.ulid}/{name}": content for name, content in files.items()}
    bucket.objects |= objects
    OrmCatalogue().put_all([(block, block.folder)] * has_row)
    return list(objects)


def audit_of(bucket: Bucket) -> BucketAudit:
    no_redis: Any = None
    return BucketAudit(bucket, no_redis, lambda _: None)


def sweep(step: Callable[[str], str | None]) -> int:
    """Take steps until the sweep ends, and return their number."""
    positions = [""]
    while (position := step(positions[-1])) is not None:
        assert position not in positions
        positions.append(position)
    return len(positions)


@pytest.mark.parametrize("seed", range(12))
def test_a_sweep_reports_each_damaged_block_once_and_adds_what_the_database_lacks(
    seed: int, damaged: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    rng, bucket = random.Random(seed), DepthFirstBucket() if seed % 2 else MemoryBucket()
    monkeypatch.setattr(bucket_audit, "PAGE_KEYS", rng.randint(8, 40))
    monkeypatch.setattr(bucket_audit, "_MAX_DELETIONS", 2)
    broken, listed = [], set()
    for number in range(20):
        block = meta(number, rng.choice(TENANTS))
        fault = rng.choice(["none", "no row", "no file", "no folder", "no row, damaged", "unfinished"])
        keys = store(bucket, block, has_row=fault in ("none", "no file", "no folder"))
        for key in {"no file": [rng.choice(keys)], "no folder": keys, "unfinished": keys[-1:]}.get(fault, ()):
            del bucket.objects[key]
        if fault == "no row, damaged":
            bucket.objects[keys[-1]] = b"{"
        elif fault != "unfinished":
            listed.add(block.ulid)
        broken += [block.ulid] * (fault in ("no file", "no folder", "no row, damaged"))
    for number in range(5):
        ProfileDeletion.objects.create(tenant="a", selector="{}", start_ns=0, end_ns=1 + number, created_ms=number)
    write_deletions(bucket)
    ProfileDeletion.objects.all().delete()

    sweep(audit_of(bucket).compare_history)

    assert sorted(damaged) == broken
    assert set(BlockRecord.objects.values_list("ulid", flat=True)) == listed
    assert ProfileDeletion.objects.count() == 5


def test_a_step_costs_the_same_in_a_bucket_of_any_size(damaged: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bucket_audit, "PAGE_KEYS", 70)
    requests = Counter[str]()
    bucket, costs = MemoryBucket(before=lambda operation, _: requests.update([operation])), []
    for numbers in (range(20), range(20, 100)):
        for number in numbers:
            store(bucket, meta(number))
        requests.clear()
        with CaptureQueriesContext(connection) as queries:
            audit_of(bucket).compare_history("")
        costs.append((dict(requests), [query["sql"] for query in queries]))
    assert costs[0] == costs[1]
    assert (costs[0][0], damaged) == ({"list": 1}, [])


def test_recent_uploads_are_compared_without_the_older_ones(damaged: list[str], monkeypatch) -> None:
    monkeypatch.setattr(bucket_audit, "PAGE_KEYS", 10)
    monkeypatch.setattr(bucket_audit, "_MAX_RECENT_FOLDERS", 2)
    bucket, now_ns, expected = MemoryBucket(), 20_000 * NS_PER_DAY, set()
    for tenant in TENANTS:
        for age_days, has_row in ((0, True), (0, False), (0, False), (3, False)):
            time_ns = now_ns - age_days * NS_PER_DAY
            ulid = str(ULID.from_timestamp(time_ns // 10**6))
            store(bucket, msgspec.structs.replace(meta(0, tenant), ulid=ulid, max_time_ns=time_ns), has_row)
            expected |= set() if age_days else {ulid}
    sweep(lambda after: audit_of(bucket).compare_recent(after, now_ns - NS_PER_DAY))
    assert (set(BlockRecord.objects.values_list("ulid", flat=True)), damaged) == (expected, [])


@pytest.mark.parametrize("is_real", [True, False])
def test_an_unreadable_tenant_folder_does_not_stop_the_sweep(is_real: bool, damaged: list[str], tmp_path: Path) -> None:
    fake, hidden = MemoryBucket(), meta(1, "m")
    store(fake, hidden)
    for number, tenant in enumerate("amz", 2):
        store(fake, meta(number, tenant), has_row=False)
    bucket: Bucket = fake
    if is_real:
        bucket = LocalBucket(tmp_path)
        for key, content in fake.objects.items():
            bucket.put(key, content)
    fake.denied_prefixes = ("m/",)
    with unreadable(tmp_path / "m") if is_real else nullcontext():
        sweep(audit_of(bucket).compare_history)
    assert sorted(BlockRecord.objects.values_list("tenant", flat=True)) == ["a", "m", "z"]
    assert damaged == [hidden.ulid] * is_real  # an object store still lists the files


def test_blocks_on_other_pages_cost_no_reads_in_a_store_that_lists_depth_first(damaged: list[str], monkeypatch) -> None:
    monkeypatch.setattr(bucket_audit, "PAGE_KEYS", 15)
    requests = Counter[str]()
    bucket = DepthFirstBucket(before=lambda operation, _: requests.update([operation]))
    for number in range(18):
        store(bucket, meta(number, TENANTS[number % len(TENANTS)]))
    sweep(audit_of(bucket).compare_history)
    assert set(requests) == {"list"}
