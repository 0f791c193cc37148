"""Receives and validates debug information uploads, and converts them to symbols on a worker."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO, Final

from ingest.debuginfo.types import STALE_MS, DebugFile, DebugFiles, is_build_id, object_key
from ingest.profiles.reasons import Reason, Rejection
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError
from phlareweb.common.profiles.debug_state import DebugState
from phlareweb.common.profiles.elf import read_elf_head

#: An unreadable file is not requested again for a day, because agents offer the same file at every start.
UNUSABLE_MS: Final = 86_400_000


@dataclass(frozen=True, slots=True)
class Offer:
    """The response to an agent that offers a file: whether to upload it, and why."""

    is_wanted: bool
    reason: str
    became: DebugState | None = None  #: state of the previous upload; None if there was none


class DebugUploads:
    """Handles debug information uploads. All methods may raise UnavailableError or BucketError."""

    def __init__(
        self, files: DebugFiles, bucket: Bucket, now_ms: Callable[[], int], send: Callable[[str, str], None]
    ) -> None:
        """Create the service. ``send`` queues a worker task that calls :meth:`read` for a tenant and a build ID."""
        self._files = files
        self._bucket = bucket
        self._now_ms = now_ms
        self._send = send

    def offer(self, tenant: str, build_id: str, name: str) -> Offer | Rejection:
        """Return whether the agent should upload a file. If so, mark the file as UPLOADING."""
        build_id = build_id.lower()
        if not is_build_id(build_id):
            return _no_build_id(build_id)
        known = self._files.get(tenant, build_id) or DebugFile(build_id, name, DebugState.WANTED)
        age_ms = self._now_ms() - known.changed_at_ms
        match known.state:
            case DebugState.READY if known.problem:
                return Offer(False, known.problem, DebugState.UNUSABLE)  # older symbols remain in use
            case DebugState.READY:
                return Offer(False, "the server already has symbols for this build ID", known.state)
            case DebugState.UPLOADING | DebugState.UPLOADED if age_ms < STALE_MS:
                return Offer(False, "the file is already being uploaded", known.state)
            case DebugState.UNUSABLE if age_ms < UNUSABLE_MS:
                return Offer(False, known.problem, known.state)
        self._put(tenant, replace(known, name=name or known.name), DebugState.UPLOADING)
        return Offer(True, "the server has no symbols for this build ID")

    def receive(self, tenant: str, build_id: str, file: IO[bytes], path: Path, may_replace: bool) -> Rejection | None:
        """Store an uploaded file. Reject the file unless it is an ELF binary with this build ID.

        ``file`` is the open file, and ``path`` is its location on disk. Unless ``may_replace``, existing symbols
        remain: a pipeline may repeat its upload, but another file is rejected.
        """
        build_id = build_id.lower()
        if not is_build_id(build_id):
            return _no_build_id(build_id)
        head = read_elf_head(file)
        if head is None:
            return Rejection(Reason.BAD_REQUEST, "The file is not an ELF binary.")
        if head.build_id != build_id:
            found = f"is {head.build_id}" if head.build_id else "is missing (link it with -Wl,--build-id)"
            return Rejection(Reason.BAD_REQUEST, f"The build ID of the file {found}; expected {build_id}.")
        known = self._files.get(tenant, build_id) or DebugFile(build_id, "", DebugState.WANTED)
        if known.has_names and not may_replace:
            if known.size_bytes == path.stat().st_size:
                return None
            return Rejection(
                Reason.FORBIDDEN, f"The server has symbols for {build_id}. Replacing them needs the scope admin."
            )
        try:
            size_bytes = self._bucket.put(object_key(tenant, build_id, "file"), path)
        except BucketError as error:
            return Rejection(Reason.INTERNAL, f"The file cannot be stored: {error}")
        self._put(tenant, replace(known, size_bytes=size_bytes), DebugState.UPLOADING)
        return None

    def finish(self, tenant: str, build_id: str) -> Rejection | None:
        """Mark the upload as complete, and queue it for a worker."""
        known = self._files.get(tenant, build_id.lower())
        if known is None or not known.size_bytes:
            return Rejection(Reason.NOT_FOUND, f"No file with the build ID {build_id[:80]} was uploaded.")
        if known.state is not DebugState.READY:  # or else no new file has been stored
            self._put(tenant, known, DebugState.UPLOADED)
            self._send(tenant, known.build_id)
        return None

    def read(self, tenant: str, build_id: str, folder: Path, make: Callable[[bytes], bytes | Rejection]) -> None:
        """Download an uploaded file to ``folder``, and extract its symbols by passing its path to the function
        ``make``.

        Existing symbols are replaced only if the extraction succeeds.
        """
        known = self._files.get(tenant, build_id)
        if known is None or known.state is not DebugState.UPLOADED:
            return
        path = folder / build_id
        key = object_key(tenant, build_id, "file")
        self._bucket.download(key, path)
        made = make(bytes(path))
        if isinstance(made, Rejection):
            state = DebugState.READY if known.has_names else DebugState.UNUSABLE
            self._put(tenant, replace(known, problem=made.message), state)
        else:
            self._bucket.put(object_key(tenant, build_id, "symbols"), made)
            self._put(tenant, replace(known, problem="", has_names=True), DebugState.READY)
        self._bucket.delete(key)

    def lack(self, tenant: str, build_id: str, why: str) -> None:
        """Record that the debuginfod server does not have the binary."""
        self._end_fetch(tenant, build_id, why, DebugState.MISSING)

    def postpone(self, tenant: str, build_id: str, why: str) -> None:
        """Record that the debuginfod server failed.

        The binary is still needed, and its download is retried after a delay.
        """
        self._end_fetch(tenant, build_id, why, DebugState.WANTED)

    def _end_fetch(self, tenant: str, build_id: str, problem: str, state: DebugState) -> None:
        known = self._files.get(tenant, build_id)
        if known is not None and known.state is DebugState.UPLOADING:
            self._put(tenant, replace(known, problem=problem), state)

    def all(self, tenant: str) -> Sequence[DebugFile]:
        """Return the debug files of a tenant."""
        return self._files.all(tenant)

    def delete(self, tenant: str, build_id: str) -> Rejection | None:
        """Remove a file and its symbols."""
        build_id = build_id.lower()
        if not is_build_id(build_id):
            return _no_build_id(build_id)
        self._files.remove(tenant, build_id)
        for what in ("symbols", "file"):
            self._bucket.delete(object_key(tenant, build_id, what))
        return None

    def _put(self, tenant: str, file: DebugFile, state: DebugState) -> None:
        self._files.put(tenant, replace(file, state=state, changed_at_ms=self._now_ms()))


def _no_build_id(text: str) -> Rejection:
    return Rejection(Reason.BAD_REQUEST, f"{text[:80]!r} is not a GNU build ID: expected 4 to 64 hexadecimal digits.")
