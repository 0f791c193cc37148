"""Addresses are looked up once, grouped by binary. Unreadable symbols do not fail a query."""

from dataclasses import dataclass, field

from ingest.debuginfo.symbol_cache import SymbolCache
from ingest.debuginfo.types import DebugFile, object_key
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.addresses import CodeAddress, NativeFrame
from phlareweb.common.profiles.debug_state import DebugState
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.writing.debug_files import MemoryDebugFiles

A, B, UNKNOWN = "aaaa", "bbbb", "cccc"


@dataclass
class Scene:
    """Two binaries with symbols. Each fake symbol file contains only its build id."""

    files: MemoryDebugFiles = field(default_factory=MemoryDebugFiles)
    bucket: MemoryBucket = field(default_factory=MemoryBucket)
    requests: list[tuple[bytes, list[tuple[int, bool]]]] = field(default_factory=list)
    trouble: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        for build_id in (A, B):
            self.files.put("team-a", DebugFile(build_id, "", DebugState.READY, has_names=True, changed_at_ms=1))
            self.bucket.put(object_key("team-a", build_id, "symbols"), build_id.encode())

    def find(self, symbols: bytes, places: list[tuple[int, bool]]) -> list[list[NativeFrame]] | Rejection:
        self.requests.append((symbols, places))
        if symbols == b"damaged":
            return Rejection(Reason.BAD_REQUEST, "damaged")
        return [[NativeFrame(f"{symbols.decode()}{number}")] if number else [] for number, _ in places]

    def names(self, max_kept: int = 100) -> SymbolCache:
        report = self.trouble.append
        return SymbolCache(self.files, self.bucket, self.find, lambda: 7, lambda build, _: report(build), max_kept)


def place(build_id: str, number: int) -> CodeAddress:
    return CodeAddress(build_id, number, False, "libshop.so")


def named(names: SymbolCache, *places: CodeAddress) -> list[str]:
    return [found[0].name if found else "" for found in names.frames(("team-a",), places)]


def test_each_binary_is_queried_once_for_all_its_addresses() -> None:
    scene = Scene()
    names = scene.names()
    addresses = (place(A, 1), place(B, 2), place(A, 0), place(A, 3), place(UNKNOWN, 4), place("go/id", 5))
    assert named(names, *addresses) == ["aaaa1", "bbbb2", "", "aaaa3", "", ""]
    assert scene.requests == [(b"aaaa", [(1, False), (0, False), (3, False)]), (b"bbbb", [(2, False)])]
    assert named(names, *addresses) == ["aaaa1", "bbbb2", "", "aaaa3", "", ""]
    assert len(scene.requests) == 2, "the second answer is a known one"
    wanted = scene.files.get("team-a", UNKNOWN)
    assert wanted == DebugFile(UNKNOWN, "libshop.so", DebugState.WANTED, changed_at_ms=7)


def test_newer_symbols_replace_cached_ones_and_old_addresses_are_evicted() -> None:
    scene = Scene()
    names = scene.names(max_kept=1)
    assert named(names, place(A, 1)) == ["aaaa1"]
    scene.bucket.put(object_key("team-a", A, "symbols"), b"new")
    scene.files.put("team-a", DebugFile(A, "", DebugState.READY, has_names=True, changed_at_ms=2))
    assert named(names, place(A, 1), place(A, 2)) == ["new1", "new2"]
    assert named(names, place(A, 2)) == ["new2"]
    assert len(scene.requests) == 2
    assert named(names, place(A, 1)) == ["new1"]
    assert len(scene.requests) == 3


def test_missing_or_damaged_symbols_leave_addresses_unsymbolized() -> None:
    scene = Scene()
    scene.bucket.delete(object_key("team-a", A, "symbols"))
    scene.bucket.put(object_key("team-a", B, "symbols"), b"damaged")
    assert named(scene.names(), place(A, 1), place(B, 1)) == ["", ""]
    assert scene.trouble == [A, B]


def test_symbols_come_from_the_querying_tenants() -> None:
    names = Scene().names()
    assert (names.has_any(("team-a",)), names.has_any(("team-b",))) == (True, False)
    assert names.frames(("team-b",), (place(A, 1),)) == [[]]
