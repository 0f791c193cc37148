"""Uses uploaded symbols to resolve code addresses to functions, and caches the results."""

import threading
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from ingest.debuginfo.types import DebugFiles, is_build_id, object_key
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.addresses import CodeAddress, NativeFrame
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError

#: Maximum number of cached addresses, at about 300 bytes each.
MAX_CACHED_ADDRESSES: Final = 100_000
#: Maximum number of binaries that one process reports as wanted.
_MAX_WANTED: Final = 10_000

#: Takes a binary's symbols and (address, is file offset) pairs, and returns the frames at each address.
FindFrames = Callable[[bytes, list[tuple[int, bool]]], list[list[NativeFrame]] | Rejection]


class SymbolCache:
    """An LRU cache of symbolized addresses. Thread-safe.

    If a lookup fails, the error is passed to the callback ``trouble``, and the query continues with unsymbolized
    addresses.
    """

    def __init__(
        self,
        files: DebugFiles,
        bucket: Bucket,
        find: FindFrames,
        now_ms: Callable[[], int],
        trouble: Callable[[str, str], None],
        max_kept: int = MAX_CACHED_ADDRESSES,
    ) -> None:
        self._files = files
        self._bucket = bucket
        self._find = find
        self._now_ms = now_ms
        self._trouble = trouble
        self._max_entries = max_kept
        self._cache: OrderedDict[tuple[str, int, CodeAddress], list[NativeFrame]] = OrderedDict()
        self._wanted: set[tuple[str, str]] = set()
        self._lock = threading.Lock()

    def has_any(self, tenants: Sequence[str]) -> bool:
        """Return whether there are symbols for any binary of these tenants."""
        return self._files.has_names(tenants)

    def frames(self, tenants: Sequence[str], places: Sequence[CodeAddress]) -> list[list[NativeFrame]]:
        """Return the frames at each address, innermost first. The list is empty for an unknown address."""
        by_build: dict[str, list[CodeAddress]] = {}
        for place in places:
            if is_build_id(place.build_id):
                by_build.setdefault(place.build_id, []).append(place)
        if not by_build:
            return [[] for _ in places]
        named = self._files.symbol_owners(tenants, by_build)
        known: dict[CodeAddress, list[NativeFrame]] = {}
        for build_id, (tenant, version) in named.items():
            known |= self._of_binary(tenant, version, build_id, by_build[build_id])
        if len(tenants) == 1:
            self._want(tenants[0], {build: those[0].file for build, those in by_build.items() if build not in named})
        return [known.get(place, []) for place in places]

    def _of_binary(
        self, tenant: str, version: int, build_id: str, places: list[CodeAddress]
    ) -> Mapping[CodeAddress, list[NativeFrame]]:
        found: dict[CodeAddress, list[NativeFrame]] = {}
        with self._lock:
            for place in places:
                cached = self._cache.get((tenant, version, place))
                if cached is not None:
                    self._cache.move_to_end((tenant, version, place))
                    found[place] = cached
        missing = [place for place in places if place not in found]
        if not missing:
            return found
        try:
            symbols = self._bucket.get(object_key(tenant, build_id, "symbols"))
            result = self._find(symbols, [(place.number, place.is_offset) for place in missing])
        except (BucketError, RuntimeError) as error:
            self._trouble(build_id, str(error))
            return found
        if isinstance(result, Rejection):
            self._trouble(build_id, result.message)
            return found
        new = dict(zip(missing, result, strict=True))
        with self._lock:
            for place, frames in new.items():
                self._cache[tenant, version, place] = frames
            while len(self._cache) > self._max_entries:
                self._cache.popitem(last=False)
        return found | new

    def _want(self, tenant: str, names: Mapping[str, str]) -> None:
        """Record that debug information is needed for these binaries. Each process records a binary at most once."""
        with self._lock:
            new = {build: name for build, name in names.items() if (tenant, build) not in self._wanted}
            if len(self._wanted) < _MAX_WANTED:
                self._wanted |= {(tenant, build) for build in new}
            else:
                new = {}
        if new:
            self._files.want(tenant, new, self._now_ms())
