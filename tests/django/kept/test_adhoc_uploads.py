"""Uploads are isolated per tenant, read back unchanged, and evicted by age, count and size."""

import itertools
import os
import random
from dataclasses import dataclass, field

import pytest
from ulid import ULID

from ingest import saved_items
from ingest.adapters.tenants.orm_adhoc import OrmAdHocProfiles
from ingest.models import AdHocProfile
from ingest.saved_items import UPLOAD_RETENTION_MS, Uploader

pytestmark = pytest.mark.django_db

ADMIN = Uploader("ada", is_admin=True)


@dataclass
class Shelf:
    """Uploads on a clock that the test controls."""

    now_ms: int = 1_800_000_000_000
    numbers: itertools.count = field(default_factory=lambda: itertools.count(1))

    @property
    def uploads(self) -> OrmAdHocProfiles:
        return OrmAdHocProfiles(lambda: self.now_ms, lambda: str(ULID.from_int(next(self.numbers))))

    def names(self, tenant: str = "t") -> list[str]:
        return [one.name for one in self.uploads.all(tenant)]


@pytest.fixture
def shelf() -> Shelf:
    return Shelf()


@pytest.mark.parametrize("content", [b"", b"\0\xff" * 1000, os.urandom(5000)])
def test_a_file_is_read_back_unchanged(shelf: Shelf, content: bytes) -> None:
    entry = shelf.uploads.add("t", "cpu.pb", content, ADMIN)
    assert entry is not None
    assert (entry.key, entry.uploaded_at_ms) == (f"{ULID.from_int(1)}-cpu.pb", shelf.now_ms)
    assert shelf.uploads.get("t", entry.key) == (entry, content)
    assert shelf.uploads.all("t") == (entry,)


def test_uploads_are_isolated_per_tenant(shelf: Shelf) -> None:
    entry = shelf.uploads.add("t", "a", b"x", ADMIN)
    assert entry is not None
    assert shelf.uploads.get("other", entry.key) is None
    assert shelf.uploads.all("other") == ()
    assert shelf.uploads.get("t", "none") is None


def test_the_newest_come_first(shelf: Shelf) -> None:
    for name in "abc":
        shelf.uploads.add("t", name, b"", ADMIN)
    shelf.now_ms -= 5
    shelf.uploads.add("t", "earlier", b"", ADMIN)
    assert shelf.names() == ["c", "b", "a", "earlier"]


def test_the_oldest_uploads_are_evicted_for_new_uploads(shelf: Shelf, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(saved_items, "MAX_UPLOADS", 2)
    shelf.uploads.add("other", "z", b"", ADMIN)
    for name in "abc":
        shelf.now_ms += 1
        shelf.uploads.add("t", name, b"", ADMIN)
    assert shelf.names() == ["c", "b"]
    assert shelf.names("other") == ["z"]


def test_the_bytes_of_a_tenant_are_bounded(shelf: Shelf, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(saved_items, "MAX_UPLOADS_BYTES", 2500)
    for name in "abc":
        shelf.now_ms += 1
        assert shelf.uploads.add("t", name, os.urandom(1000), ADMIN) is not None
    assert shelf.names() == ["c", "b"]
    assert shelf.uploads.add("t", "large", os.urandom(3000), ADMIN) is None
    assert shelf.names() == ["c", "b"]


def test_expired_uploads_are_hidden_immediately_and_removed_by_retention(shelf: Shelf) -> None:
    entry = shelf.uploads.add("t", "old", b"x", ADMIN)
    assert entry is not None
    shelf.now_ms += UPLOAD_RETENTION_MS
    assert shelf.names() == []
    assert shelf.uploads.get("t", entry.key) is None
    shelf.uploads.add("other", "new", b"x", ADMIN)
    shelf.uploads.delete_expired()
    assert AdHocProfile.objects.count() == 1


@pytest.mark.parametrize("seed", range(3))
def test_a_pusher_removes_no_file_of_another(shelf: Shelf, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr(saved_items, "MAX_UPLOADS", 6)
    monkeypatch.setattr(saved_items, "MAX_UPLOADS_BYTES", 3000)
    choices = random.Random(seed)
    shelf.uploads.add("t", "incident", b"x", ADMIN)
    for _ in range(40):
        pusher = Uploader(choices.choice(["", "token a", "token b"]), is_admin=False)
        others = AdHocProfile.objects.exclude(uploader=pusher.name or "nobody").values_list("key", flat=True)
        before = set(others.all())
        shelf.uploads.add("t", "pushed", choices.randbytes(choices.randrange(1000)), pusher)
        assert before <= set(others.all())
        assert len(shelf.names()) <= 6
        assert sum(AdHocProfile.objects.values_list("stored_bytes", flat=True)) <= 3000

    assert shelf.uploads.add("t", "next", b"x", ADMIN) is not None
    assert {"incident", "next"} <= set(shelf.names())
