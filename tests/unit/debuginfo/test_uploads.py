"""A binary's debug information is requested once, validated, and read by a worker."""

from dataclasses import dataclass, field
from pathlib import Path

import pytest

from ingest.debuginfo.types import STALE_MS, DebugFile
from ingest.debuginfo.uploads import UNUSABLE_MS, DebugUploads, Offer
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.profiles.debug_state import DebugState
from tests.support.formats.native_programs import program
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.writing.debug_files import MemoryDebugFiles

pytestmark = pytest.mark.external  # compilers

ID = "abcdef01"
UNREADABLE = Rejection(Reason.BAD_REQUEST, "The file is stripped.")


@dataclass
class Scene:
    """Uploads of one tenant."""

    now_ms: int = 1_000_000_000
    files: MemoryDebugFiles = field(default_factory=MemoryDebugFiles)
    bucket: MemoryBucket = field(default_factory=MemoryBucket)
    sent: list[tuple[str, str]] = field(default_factory=list)

    def uploads(self) -> DebugUploads:
        return DebugUploads(self.files, self.bucket, lambda: self.now_ms, lambda *job: self.sent.append(job))

    def bring(self, path: Path, build_id: str, may_replace: bool = True) -> Rejection | None:
        with path.open("rb") as file:
            return self.uploads().receive("team-a", build_id, file, path, may_replace)

    def is_wanted(self, build_id: str = ID) -> bool:
        offer = self.uploads().offer("team-a", build_id, "shop")
        assert isinstance(offer, Offer)
        return offer.is_wanted


def test_binary_is_uploaded_by_one_agent_and_read_once(tmp_path: Path) -> None:
    made, scene = program("shop.cpp"), Scene()
    assert scene.is_wanted(made.build_id)
    assert not scene.is_wanted(made.build_id.upper()), "another agent brings it"
    assert scene.bring(made.whole, made.build_id.upper()) is None
    assert scene.uploads().finish("team-a", made.build_id) is None
    assert scene.sent == [("team-a", made.build_id)]

    scene.uploads().read("team-a", made.build_id, tmp_path, lambda path: Path(path.decode()).read_bytes()[:4])
    assert scene.bucket.objects == {f"team-a/debuginfo/{made.build_id}/symbols": b"\x7fELF"}
    (file,) = scene.uploads().all("team-a")
    assert (file.name, file.state, file.has_names) == ("shop", DebugState.READY, True)
    assert not scene.is_wanted(made.build_id)

    assert scene.uploads().delete("team-a", made.build_id) is None
    assert (scene.bucket.objects, scene.files.files) == ({}, {})


def test_a_pusher_can_repeat_an_upload_but_not_replace_symbols(tmp_path: Path) -> None:
    made, scene = program("shop.cpp"), Scene()
    for symbols in (b"first", b"second"):
        assert scene.bring(made.whole, made.build_id, may_replace=False) is None
        assert scene.uploads().finish("team-a", made.build_id) is None
        scene.uploads().read("team-a", made.build_id, tmp_path, lambda _path, symbols=symbols: symbols)

    assert "needs the scope admin" in scene.bring(made.stripped, made.build_id, may_replace=False).message
    assert scene.bucket.objects == {f"team-a/debuginfo/{made.build_id}/symbols": b"first"}


def test_symbols_stay_when_a_file_without_any_comes_later(tmp_path: Path) -> None:
    made, scene = program("shop.cpp"), Scene()
    for path, symbols in ((made.whole, b"good"), (made.stripped, UNREADABLE)):
        assert scene.bring(path, made.build_id) is None
        assert scene.uploads().finish("team-a", made.build_id) is None
        scene.uploads().read("team-a", made.build_id, tmp_path, lambda _path, symbols=symbols: symbols)
    assert scene.bucket.objects == {f"team-a/debuginfo/{made.build_id}/symbols": b"good"}
    assert scene.files.all("team-a")[0].has_names
    result = scene.uploads().offer("team-a", made.build_id, "shop")
    assert result == Offer(False, "The file is stripped.", DebugState.UNUSABLE), "of the last file"


def test_only_the_binary_with_the_build_id_is_taken(tmp_path: Path) -> None:
    made, scene = program("shop.cpp"), Scene()
    text = tmp_path / "text"
    text.write_text("no binary")
    rejections = [scene.bring(made.whole, ID), scene.bring(text, ID), scene.bring(made.whole, "../../x")]
    assert [one.message.split(";")[0] if one else None for one in rejections] == [
        f"The build ID of the file is {made.build_id}",
        "The file is not an ELF binary.",
        "'../../x' is not a GNU build ID: expected 4 to 64 hexadecimal digits.",
    ]
    assert scene.bucket.objects == {}


@pytest.mark.parametrize(
    ("state", "age_ms", "is_wanted"),
    [
        (DebugState.WANTED, 0, True),
        (DebugState.UPLOADING, STALE_MS - 1, False),
        (DebugState.UPLOADING, STALE_MS, True),
        (DebugState.UPLOADED, STALE_MS, True),
        (DebugState.READY, 10 * UNUSABLE_MS, False),
        (DebugState.UNUSABLE, UNUSABLE_MS - 1, False),
        (DebugState.UNUSABLE, UNUSABLE_MS, True),
    ],
)
def test_missing_upload_is_requested_again(state: DebugState, age_ms: int, is_wanted: bool) -> None:
    scene = Scene()
    scene.files.put("team-a", DebugFile(ID, "shop", state, changed_at_ms=scene.now_ms - age_ms))
    assert scene.is_wanted() is is_wanted


def test_upload_that_never_happened_cannot_be_finished() -> None:
    scene = Scene()
    assert scene.is_wanted()
    rejected = scene.uploads().finish("team-a", ID)
    assert rejected is not None
    assert rejected.reason is Reason.NOT_FOUND
