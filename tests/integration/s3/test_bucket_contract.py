"""The contract of all buckets: the folder, each object store that runs here, and the fakes that other tests use."""

import gzip
import itertools
import random
import string
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest
from django.core.files.storage import FileSystemStorage, InMemoryStorage

from ingest.adapters.catalogue import azure_blocks, s3_blocks
from ingest.adapters.catalogue.azure_blocks import AzureBlocks
from ingest.adapters.catalogue.s3_blocks import S3Blocks
from ingest.adapters.catalogue.storages_bucket import StorageBucket
from ingest.profiles.tenant import MAX_TENANT_BYTES, validate_tenant
from ingest.storage.files.bucket import Bucket, LocalBucket
from ingest.storage.files.errors import AccessDeniedError, BucketError, InvalidKeyError, ObjectNotFoundError
from ingest.storage.files.fs import escape_component
from tests.support.cases import for_release
from tests.support.cluster.azurite import Azurite
from tests.support.cluster.s3_server import BUCKET, PAGE_KEYS, S3Server
from tests.support.cluster.seaweedfs import LISTING_KEY_ID
from tests.support.storage.memory_bucket import DepthFirstBucket, MemoryBucket
from tests.support.storage.permissions import unreadable

pytestmark = pytest.mark.integration

#: Each is installed and started once, by one worker.
SEAWEEDFS = pytest.param("seaweedfs", marks=[pytest.mark.release, pytest.mark.xdist_group("seaweedfs")])
AZURITE = pytest.param("azurite", marks=[pytest.mark.release, pytest.mark.xdist_group("azurite")])
WITH_PERMISSIONS = ("folder", "django folder", "fake", "depth-first fake", SEAWEEDFS, AZURITE)
#: These list ``a/`` before ``a-b/``.
DEPTH_FIRST = ("depth-first fake", "seaweedfs")
INVALID_KEYS = ("", "/", ".", "..", "../a", "a/.", "/a", "a/", "a//b", "a/../b", ".hidden", "a/.tmp", "a\\b", "a\0b")

_numbers = itertools.count()


class OverwritingMemory(InMemoryStorage):
    """Django's in-memory storage has no option to overwrite files."""

    def get_available_name(self, name: str, max_length: int | None = None) -> str:
        if self.exists(name):
            self.delete(name)
        return name


@dataclass(frozen=True)
class Store:
    """An empty bucket whose listings have pages of PAGE_KEYS."""

    name: str
    bucket: Bucket
    #: Yields the bucket of a process that may not read the folder ``t``. None if the store has no permissions.
    denied: Callable[[], AbstractContextManager[Bucket]] | None = None


@pytest.fixture(params=[*WITH_PERMISSIONS, "django memory", "moto below a prefix", *for_release("moto")])
def store(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Store:
    name, folder, prefix = request.param, tmp_path / "bucket", f"some/where/{next(_numbers)}"
    match name:
        case "folder":
            return Store(name, LocalBucket(folder), partial(denied_folder, LocalBucket(folder), folder))
        case "django folder":
            adapted = StorageBucket(FileSystemStorage(location=folder, allow_overwrite=True))
            return Store(name, adapted, partial(denied_folder, adapted, folder))
        case "django memory":
            return Store(name, StorageBucket(OverwritingMemory(location=str(folder))))
        case "fake" | "depth-first fake":
            fake = MemoryBucket() if name == "fake" else DepthFirstBucket()
            return Store(name, fake, partial(denied_fake, fake))
        case "seaweedfs":
            options = request.getfixturevalue(name).options(prefix)
            storage, lister = S3Blocks(**options), S3Blocks(**options | {"access_key": LISTING_KEY_ID})
            storage.connection.meta.client.meta.events.register(
                "before-parameter-build.s3.ListObjects", lambda params, **_: params.update(MaxKeys=PAGE_KEYS)
            )
            return Store(name, storage.as_bucket(), partial(nullcontext, lister.as_bucket()))
        case "azurite":
            monkeypatch.setattr(azure_blocks, "PAGE_KEYS", PAGE_KEYS)
            azurite: Azurite = request.getfixturevalue(name)
            options = azurite.options(prefix)
            storage = AzureBlocks(**options)
            lister = AzureBlocks(**options | {"connection_string": azurite.connection_string("l")})
            return Store(name, storage.as_bucket(), partial(nullcontext, lister.as_bucket()))
    moto: S3Server = request.getfixturevalue("s3")
    if name == "moto below a prefix":
        return Store(name, S3Blocks(**moto.options(prefix)).as_bucket())
    for key in moto.stored():
        moto.client.delete_object(Bucket=BUCKET, Key=key)
    return Store(name, S3Blocks(**moto.options()).as_bucket())


@pytest.fixture
def bucket(store: Store) -> Bucket:
    return store.bucket


@contextmanager
def denied_folder(bucket: Bucket, folder: Path) -> Iterator[Bucket]:
    with unreadable(folder / "t"):
        yield bucket


@contextmanager
def denied_fake(bucket: MemoryBucket) -> Iterator[Bucket]:
    bucket.denied_prefixes = ("t/",)
    yield bucket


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


def test_a_byte_range_is_read(bucket: Bucket) -> None:
    bucket.put("t/k", b"0123456789")
    assert (bucket.read("t/k", 0, 1), bucket.read("t/k", 3, 4), bucket.read("t/k", 9, 1)) == (b"0", b"3456", b"9")


def test_an_object_is_not_decompressed_because_of_its_name(bucket: Bucket) -> None:
    content = gzip.compress(b"profile")
    bucket.put("t/k.pb.gz", content)
    assert bucket.get("t/k.pb.gz") == content


def test_put_is_idempotent(bucket: Bucket) -> None:
    for _ in range(2):
        bucket.put("t/k", b"same")
    assert bucket.get("t/k") == b"same"
    assert list(bucket.list("")) == ["t/k"]


def test_a_missing_object_is_not_found(store: Store, tmp_path: Path) -> None:
    bucket = store.bucket
    bucket.put("t/1/a", b"x")
    reads: tuple[Callable[[str], object], ...] = (
        bucket.get,
        bucket.size,
        lambda key: bucket.read(key, 0, 1),
        lambda key: bucket.download(key, tmp_path / "out"),
    )
    # SeaweedFS returns a folder as an empty object. The server never reads a folder's key.
    folders = () if store.name == "seaweedfs" else ("t", "t/1")
    for key in ("absent", "t/1/b", "t/1/a/below", *folders):
        assert not bucket.exists(key)
        for read in reads:
            with pytest.raises(ObjectNotFoundError) as caught:
                read(key)
            assert not caught.value.transient
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("store", WITH_PERMISSIONS, indirect=True)
def test_an_unreadable_object_is_denied_and_never_taken_for_missing(store: Store, tmp_path: Path) -> None:
    for key in ("s/1/a", "t/1/a", "u/1/a"):
        store.bucket.put(key, b"x")
    assert store.denied is not None
    with store.denied() as bucket:
        calls: tuple[Callable[[str], object], ...] = (
            bucket.get,
            bucket.size,
            bucket.exists,
            lambda key: bucket.read(key, 0, 1),
            lambda key: bucket.download(key, tmp_path / "out"),
            lambda key: bucket.put(key, b"x"),
            bucket.delete,
        )
        for call in calls:
            with pytest.raises(AccessDeniedError):
                call("t/1/a")
        assert [key for key in bucket.list("") if key != "t/1/a"] == ["s/1/a", "u/1/a"]


def test_delete_is_idempotent_and_leaves_other_objects(bucket: Bucket) -> None:
    bucket.put("t/1/a", b"x")
    bucket.put("t/2/a", b"x")
    for _ in range(2):
        bucket.delete("t/1/a")
    bucket.delete("never/was/there")
    assert list(bucket.list("")) == ["t/2/a"]
    bucket.put("t/1/a", b"again")
    assert bucket.get("t/1/a") == b"again"


def test_keys_are_listed_in_order_below_any_prefix(store: Store) -> None:
    bucket, keys = store.bucket, ["a-b/1/x", "a/1/x", "a/1/y", "a/10/x", "a/2/x", "b/1/x", "top"]
    for key in reversed(keys):
        bucket.put(key, key.encode())
    rank: Callable[[str], Any] = partial(str.split, sep="/") if store.name in DEPTH_FIRST else str
    keys.sort(key=rank)
    for prefix in ("", "a", "a/", "a/1", "a/1/", "a/1/x", "b/", "absent/", "absent/deeper/", "top"):
        assert list(bucket.list(prefix)) == [key for key in keys if key.startswith(prefix)], prefix
    for after in (*keys, "a/1/", "a/3", "z"):
        assert list(bucket.list("", after)) == [key for key in keys if rank(key) > rank(after)], after
    assert list(bucket.list("b/", after="a/1/x")) == ["b/1/x"]


def test_a_listing_of_several_pages_has_the_keys_of_every_legal_tenant_id(bucket: Bucket) -> None:
    characters = [char for char in string.printable if validate_tenant(f"a{char}") == f"a{char}"]
    tenants = ["a", "A" * MAX_TENANT_BYTES, *(f"a{char}" for char in characters), *(f"{char}b" for char in characters)]
    keys = {f"{escape_component(tenant)}/01/meta.json" for tenant in tenants}
    for key in sorted(keys):
        bucket.put(key, key.encode())
    listed = list(bucket.list(""))
    assert len(keys) > 4 * PAGE_KEYS
    assert sorted(listed) == sorted(keys)
    for position in random.Random(0).sample(range(len(listed)), 8):
        key = listed[position]
        assert list(bucket.list("", after=key)) == listed[position + 1 :], key
        assert list(bucket.list(key.partition("/")[0] + "/")) == [key]
        assert bucket.get(key) == key.encode()


@pytest.mark.parametrize("empty_page", [None, 0, 1])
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


def test_a_key_that_could_escape_the_bucket_is_rejected(bucket: Bucket, tmp_path: Path) -> None:
    calls: tuple[Callable[[str], object], ...] = (
        lambda key: bucket.put(key, b"x"),
        bucket.get,
        bucket.exists,
        bucket.size,
        bucket.delete,
        lambda key: bucket.download(key, tmp_path / "out"),
    )
    for key in INVALID_KEYS:
        for call in calls:
            with pytest.raises(InvalidKeyError):
                call(key)
    assert list(bucket.list("")) == []


def test_a_prefix_cannot_escape_the_bucket(bucket: Bucket) -> None:
    for prefix in ("../", "a/../../", "/etc/"):
        with pytest.raises(InvalidKeyError):
            list(bucket.list(prefix))


def test_a_missing_local_file_is_not_mistaken_for_a_missing_object(bucket: Bucket, tmp_path: Path) -> None:
    with pytest.raises(BucketError) as caught:
        bucket.put("t/a", tmp_path / "absent")
    assert not isinstance(caught.value, ObjectNotFoundError)
    assert not caught.value.transient
    assert list(bucket.list("")) == []


def test_a_storage_that_renames_instead_of_overwriting_is_rejected_and_leaves_no_stray_object(tmp_path: Path) -> None:
    bucket = StorageBucket(FileSystemStorage(location=tmp_path))
    bucket.put("t/a", b"first")
    with pytest.raises(BucketError, match="overwrite existing objects") as caught:
        bucket.put("t/a", b"second")
    assert not caught.value.transient
    assert list(bucket.list("")) == ["t/a"]
    assert bucket.get("t/a") == b"first"


@pytest.mark.parametrize("name", ["s3", AZURITE])
def test_an_unavailable_server_is_a_transient_error_and_a_missing_bucket_is_permanent(
    name: str, request: pytest.FixtureRequest
) -> None:
    server: S3Server | Azurite = request.getfixturevalue(name)
    backend, option = (S3Blocks, "bucket_name") if name == "s3" else (AzureBlocks, "azure_container")
    bucket = backend(**server.options("away")).as_bucket()
    bucket.put("t/a", b"x")
    server.gate.shut()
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
    server.gate.open()
    assert bucket.get("t/a") == b"x"
    elsewhere = backend(**server.options() | {option: "no-such-bucket"}).as_bucket()
    with pytest.raises(BucketError) as caught:
        elsewhere.put("t/a", b"x")
    assert not caught.value.transient


def test_a_hung_server_times_out_within_seconds(s3: S3Server) -> None:
    config = S3Blocks(**s3.options()).connection.meta.client.meta.config
    assert (config.connect_timeout, config.read_timeout) == (
        s3_blocks.CONNECT_TIMEOUT_SECONDS,
        s3_blocks.READ_TIMEOUT_SECONDS,
    )
    assert config.retries["total_max_attempts"] == s3_blocks.ATTEMPTS
    assert config.s3["addressing_style"] == "path", "what the operator chose is kept"
