"""``debuginfo.v1alpha1.DebuginfoService`` as agents call it, with the real database behind."""

import json
from collections.abc import Iterator
from dataclasses import replace
from threading import BoundedSemaphore

import pytest
from django.http import HttpResponse
from django.test import Client

from ingest.adapters.files.orm_debuginfo import MAX_WANTED, OrmDebugFiles
from ingest.api.connect import debuginfo
from ingest.api.proto import debuginfo_pb2
from ingest.debuginfo.types import MISSING_MS, RETRY_MS, DebugFile
from ingest.debuginfo.uploads import DebugUploads
from phlareweb.common.profiles.debug_state import DebugState
from tests.support.formats.native_programs import program
from tests.support.singletons import override
from tests.support.site.fakes import default_settings
from tests.support.storage.memory_bucket import MemoryBucket

pytestmark = [pytest.mark.django_db, pytest.mark.external]  # compilers

SERVICE = "/debuginfo.v1alpha1.DebuginfoService"


@pytest.fixture(autouse=True)
def sent() -> Iterator[list[tuple[str, str]]]:
    """Return the read tasks that were sent to workers."""
    jobs: list[tuple[str, str]] = []
    uploads = DebugUploads(OrmDebugFiles(), MemoryBucket(), lambda: 5_000, lambda *job: jobs.append(job))
    with override(tenant_settings=default_settings(), debug_uploads=uploads):
        yield jobs


def call(method: str, message: dict) -> HttpResponse:
    return Client().post(f"{SERVICE}/{method}", json.dumps(message), content_type="application/json")


def bring(build_id: str, content: bytes) -> HttpResponse:
    return Client().generic("POST", f"{SERVICE}/Upload/{build_id}", content, "application/octet-stream")


def test_an_agent_offers_uploads_and_finishes_a_binary(sent: list[tuple[str, str]]) -> None:
    made = program("shop.cpp")
    file = {"gnuBuildId": made.build_id, "name": "shop", "type": "TYPE_EXECUTABLE_FULL"}
    offer = debuginfo_pb2.ShouldInitiateUploadRequest(
        file=debuginfo_pb2.FileMetadata(gnu_build_id=made.build_id, name="shop")
    )
    response = Client().post(f"{SERVICE}/ShouldInitiateUpload", offer.SerializeToString(), "application/proto")
    assert debuginfo_pb2.ShouldInitiateUploadResponse.FromString(response.content).should_initiate_upload
    assert "shouldInitiateUpload" not in call("ShouldInitiateUpload", {"file": file}).json(), "it is on its way"

    assert (bring(made.build_id, made.whole.read_bytes()).status_code, sent) == (200, [])
    assert call("UploadFinished", {"gnuBuildId": made.build_id}).json() == {}
    assert sent == [("anonymous", made.build_id)]
    assert call("ShouldInitiateUpload", {"file": file})["Phlare-Debuginfo-State"] == "uploaded"

    (listed,) = call("ListDebuginfo", {}).json()["object"]
    assert listed == {
        "file": {"gnuBuildId": made.build_id, "name": "shop"},
        "state": "STATE_UPLOADED",
        "finishedAt": "1970-01-01T00:00:05Z",
        "sizeBytes": str(made.whole.stat().st_size),
    }
    assert call("DeleteDebuginfo", {"gnuBuildId": made.build_id}).json() == {}
    assert call("ListDebuginfo", {}).json() == {}


def test_an_invalid_mismatched_or_oversized_binary_is_rejected_with_the_reason(settings) -> None:
    made = program("shop.cpp")
    for build_id, content, status, reason in (
        (made.build_id, b"#!/bin/sh", 415, "unsupported_media"),
        (made.build_id, b"\x7fELF and nothing more", 400, "bad_request"),
        ("abcdef01", made.whole.read_bytes(), 400, "bad_request"),
        ("xyz", made.whole.read_bytes(), 400, "bad_request"),
    ):
        response = bring(build_id, content)
        assert (response.status_code, response.json()["reason"]) == (status, reason)
    settings.INGEST = replace(settings.INGEST, debuginfo_max_bytes=1000)
    assert bring(made.build_id, made.whole.read_bytes()).json()["reason"] == "body_too_large"
    settings.INGEST = replace(settings.INGEST, debuginfo_max_bytes=0)
    assert call("ShouldInitiateUpload", {"file": {"gnuBuildId": "ab"}}).json() == {"reason": "uploads are disabled"}
    assert "uploads are disabled" in bring(made.build_id, made.whole.read_bytes()).json()["message"]


def test_binaries_without_symbols_are_listed_until_symbols_arrive() -> None:
    files = OrmDebugFiles()
    files.want("anonymous", {"abcdef01": "libshop.so", "go/id": "not a GNU build ID"}, 1_000)
    files.put("anonymous", DebugFile("abcdef02", "shop\0", DebugState.READY, has_names=True, changed_at_ms=2_000))
    files.want("anonymous", {"abcdef02": "other"}, 3_000)
    listed = Client().get("/api/v1/binaries").json()["binaries"]
    assert [(one["build_id"], one["name"], one["state"]) for one in listed] == [
        ("abcdef02", "shop", "ready"),
        ("abcdef01", "libshop.so", "wanted"),
    ]
    assert files.symbol_owners(["anonymous"], ["abcdef01", "abcdef02"]) == {"abcdef02": ("anonymous", 2_000)}
    assert (files.has_names(["anonymous"]), files.has_names(["team-b"])) == (True, False)

    files.want("anonymous", {f"{number:04x}": "many" for number in range(2 * MAX_WANTED)}, 4_000)
    assert len(files.all("anonymous")) == MAX_WANTED + 1


def test_a_debuginfod_server_is_queried_once_a_day_for_missing_files() -> None:
    files, day_ms = OrmDebugFiles(), MISSING_MS
    files.want("anonymous", {"abcdef01": "libc.so.6"}, 1_000)
    assert files.claim(2_000, 5) == [("anonymous", "abcdef01")]
    assert files.claim(2_000, 5) == [], "one worker asks"
    uploads = DebugUploads(files, MemoryBucket(), lambda: 3_000, lambda *_: None)
    uploads.lack("anonymous", "abcdef01", "The debuginfod server has none.")
    assert Client().get("/api/v1/binaries").json()["binaries"][0]["state"] == "missing"
    assert files.claim(3_000 + day_ms, 5) == []
    assert files.claim(3_001 + day_ms, 5) == [("anonymous", "abcdef01")]


def test_a_failed_debuginfod_server_is_retried_after_a_delay() -> None:
    files = OrmDebugFiles()
    files.want("anonymous", {"abcdef01": "libc.so.6"}, 1_000)
    files.claim(2_000, 5)
    DebugUploads(files, MemoryBucket(), lambda: 3_000, lambda *_: None).postpone("anonymous", "abcdef01", "Status 503.")
    assert Client().get("/api/v1/binaries").json()["binaries"][0]["state"] == "wanted"
    assert files.claim(3_000 + RETRY_MS, 5) == []
    assert files.claim(3_001 + RETRY_MS, 5) == [("anonymous", "abcdef01")]


def test_uploads_beyond_the_capacity_are_asked_to_retry_later(
    sent: list[tuple[str, str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    made = program("shop.cpp")
    room = BoundedSemaphore(1)
    monkeypatch.setattr(debuginfo, "_ROOM", room)
    with room:
        response = bring(made.build_id, made.whole.read_bytes())
        assert (response.status_code, response["Retry-After"]) == (503, "2")
    assert bring(made.build_id, made.whole.read_bytes()).status_code == 200
