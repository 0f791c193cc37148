"""The bucket contract, over Django storages: a folder, memory, and a real S3 server."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest
from django.core.files.storage import FileSystemStorage, InMemoryStorage

from ingest.adapters.catalogue import s3_blocks
from ingest.adapters.catalogue.s3_blocks import S3Blocks
from ingest.adapters.catalogue.storages_bucket import StorageBucket
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError, InvalidKeyError, ObjectNotFoundError
from tests.support.cluster.s3_server import BUCKET, PAGE_KEYS, S3Server

pytestmark = pytest.mark.integration

_numbers = itertools.count()


class OverwritingMemory(InMemoryStorage):
    """Django's in-memory storage has no option to overwrite files."""

    def get_available_name(self, name: str, max_length: int | None = None) -> str:
        if self.exists(name):
            self.delete(name)
        return name


@pytest.fixture(params=["folder", "memory", "s3", "s3 below a prefix"])
def bucket(request: pytest.FixtureRequest, tmp_path: Path) -> Bucket:
    if request.param == "folder":
        return StorageBucket(FileSystemStorage(location=tmp_path / "bucket", allow_overwrite=True))
    if request.param == "memory":
        return StorageBucket(OverwritingMemory(location=str(tmp_path / "memory")))
    server: S3Server = request.getfixturevalue("s3")
    if request.param == "s3 below a prefix":
        return S3Blocks(**server.options(f"some/where/{next(_numbers)}")).as_bucket()
    client = server.client
    for key in server.stored():
        client.delete_object(Bucket=server.options()["bucket_name"], Key=key)
    return S3Blocks(**server.options()).as_bucket()


@pytest.mark.quick
def test_bytes_and_files_are_stored_and_read_back(bucket: Bucket, tmp_path: Path) -> None:
    local = tmp_path / "local"
    local.write_bytes(b"from a file" * 100_000)
    assert bucket.put("t%2e/1/a", b"bytes") == 5
    assert bucket.put("t%2e/1/b", local) == 1_100_000
    assert bucket.put("t%2e/1/empty", b"") == 0
    assert (bucket.get("t%2e/1/a"), bucket.get("t%2e/1/b"), bucket.get("t%2e/1/empty")) == (
        b"bytes",
        local.read_bytes(),
        b"",
    )
    assert (bucket.size("t%2e/1/a"), bucket.size("t%2e/1/b"), bucket.size("t%2e/1/empty")) == (5, 1_100_000, 0)
    assert bucket.exists("t%2e/1/a")
    for name, content in (("b", local.read_bytes()), ("empty", b"")):
        bucket.download(f"t%2e/1/{name}", tmp_path / "copy")
        assert (tmp_path / "copy").read_bytes() == content
    assert local.exists(), "a put copies, it does not move"


@pytest.mark.quick
def test_a_byte_range_is_read(bucket: Bucket) -> None:
    bucket.put("t/k", b"0123456789")
    assert (bucket.read("t/k", 0, 1), bucket.read("t/k", 3, 4), bucket.read("t/k", 9, 1)) == (b"0", b"3456", b"9")


@pytest.mark.quick
def test_put_is_idempotent(bucket: Bucket) -> None:
    for _ in range(2):
        bucket.put("t/k", b"same")
    assert bucket.get("t/k") == b"same"
    assert list(bucket.list("")) == ["t/k"]


@pytest.mark.parametrize(
    "key", [pytest.param("absent", id="nothing"), pytest.param("t", id="a folder"), pytest.param("t/1", id="a deeper")]
)
@pytest.mark.quick
def test_a_missing_object_is_not_found(bucket: Bucket, key: str, tmp_path: Path) -> None:
    bucket.put("t/1/a", b"x")
    assert not bucket.exists(key)
    for read in (
        bucket.get,
        bucket.size,
        lambda key: bucket.read(key, 0, 1),
        lambda key: bucket.download(key, tmp_path / "out"),
    ):
        with pytest.raises(ObjectNotFoundError) as caught:
            read(key)
        assert not caught.value.transient
    assert not (tmp_path / "out").exists()


@pytest.mark.quick
def test_delete_is_idempotent_and_leaves_other_objects(bucket: Bucket) -> None:
    bucket.put("t/1/a", b"x")
    bucket.put("t/2/a", b"x")
    for _ in range(2):
        bucket.delete("t/1/a")
    bucket.delete("never/was/there")
    assert list(bucket.list("")) == ["t/2/a"]
    bucket.put("t/1/a", b"again")
    assert bucket.get("t/1/a") == b"again"


@pytest.mark.quick
def test_keys_are_listed_in_order_below_any_prefix(bucket: Bucket) -> None:
    keys = ["a-b/1/x", "a/1/x", "a/1/y", "a/10/x", "a/2/x", "b/1/x", "top"]
    for key in reversed(keys):
        bucket.put(key, key.encode())
    assert list(bucket.list("")) == sorted(keys)
    for prefix in ("a", "a/", "a/1", "a/1/", "a/1/x", "b/", "absent/", "absent/deeper/", "top"):
        assert list(bucket.list(prefix)) == sorted(key for key in keys if key.startswith(prefix)), prefix
    for after in (*keys, "a", "a/1/", "a/3", "z"):
        assert list(bucket.list("", after)) == sorted(key for key in keys if key > after), after


@pytest.mark.quick
def test_listing_follows_pagination(s3: S3Server) -> None:
    bucket = S3Blocks(**s3.options("pages")).as_bucket()
    client = s3.client
    for number in range(PAGE_KEYS + 1):
        client.put_object(Bucket=s3.options()["bucket_name"], Key=f"pages/t/{number:05d}", Body=b"")
    assert client.list_objects_v2(Bucket=s3.options()["bucket_name"], Prefix="pages/")["IsTruncated"]
    assert len(list(bucket.list("t/"))) == PAGE_KEYS + 1


@pytest.mark.parametrize("empty_page", [None, 0, 1])
@pytest.mark.quick
def test_a_listing_is_complete_despite_a_wrong_next_marker_and_an_empty_page(
    s3: S3Server, empty_page: int | None
) -> None:
    storage = S3Blocks(**s3.options("markers"))
    keys = [f"%54eam/{number:03}" for number in range(2 * PAGE_KEYS + 1)]
    for key in keys:
        s3.client.put_object(Bucket=BUCKET, Key=f"markers/{key}", Body=b"")
    page_numbers = itertools.count()

    def respond_like_ceph(parsed: dict[str, Any], **_: object) -> None:
        parsed["NextMarker"] = unquote(parsed["Contents"][-1]["Key"])
        if next(page_numbers) == empty_page:
            del parsed["Contents"]

    storage.connection.meta.client.meta.events.register("after-call.s3.ListObjects", respond_like_ceph)
    assert list(storage.as_bucket().list("")) == keys


@pytest.mark.quick
def test_a_read_is_one_request_and_a_listing_one_per_page(s3: S3Server, tmp_path: Path) -> None:
    bucket = S3Blocks(**s3.options("counted")).as_bucket()
    for number in range(PAGE_KEYS + 1):
        s3.client.put_object(Bucket=BUCKET, Key=f"counted/t/{number}/a", Body=b"content")
    s3.client.put_object(Bucket=BUCKET, Key="counted/t/", Body=b"")  # as the "Create folder" of a console does
    s3.gate.requests.clear()
    bucket.get("t/1/a")
    bucket.read("t/1/a", 1, 2)
    bucket.download("t/1/a", tmp_path / "copy")
    bucket.size("t/1/a")
    bucket.exists("t/1/a")
    assert next(bucket.list("")) == "t/0/a"
    assert len(list(bucket.list(""))) == PAGE_KEYS + 1
    assert [method for method, _ in s3.gate.requests] == 3 * ["GET"] + 2 * ["HEAD"] + 3 * ["LIST"]


@pytest.mark.quick
def test_a_key_that_could_escape_the_bucket_is_rejected(bucket: Bucket, tmp_path: Path) -> None:
    calls: tuple[Callable[[str], object], ...] = (
        lambda key: bucket.put(key, b"x"),
        bucket.get,
        bucket.exists,
        bucket.size,
        bucket.delete,
        lambda key: bucket.download(key, tmp_path / "out"),
    )
    for key in ("", "/a", "a/", "a//b", "..", "a/../b", ".hidden", "a/.tmp", "a\\b", "/etc/passwd"):
        for call in calls:
            with pytest.raises(InvalidKeyError):
                call(key)


@pytest.mark.quick
def test_a_prefix_cannot_escape_the_bucket(bucket: Bucket) -> None:
    for prefix in ("../", "a/../../", "/etc/"):
        with pytest.raises(InvalidKeyError):
            list(bucket.list(prefix))


@pytest.mark.quick
def test_a_missing_local_file_is_not_mistaken_for_a_missing_object(bucket: Bucket, tmp_path: Path) -> None:
    with pytest.raises(BucketError) as caught:
        bucket.put("t/a", tmp_path / "absent")
    assert not isinstance(caught.value, ObjectNotFoundError)
    assert not caught.value.transient
    assert list(bucket.list("")) == []


@pytest.mark.quick
def test_a_storage_that_renames_instead_of_overwriting_is_rejected_and_leaves_no_stray_object(tmp_path: Path) -> None:
    bucket = StorageBucket(FileSystemStorage(location=tmp_path))
    bucket.put("t/a", b"first")
    with pytest.raises(BucketError, match="overwrite existing objects") as caught:
        bucket.put("t/a", b"second")
    assert not caught.value.transient
    assert list(bucket.list("")) == ["t/a"]
    assert bucket.get("t/a") == b"first"


def test_an_unavailable_server_is_a_transient_error_and_a_denial_is_permanent(s3: S3Server) -> None:
    bucket = S3Blocks(**s3.options("away")).as_bucket()
    bucket.put("t/a", b"x")
    s3.gate.shut()
    calls: tuple[Callable[[], object], ...] = (
        lambda: bucket.put("t/a", b"x"),
        lambda: bucket.get("t/a"),
        lambda: bucket.exists("t/a"),
        lambda: bucket.size("t/a"),
        lambda: list(bucket.list("")),
    )
    for call in calls:
        with pytest.raises(BucketError) as caught:
            call()
        assert caught.value.transient
        assert not isinstance(caught.value, ObjectNotFoundError), "a server that is away says nothing of the object"
    s3.gate.open()
    assert bucket.get("t/a") == b"x"
    elsewhere = S3Blocks(**{**s3.options(), "bucket_name": "no-such-bucket"}).as_bucket()
    with pytest.raises(BucketError) as caught:
        elsewhere.put("t/a", b"x")
    assert not caught.value.transient


@pytest.mark.quick
def test_a_hung_server_times_out_within_seconds(s3: S3Server) -> None:
    config = S3Blocks(**s3.options()).connection.meta.client.meta.config
    assert (config.connect_timeout, config.read_timeout) == (
        s3_blocks.CONNECT_TIMEOUT_SECONDS,
        s3_blocks.READ_TIMEOUT_SECONDS,
    )
    assert config.retries["total_max_attempts"] == s3_blocks.ATTEMPTS
    assert config.s3["addressing_style"] == "path", "what the operator chose is kept"
