"""``phlareweb verify`` finds problems in a bucket and its catalogue, says what to do, and changes nothing."""

import json
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from django.core.management import call_command
from django.core.management.base import CommandError

from ingest.adapters.catalogue.block_quarantine import put_back, quarantine
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_verification import OrmVerification, expected_columns
from ingest.maintenance.retention.plan import BlockState, StateDelays
from ingest.maintenance.verification.service import Verifier
from ingest.management.commands import verify
from ingest.models import BlockRecord
from ingest.storage.block.reader import read_meta
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.files.bucket import Bucket, LocalBucket
from ingest.storage.files.errors import BucketError
from ingest.storage.metrics.block import write_samples
from tests.support.archive.stored import merge, profile, upload
from tests.support.catalogue.verification import run
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.writing.remote_write import named

pytestmark = pytest.mark.django_db

HOUR_NS = 3600 * 10**9


@pytest.fixture(scope="module")
def written(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """Return two replicas and a compacted block of other profiles, which tests must not modify."""
    folder = tmp_path_factory.mktemp("written") / "team-a"
    made = upload(folder, map(profile, range(20)), 1, replicas=2)
    return made + merge(folder, upload(folder, map(profile, range(20, 40)), 10), 100)


@pytest.fixture
def blocks(written: list[Path], tmp_path: Path) -> list[Path]:
    """Return copies of those blocks, all in the bucket and the catalogue."""
    made = [shutil.copytree(block, tmp_path / "bucket" / "team-a" / block.name) for block in written]
    OrmCatalogue().put_all([(read_meta(block), "team-a") for block in made])
    return made


@pytest.fixture(autouse=True)
def bucket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    use(monkeypatch, LocalBucket(tmp_path / "bucket"))
    return


def use(monkeypatch: pytest.MonkeyPatch, bucket: Bucket) -> None:
    waits = StateDelays(delay_ns=HOUR_NS, grace_ns=HOUR_NS, held_ns=HOUR_NS)
    monkeypatch.setattr(
        verify,
        "get_verifier",
        lambda is_thorough: Verifier(OrmVerification(), bucket, waits, expected_columns, is_thorough),
    )


def files_of(folder: Path) -> dict[str, tuple[int, int]]:
    return {str(path): (path.stat().st_size, path.stat().st_mtime_ns) for path in folder.rglob("*")}


def test_intact_blocks_give_no_finding(blocks: list[Path], tmp_path: Path) -> None:
    before = files_of(tmp_path), list(BlockRecord.objects.values())
    size_bytes = sum(read_meta(block).size_bytes for block in blocks)
    assert run() == (0, {"blocks": 3, "bytes": size_bytes, "findings": []})
    assert (files_of(tmp_path), list(BlockRecord.objects.values())) == before


def lose_a_folder(block: Path) -> None:
    shutil.rmtree(block)


def lose_a_file(block: Path) -> None:
    (block / "stacks.parquet").unlink()


def cut_a_file(block: Path) -> None:
    content = (block / "profiles.parquet").read_bytes()
    (block / "profiles.parquet").write_bytes(content[:-1])


def change_a_byte_of_the_rows(block: Path) -> None:
    change(block / "profiles.parquet")


def change_a_byte_of_the_names(block: Path) -> None:
    change(block / "functions.parquet")


def change(path: Path) -> None:
    content = bytearray(path.read_bytes())
    content[len(content) // 4] ^= 1
    path.write_bytes(content)


def change_the_meta(block: Path) -> None:
    meta = block / "meta.json"
    meta.write_text(meta.read_text().replace('"rows"', '"rouws"', 1))


def forget_the_row(block: Path) -> None:
    BlockRecord.objects.filter(ulid=block.name).delete()


def miscount_the_row(block: Path) -> None:
    BlockRecord.objects.filter(ulid=block.name).update(profiles=1)


def leave_an_upload(block: Path) -> None:
    forget_the_row(block)
    (block / "meta.json").unlink()


def be_replaced_long_ago(block: Path) -> None:
    BlockRecord.objects.filter(ulid=block.name).update(state=BlockState.SUPERSEDED, state_since_ms=1)


@pytest.mark.parametrize("number", [0, 2], ids=["of an ingester", "compacted"])
@pytest.mark.parametrize(
    ("harm", "kind", "detail", "is_in_content"),
    [
        (lose_a_folder, "lost", "meta.json", False),
        (lose_a_file, "lost", "stacks.parquet is not in the bucket", False),
        (cut_a_file, "damaged", "profiles.parquet", False),
        (change_a_byte_of_the_rows, "damaged", "profiles.parquet", True),
        (change_a_byte_of_the_names, "damaged", "functions.parquet", True),
        (change_the_meta, "damaged", "checksum differs", False),
        (forget_the_row, "unlisted", "not in the catalogue", False),
        (miscount_the_row, "different", "profiles", False),
        (leave_an_upload, "unfinished", "upload has not finished", False),
        (be_replaced_long_ago, "overdue", "superseded and should have been deleted", False),
    ],
)
def test_each_kind_of_damage_is_one_finding(
    harm: Callable[[Path], None], kind: str, detail: str, is_in_content: bool, number: int, blocks: list[Path]
) -> None:
    harm(blocks[number])
    code, output = run()
    [finding] = output["findings"]
    assert (code, finding["kind"], finding["folder"]) == (1, kind, f"team-a/{blocks[number].name}")
    assert detail in finding["detail"]
    assert finding["advice"]
    assert run("--quick")[0] == (0 if is_in_content else 1)


def test_metric_blocks_are_verified_too(tmp_path: Path) -> None:
    folder = tmp_path / "bucket" / "team-a" / "metrics"
    whole, damaged = (
        write_samples(named({"up": [(1000, 1.0)]}), BlockIdentity(ulid, "team-a", "ingester", 1), folder)
        for ulid in (f"01J{1:023d}", f"01J{2:023d}")
    )
    for meta in (whole, damaged):
        OrmCatalogue().add(json.loads(meta.to_json()), meta.folder)
    assert run()[0] == 0
    file = folder / damaged.ulid / "samples.parquet"
    file.write_bytes(bytes(file.stat().st_size))
    shutil.rmtree(folder / whole.ulid)
    code, found = run()
    assert (code, sorted(one["kind"] for one in found["findings"])) == (1, ["damaged", "lost"])


def test_blocks_in_transition_give_no_finding(blocks: list[Path]) -> None:
    """Blocks that are being deleted or uploaded, and foreign objects in the bucket."""
    now_ms = OrmVerification().now_ns() // 10**6
    for block, state in zip(blocks, (BlockState.SUPERSEDED, BlockState.DELETING, BlockState.PENDING), strict=True):
        BlockRecord.objects.filter(ulid=block.name).update(state=state, state_since_ms=now_ms)
        (block / "meta.json").unlink()
    (blocks[0].parent / "notes").mkdir()
    (blocks[0].parent / "notes" / "meta.json").write_text("of somebody else")
    assert run()[0] == 0


def test_a_block_that_is_deleted_meanwhile_gives_no_finding(
    blocks: list[Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    objects = {f"team-a/{path.parent.name}/{path.name}": path.read_bytes() for one in blocks for path in one.iterdir()}

    def delete(operation: str, key: str) -> None:
        if operation == "download" and key.startswith(f"team-a/{blocks[0].name}/") and key in bucket.objects:
            since_ms = OrmVerification().now_ns() // 10**6
            BlockRecord.objects.filter(ulid=blocks[0].name).update(state=BlockState.GONE, state_since_ms=since_ms)
            bucket.objects = {key: held for key, held in bucket.objects.items() if blocks[0].name not in key}

    bucket = MemoryBucket(before=delete)
    bucket.objects = objects
    use(monkeypatch, bucket)
    assert run()[0] == 0
    assert not any(blocks[0].name in key for key in bucket.objects), "it was deleted while it was read"


def test_an_unavailable_bucket_gives_no_result(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(operation: str, key: str) -> None:
        raise BucketError("no answer", transient=True)

    use(monkeypatch, MemoryBucket(before=fail))
    with pytest.raises(CommandError, match="The verification could not be completed: no answer") as raised:
        call_command("verify")
    assert raised.value.returncode == 2


@pytest.mark.parametrize("harm", [change_a_byte_of_the_rows, change_the_meta, lose_a_folder])
def test_a_quarantined_block_is_no_longer_reported_and_can_be_restored(
    harm: Callable[[Path], None], blocks: list[Path], tmp_path: Path
) -> None:
    bucket, block = LocalBucket(tmp_path / "bucket"), blocks[2]
    before = files_of(block)
    assert quarantine(bucket, block.name)
    assert run()[0] == 0
    assert not BlockRecord.objects.filter(ulid=block.name).exists()
    assert put_back(bucket, block.name)
    assert files_of(block).keys() == before.keys()
    assert run()[0] == 0
    assert BlockRecord.objects.filter(ulid=block.name).exists()
    harm(block)
    assert run()[0] == 1
    assert quarantine(bucket, block.name)
    assert run()[0] == 0
    assert not quarantine(bucket, block.name)
