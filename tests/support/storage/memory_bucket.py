"""An in-memory bucket with fault injection."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from ingest.storage.files.bucket import check_key
from ingest.storage.files.errors import AccessDeniedError, BucketError, ObjectNotFoundError


class MemoryBucket:
    """A dictionary. ``before`` and ``after`` see (operation, key) and may raise to inject a fault.

    A fault raised by ``after`` simulates a lost response: the operation has taken effect.
    """

    def __init__(
        self,
        before: Callable[[str, str], None] | None = None,
        after: Callable[[str, str], None] | None = None,
    ) -> None:
        self.objects: dict[str, bytes] = {}
        self.denied_prefixes: tuple[str, ...] = ()  #: objects with these prefixes can only be listed
        self._before = before or _nothing
        self._after = after or _nothing

    def put(self, key: str, source: bytes | Path) -> int:
        with self._call("put", key):
            try:
                content = source if isinstance(source, bytes) else source.read_bytes()
            except FileNotFoundError as error:
                raise BucketError(f"cannot read {source!s}", transient=False) from error
            self.objects[key] = content
        return len(content)

    def get(self, key: str) -> bytes:
        with self._call("get", key):
            if key not in self.objects:
                raise ObjectNotFoundError(key)
            return self.objects[key]

    def read(self, key: str, start: int, size: int) -> bytes:
        with self._call("read", key):
            if key not in self.objects:
                raise ObjectNotFoundError(key)
            return self.objects[key][start : start + size]

    def download(self, key: str, target: Path) -> None:
        with self._call("download", key):
            if key not in self.objects:
                raise ObjectNotFoundError(key)
            target.write_bytes(self.objects[key])

    def exists(self, key: str) -> bool:
        with self._call("exists", key):
            return key in self.objects

    def size(self, key: str) -> int:
        with self._call("size", key):
            if key not in self.objects:
                raise ObjectNotFoundError(key)
            return len(self.objects[key])

    def list(self, prefix: str, after: str = "") -> Iterator[str]:
        folder = prefix.rpartition("/")[0]
        if folder:
            check_key(folder)
        with self._call("list", prefix):
            keys = [key for key in self.objects if key.startswith(prefix) and self._rank(key) > self._rank(after)]
        yield from sorted(keys, key=self._rank)

    def delete(self, key: str) -> None:
        with self._call("delete", key):
            self.objects.pop(key, None)

    def _rank(self, key: str) -> Sequence[str]:
        """Return the sort key of an object in listings."""
        return key

    @contextmanager
    def _call(self, operation: str, key: str) -> Iterator[None]:
        if operation != "list":
            check_key(key)
            if key.startswith(self.denied_prefixes):
                raise AccessDeniedError(f"{key!r}: Permission denied")
        self._before(operation, key)
        yield
        self._after(operation, key)


class DepthFirstBucket(MemoryBucket):
    """Lists folder by folder as SeaweedFS does: ``a/`` before ``a-b/``."""

    def _rank(self, key: str) -> Sequence[str]:
        return key.split("/")


def _nothing(operation: str, key: str) -> None:
    """No fault."""
