"""URLs of the services we use, turned into what the libraries want."""

from __future__ import annotations

import re
import socket
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from ingest.text.urls import ESCAPES, InvalidUrlError, parse_address
from phlareweb.env import Environment, Problem, ProblemId

#: How long a connection waits for a lock of the SQLite file. Writers hold it for milliseconds.
SQLITE_BUSY_TIMEOUT_SECONDS = 20

#: Seconds of silence after which the kernel ends a connection: a host that lost its power or its network does not say
#: so, and by default it would be waited for from a quarter of an hour (data on its way) to two hours (none).
SILENCE_SECONDS = 20
#: Silence before the kernel asks whether the other end is there, and between its questions.
_PROBE_SECONDS = 5
#: How long a connection to PostgreSQL may take to be made.
_POSTGRESQL_CONNECT_SECONDS = 5

_POSTGRESQL_SCHEMES = ("postgres", "postgresql")
_REDIS_SCHEMES = ("redis", "rediss", "unix")
#: What needs no escaping, wherever it is written.
_BASE_PATH = re.compile(r"(/[A-Za-z0-9_-][A-Za-z0-9._~-]*)+", re.ASCII)


def database(url: str, default_file: Path, variable: str, max_connections: int = 0) -> dict[str, Any] | Problem:
    """Return Django's description of the database at ``url``; SQLite in ``default_file`` when it is empty.

    ``max_connections`` bounds those of this process to PostgreSQL; 0 = each thread has its own.

    Understood are ``postgresql://user:password@host:port/name?sslmode=...`` and ``sqlite:///absolute/path``.
    """
    if not url:
        return _sqlite(default_file)
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:  # whose text may have a part of the password
        return Problem(
            ProblemId.NOT_A_URL, variable, f"{variable}: host or port of the address cannot be read.", ESCAPES
        )
    name = unquote(parts.path.removeprefix("/"))
    if parts.scheme == "sqlite" and name and not parts.netloc:
        return _sqlite(Path("/") / name)
    if parts.scheme not in _POSTGRESQL_SCHEMES or not name:
        hint = "Write postgresql://user:password@host:5432/name or sqlite:///absolute/path."
        return Problem(ProblemId.NOT_A_URL, variable, f"{variable} is not the URL of a database.", hint)
    return {
        "ENGINE": "phlareweb.postgresql",
        "NAME": name,
        "USER": unquote(parts.username or ""),
        "PASSWORD": unquote(parts.password or ""),
        "HOST": unquote(parts.hostname or ""),
        "PORT": str(port or ""),
        "MAX_CONNECTIONS": max_connections,
        "CONN_MAX_AGE": 0,  # seconds: what a thread gives back is kept for the others
        # A cursor of the server's lives longer than a transaction, after which PgBouncer may lend its connection out.
        "DISABLE_SERVER_SIDE_CURSORS": True,
        "OPTIONS": {**_postgresql_bounds(), **dict(parse_qsl(parts.query))},
    }


def _postgresql_bounds() -> dict[str, str]:
    """Return the time that libpq waits for a server that is silent; the URL may say otherwise."""
    return {
        "connect_timeout": str(_POSTGRESQL_CONNECT_SECONDS),
        "keepalives_idle": str(_PROBE_SECONDS),
        "keepalives_interval": str(_PROBE_SECONDS),
        "keepalives_count": str(SILENCE_SECONDS // _PROBE_SECONDS - 1),
        "tcp_user_timeout": str(SILENCE_SECONDS * 1000),
    }


def _sqlite(file: Path) -> dict[str, Any]:
    """Readers and one writer do not block each other (WAL); a commit is on the disk before it is answered (FULL),
    because an ingester drops its log once the catalogue knows the block; IMMEDIATE takes the write lock at the start of
    a transaction, where waiting for it works, instead of in the middle, where SQLite refuses at once."""
    return {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": str(file),
        "CONN_MAX_AGE": None,
        "OPTIONS": {
            "timeout": SQLITE_BUSY_TIMEOUT_SECONDS,
            "transaction_mode": "IMMEDIATE",
            "init_command": "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;",
        },
    }


def redis(url: str, variable: str) -> Problem | None:
    """Return the problem with a Redis URL, if any."""
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:  # whose text may have a part of the password
        return Problem(
            ProblemId.NOT_A_URL, variable, f"{variable}: host or port of the address cannot be read.", ESCAPES
        )
    located = parts.path if parts.scheme == "unix" else parts.hostname
    if parts.scheme not in _REDIS_SCHEMES or not located:
        hint = "Write redis://host:6379/0, rediss://user:password@host:6380/0 or unix:///path/redis.sock?db=0."
        return Problem(ProblemId.NOT_A_URL, variable, f"{variable} is not the URL of a Redis.", hint)
    return None


def redis_socket_options(redis_url: str) -> dict[str, Any]:
    """Return the options by which a client of Redis notices within :data:`SILENCE_SECONDS` that the other end is gone.

    A blocking read has nothing on its way, so only the kernel's probes find out; what is on its way is bounded by
    ``TCP_USER_TIMEOUT``. Empty for a socket file, whose other end is on the same machine.
    """
    if urlsplit(redis_url).scheme == "unix":
        return {}
    wanted = {
        "TCP_KEEPIDLE": _PROBE_SECONDS,
        "TCP_KEEPINTVL": _PROBE_SECONDS,
        "TCP_KEEPCNT": SILENCE_SECONDS // _PROBE_SECONDS - 1,
        "TCP_USER_TIMEOUT": SILENCE_SECONDS * 1000,  # milliseconds
    }
    options = {getattr(socket, name): value for name, value in wanted.items() if hasattr(socket, name)}
    return {"socket_keepalive": True, "socket_keepalive_options": options}


def base_path(path: str, variable: str) -> Problem | None:
    """Return the problem with the path that the site is below; None for an empty one as well."""
    if not path or _BASE_PATH.fullmatch(path):
        return None
    hint = "Write /profiles, with a slash at its front, or leave it empty."
    return Problem(ProblemId.NOT_A_URL, variable, f"{variable}: {path!r} is not a path of plain names.", hint)


def server(env: Environment, variable: str, *, is_secret: bool = False) -> str:
    """Return the address of a server over HTTP that a variable names; empty without one, and for a wrong one."""
    url = env.env_secret(variable) if is_secret else env.env_text(variable, unit="URL")
    return url if _is_server(env, variable, url) else ""


def servers(env: Environment, variable: str) -> tuple[str, ...]:
    """Return the addresses in a list, without wrong ones."""
    return tuple(url for url in env.env_list(variable) if _is_server(env, variable, url))


def site(env: Environment, variable: str) -> str:
    """Return the address of our own pages, which is told to others."""
    url = server(env, variable).rstrip("/")
    if not url or not parse_address(url).headers:
        return url
    message = f"{variable}: contains credentials, which every link would expose."
    env.problems.append(Problem(ProblemId.NOT_A_URL, variable, message, "Write https://profiles.example.com."))
    return ""


def _is_server(env: Environment, variable: str, url: str) -> bool:
    try:
        if url:
            parse_address(url)
    except InvalidUrlError as error:
        hint = f"Write http://host:port or https://user:password@host/path. {ESCAPES}"
        env.problems.append(Problem(ProblemId.NOT_A_URL, variable, f"{variable}: {error}.", hint))
        return False
    return True
