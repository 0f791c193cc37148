"""The servers that this user runs on this machine: where each listens and keeps its data, and which one is meant.

``up`` holds a locked file for as long as it runs. The kernel takes the lock away however the process ends, so whoever
looks next knows a record that a killed server left, and removes it. Profiled programs import this as well: it needs the
standard library only.
"""

from __future__ import annotations

import fcntl
import json
import os
import platform
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from phlareweb.home import HOME
from phlareweb.user_folders import user_cache_folder

#: Where a server listens unless it is told otherwise.
DEFAULT_URL = "http://127.0.0.1:4040"
_OF_THIS_MACHINE = frozenset({"localhost", "127.0.0.1", "::1"})


class AmbiguousServerError(Exception):
    """Several servers fit. The message says how to choose one."""


@dataclass(frozen=True, slots=True)
class LocalServer:
    """One running ``up``."""

    url: str
    data_dir: str
    home: str  #: the checkout or installation that it runs
    variables: dict[str, str] = field(default_factory=dict)  #: what it chose and commands on its data need too


def server_url() -> str:
    """Return the address of the server that is meant where nobody named one: that of this machine, whatever its port.

    It may still be starting. Without any it is :data:`DEFAULT_URL`, where a server of another user may listen. Raises
    AmbiguousServerError.
    """
    server = meant(running(), str(HOME))
    return DEFAULT_URL if server is None else server.url


def meant(servers: Sequence[LocalServer], home: str) -> LocalServer | None:
    """Return the only one of ``servers`` that runs the code in ``home``, or else the only one, or else that at the
    usual address; None if there is none. Raises AmbiguousServerError."""
    ours = [server for server in servers if server.home == home] or servers
    if len(ours) <= 1:
        return next(iter(ours), None)
    if (usual := at(DEFAULT_URL, ours)) is not None:
        return usual
    listed = "\n".join(f"  PHLARE_URL={server.url}  # data in {server.data_dir}" for server in ours)
    raise AmbiguousServerError(f"Several servers run here. Say which one is meant by setting one of:\n{listed}")


@contextmanager
def recorded(server: LocalServer) -> Iterator[None]:
    """Let others find ``server`` for as long as this lasts; where no record can be written, they do not."""
    try:
        folder = _folder()
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        descriptor, draft = tempfile.mkstemp(prefix=".", dir=folder)
    except OSError:
        yield
        return
    record = folder / f"{Path(draft).name[1:]}.json"
    with open(descriptor, "w", encoding="utf-8") as file:
        with suppress(OSError):
            fcntl.flock(file, fcntl.LOCK_EX)
            json.dump(asdict(server), file)
            file.flush()
            os.rename(draft, record)  # locked and whole from the moment it is seen
        try:
            yield
        finally:
            for path in (record, Path(draft)):
                path.unlink(missing_ok=True)


def running() -> list[LocalServer]:
    """Return the servers that run now, sorted by address."""
    found = [server for path in _folder().glob("*.json") if (server := _read(path)) is not None]
    return sorted(found, key=lambda server: server.url)


def at(url: str, servers: Iterable[LocalServer]) -> LocalServer | None:
    """Return the one of ``servers`` that ``url`` leads to."""
    asked = urlsplit(url)
    for server in servers:
        place = urlsplit(server.url)
        if asked.port == place.port and asked.hostname in {*_OF_THIS_MACHINE, place.hostname}:
            return server
    return None


def admin_token(url: str) -> str:
    """Return the admin token that the server of this machine at ``url`` made for itself; empty if there is none."""
    server = at(url, running())
    try:
        return "" if server is None else Path(server.data_dir, "admin_token").read_text(encoding="ascii").strip()
    except (OSError, UnicodeDecodeError):
        return ""


def _read(path: Path) -> LocalServer | None:
    """Return the server that a record names; removes the record of a server that is gone."""
    try:
        with path.open(encoding="utf-8") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return LocalServer(**json.load(file))
        path.unlink(missing_ok=True)
    except (OSError, ValueError, TypeError):
        pass  # removed meanwhile, or written by a version that records something else
    return None


def _folder() -> Path:
    """Homes may be shared by machines."""
    return user_cache_folder() / "servers" / (platform.node() or "localhost")
