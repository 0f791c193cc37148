"""A registry of the servers that the current user runs on this machine, with their URLs and data directories.

Each ``up`` holds a lock on its record file. The kernel releases the lock however the process ends, so readers can
detect and remove stale records. Profiled programs import this module, so it only uses the standard library.

Without a configured URL, the kernel's owner of the port decides whether anything is sent. The registry of servers alone
would miss a forwarded port, and the default port alone belongs to any user who takes it first.
"""

from __future__ import annotations

import fcntl
import json
import os
import platform
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from phlareweb.host.home import HOME
from phlareweb.host.listeners import tcp_listeners
from phlareweb.host.user_folders import create_private_folder, user_cache_folder

#: The URL of a server with default settings.
DEFAULT_URL = "http://127.0.0.1:4040"
_OF_THIS_MACHINE = frozenset({"localhost", "127.0.0.1", "::1"})
_HEALTH_FIELDS = frozenset({"state", "pushes", "queries", "causes"})
_HEALTH_SECONDS, _MAX_HEALTH_BYTES = 2.0, 1 << 20


class AmbiguousServerError(Exception):
    """Several local servers match. The message explains how to choose one."""


@dataclass(frozen=True, slots=True)
class LocalServer:
    """The record of one running ``up`` process."""

    url: str
    data_dir: str
    home: str  #: the checkout or installation that the server runs from
    variables: dict[str, str] = field(default_factory=dict)  #: settings chosen by ``up`` that commands also need


def server_url() -> str:
    """Return the URL of the local server, which may still be starting.

    If no server is registered, returns :data:`DEFAULT_URL`, where any user may listen: check :func:`is_own` before
    sending anything. Raises ``AmbiguousServerError`` if several servers match.
    """
    server = meant(running(), str(HOME))
    return DEFAULT_URL if server is None else server.url


def is_own(url: str) -> bool:
    """Return whether this user runs the server at a URL from :func:`server_url`.

    The user must own the listening socket, and the server must be registered or identify itself. So a forwarded port
    counts too, but no other program of this user does. If the kernel shows no socket, as while a server starts or on
    macOS, the server must be registered.
    """
    port = urlsplit(url).port
    if owners := {listener.uid for listener in tcp_listeners() if listener.port == port}:
        return owners <= _own_uids() and (at(url, running()) is not None or _identifies_itself(url))
    return at(url, running()) is not None


def _identifies_itself(url: str) -> bool:
    """Return whether the listener has phlareweb's health status. The request has no credentials and no data."""
    from http.client import HTTPConnection, HTTPException  # slow to import

    parts = urlsplit(url)
    connection = HTTPConnection(parts.hostname or "", parts.port, timeout=_HEALTH_SECONDS)
    with suppress(OSError, HTTPException, ValueError, RecursionError), closing(connection):
        connection.request("GET", f"{parts.path.rstrip('/')}/api/v1/health")
        status = json.loads(connection.getresponse().read(_MAX_HEALTH_BYTES))
        return isinstance(status, dict) and status.keys() >= _HEALTH_FIELDS
    return False


def _own_uids() -> set[int]:
    """Under ``sudo``, which ``phlare attach`` often needs, root acts for the user who called it."""
    caller = os.environ.get("SUDO_UID", "")
    return {0, int(caller)} if os.geteuid() == 0 and caller.isdecimal() else {os.geteuid()}


def meant(servers: Sequence[LocalServer], home: str) -> LocalServer | None:
    """Choose the default server, or return None if ``servers`` is empty.

    Servers that run from the code in ``home`` are preferred. If several candidates remain, the server at the default
    URL is chosen. If no candidate has that URL, ``AmbiguousServerError`` is raised.
    """
    ours = [server for server in servers if server.home == home] or servers
    if len(ours) <= 1:
        return next(iter(ours), None)
    if (usual := at(DEFAULT_URL, ours)) is not None:
        return usual
    listed = "\n".join(f"  PHLARE_URL={server.url}  # data in {server.data_dir}" for server in ours)
    raise AmbiguousServerError(
        f"Several servers run here. Select a server by setting one of these variables:\n{listed}"
    )


@contextmanager
def recorded(server: LocalServer) -> Iterator[None]:
    """Register ``server`` for the duration of the context. A failure to write the record is ignored."""
    try:
        folder = _folder()
        create_private_folder(folder)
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
            os.rename(draft, record)  # readers only ever see a complete, locked file
        try:
            yield
        finally:
            for path in (record, Path(draft)):
                path.unlink(missing_ok=True)


def running() -> list[LocalServer]:
    """Return the running servers, sorted by URL."""
    found = [server for path in _folder().glob("*.json") if (server := _read(path)) is not None]
    return sorted(found, key=lambda server: server.url)


def at(url: str, servers: Iterable[LocalServer]) -> LocalServer | None:
    """Return the server that ``url`` points to, or None."""
    target = urlsplit(url)
    for server in servers:
        candidate = urlsplit(server.url)
        if target.port == candidate.port and target.hostname in {*_OF_THIS_MACHINE, candidate.hostname}:
            return server
    return None


def admin_token(url: str) -> str:
    """Return the generated admin token of the local server at ``url``, or an empty string."""
    server = at(url, running())
    try:
        return "" if server is None else Path(server.data_dir, "admin_token").read_text(encoding="ascii").strip()
    except (OSError, UnicodeDecodeError):
        return ""


def _read(path: Path) -> LocalServer | None:
    """Read a server record. If the server is no longer running, delete the record and return None."""
    try:
        with path.open(encoding="utf-8") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return LocalServer(**json.load(file))
        path.unlink(missing_ok=True)
    except (OSError, ValueError, TypeError):
        pass  # removed concurrently, or written by an incompatible version
    return None


def _folder() -> Path:
    """Return the registry folder. It is per host, because machines may share a home directory."""
    return user_cache_folder() / "servers" / (platform.node() or "localhost")
