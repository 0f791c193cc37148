"""Serves compressed static files under content-hashed names, and falls back to the original files.

``phlareweb collect_static`` copies the files into the data directory under hashed names, each with a gzipped variant.
The command does nothing if no file has changed. ``up``, the container image and the web server's systemd unit all run
it. If the collected files are missing or stale, pages use the plain names and the original files are served.
"""

import hashlib
import os
import re
import shutil
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from django.conf import settings
from django.contrib.staticfiles import finders
from django.contrib.staticfiles.storage import staticfiles_storage
from django.core.files.base import ContentFile
from django.http import HttpRequest, HttpResponse, HttpResponseBase
from whitenoise.middleware import WhiteNoiseMiddleware
from whitenoise.responders import StaticFile
from whitenoise.storage import CompressedManifestStaticFilesStorage

from phlareweb.host.home import HOME
from phlareweb.server.web.bundling import BUNDLES, ON_DEMAND, can_bundle, shipped_or_bundled

if TYPE_CHECKING:
    from phlareweb.server.web.shared_static import SharedStatic

_STAMP = "collected"
_SHIPPED = HOME / "prebuilt" / "static"
#: Matches the content-hashed name of a collected file.
_HASHED = re.compile(r"[\w./@-]{1,200}\.[0-9a-f]{12}(?:\.\w{1,10})?", re.ASCII)
#: The version of the storage layout. Changing it causes all files to be collected again.
_LAYOUT = "bundles"


class StaticFilesStorage(CompressedManifestStaticFilesStorage):
    """Uses content-hashed names if the files were collected, and plain names otherwise."""

    manifest_strict = False

    def post_process(self, paths: dict[str, Any], dry_run: bool = False, **options: Any) -> Iterator[Any]:
        """Replace each entry script with its bundle, then hash and compress all files.

        ``paths`` maps the name of each collected file to its source storage and path.
        """
        forms = BUNDLES | ON_DEMAND
        sent = {name: (paths[name], form) for name, form in forms.items() if name in paths and not dry_run}
        for name, ((storage, path), form) in sent.items():
            content = shipped_or_bundled(Path(storage.location), path, form)
            if content is not None:
                self.delete(name)
                self.save(name, ContentFile(content))
                paths[name] = (self, name)
        yield from super().post_process(paths, dry_run, **options)

    def load_manifest(self) -> tuple[dict[str, str], str]:
        """Load the manifest, or return an empty manifest if the collected files are stale."""
        names: tuple[dict[str, str], str] = super().load_manifest() if is_collected() else ({}, "")
        return names

    def stored_name(self, name: str) -> str:
        """Return a file's hashed name, or its plain name if it was not collected."""
        found: str = self.hashed_files.get(self.hash_key(self.clean_name(name)), name)
        return found


class StaticFilesMiddleware(WhiteNoiseMiddleware):
    """Serves collected files, files shared by other versions, and uncollected originals."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponseBase]) -> None:
        super().__init__(get_response)
        self._shared: SharedStatic | None = None
        if settings.ROLE == "web" and settings.STATIC_SHARING_ENABLED:
            # Imported lazily, because `up` imports this module and does not need the Redis client.
            from phlareweb.server.web.shared_static import connect

            self._shared = connect()
            storage: Any = staticfiles_storage
            if names := list(storage.hashed_files.values()):
                self._shared.keep_sharing(storage.manifest_hash, Path(settings.STATIC_ROOT), names)

    def __call__(self, request: HttpRequest) -> HttpResponseBase:
        """Serve a static file, or pass the request on."""
        path = request.path_info
        if self._shared is not None and path.startswith(self.static_prefix) and path not in self.files:
            name = path.removeprefix(self.static_prefix)
            if request.method == "GET" and _HASHED.fullmatch(name) and (content := self._shared.find(name)) is not None:
                forever = {"Cache-Control": f"max-age={self.FOREVER}, public, immutable"}
                return HttpResponse(content, self._content_type(name), headers=forever)
        response: HttpResponseBase = super().__call__(request)
        return response

    def add_files(self, root: str, prefix: str | None = None) -> None:
        """Register the files in a folder, if it exists."""
        if os.path.isdir(root):
            super().add_files(root, prefix)

    def add_files_from_finders(self) -> None:
        """Register the original files, unless collected copies exist. Scanning the thousand or so originals is slow."""
        if not is_collected():
            super().add_files_from_finders()

    def add_file_to_dictionary(self, url: str, path: str, stat_cache: dict[str, os.stat_result] | None = None) -> None:
        """Register a file. Its headers are computed on first request, because most files are never requested."""
        if not self.is_compressed_variant(path, stat_cache=stat_cache):
            self.files[url] = cache(partial(self.get_static_file, path, url, stat_cache))

    def _content_type(self, name: str) -> str:
        kind: str = self.media_types.get_type(name)
        return f"{kind}; charset={self.charset}" if kind.startswith("text/") else kind

    @staticmethod
    def serve(static_file: StaticFile | Callable[[], StaticFile], request: HttpRequest) -> HttpResponseBase:
        """Serve a file, resolving it first if it was registered lazily."""
        return WhiteNoiseMiddleware.serve(static_file() if callable(static_file) else static_file, request)


def is_collected() -> bool:
    """Return whether the collected files are up to date."""
    try:
        return _stamp().read_text(encoding="ascii") == sources_digest()
    except OSError:
        return False


def unpack_shipped() -> bool:
    """Replace the collected files with those of the server's wheel. Return False if there are no current ones."""
    archive = _SHIPPED / f"{sources_digest()}.zip"
    if not archive.is_file():
        return False
    shutil.rmtree(settings.STATIC_ROOT, ignore_errors=True)
    shutil.unpack_archive(archive, settings.STATIC_ROOT)
    return True


def pack_collected(collected: Path, target: Path) -> None:
    """Write the archive for :func:`unpack_shipped` into the folder ``target``. Removes the stamp of ``collected``."""
    stamp = collected / _STAMP
    digest = stamp.read_text(encoding="ascii")
    stamp.unlink()  # files must not count as collected before all are unpacked
    shutil.make_archive(str(target / digest), "zip", collected)


def write_stamp() -> None:
    """Record that the current files have been collected."""
    _stamp().write_text(sources_digest(), encoding="ascii")


def sources_digest() -> str:
    """Return a digest of the names and contents of all static files, and of the storage layout.

    Modification times are not used, because image registries truncate them to seconds. Reading all files takes 20 ms.
    """
    digest = hashlib.sha256(f"{_LAYOUT} {can_bundle()}\0".encode())
    for name, path in sorted(_sources()):
        content = Path(path).read_bytes()
        digest.update(f"{name}\0{len(content)}\0".encode())
        digest.update(content)
    return digest.hexdigest()


def _sources() -> Iterator[tuple[str, str]]:
    for finder in finders.get_finders():
        for name, storage in finder.list(None):
            yield name, storage.path(name)


def _stamp() -> Path:
    return Path(settings.STATIC_ROOT) / _STAMP
