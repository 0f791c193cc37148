"""Validates the URLs of external services, and converts them into client library settings."""

import re
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from ingest.text.networks import NONE, PRIVATE, NetworkBlocklist, parse_blocklist
from ingest.text.receiver_urls import MessageFormat, parse_receiver_url
from phlareweb.common.text.urls import ESCAPES, InvalidUrlError, parse_address
from phlareweb.server.config.env import Environment, Problem, ProblemId

#: How long a connection waits for a lock of the SQLite file. Writers hold it for milliseconds.
SQLITE_BUSY_TIMEOUT_SECONDS = 20

#: The kernel closes a connection after this long without a response. A host that loses power or network sends no reset,
#: and the default timeouts are 15 minutes with data in flight and two hours without.
SILENCE_SECONDS = 20
#: The idle time before the first TCP keepalive probe, and the interval between probes.
PROBE_SECONDS = 5
#: Shorter than the wait for a connection of the pool, so that the error names the lock and not the pool.
_LOCK_TIMEOUT_SECONDS = 8.0
#: The statement timeout also applies to pages and sign-ins, which a very short query deadline must not break.
_MIN_STATEMENT_TIMEOUT_SECONDS = 10.0
#: The connect timeout for PostgreSQL.
_POSTGRESQL_CONNECT_SECONDS = 5

_POSTGRESQL_SCHEMES = ("postgres", "postgresql")
_AROUND_HOSTS = re.compile(r"(?P<before>[^/?#]*//([^/?#]*@)?)(?P<hosts>[^/?#]*)(?P<after>.*)")
_REDIS_SCHEMES = ("redis", "rediss", "unix")
#: A URL prefix that needs no escaping in any context.
_BASE_PATH = re.compile(r"(/[A-Za-z0-9_-][A-Za-z0-9._~-]*)+", re.ASCII)


def database(url: str, default_file: Path, variable: str, max_connections: int = 0) -> dict[str, Any] | Problem:
    """Return Django's database settings for ``url``. An empty URL means SQLite in ``default_file``.

    Accepts ``postgresql://user:password@host:port,host:port/name?sslmode=...`` and ``sqlite:///absolute/path``.
    ``max_connections`` limits this process's PostgreSQL connections; 0 means one per thread.
    """
    if not url:
        return _sqlite(default_file)
    try:
        servers = [urlsplit(single_url) for single_url in _url_per_host(url)]
        ports = [str(server.port or "") for server in servers]
    except ValueError:  # its message may contain part of the password
        return Problem(
            ProblemId.NOT_A_URL, variable, f"{variable}: the host or port of the URL cannot be read.", ESCAPES
        )
    parts = servers[0]
    name = unquote(parts.path.removeprefix("/"))
    if parts.scheme == "sqlite" and name and not parts.netloc:
        return _sqlite(Path("/") / name)
    if parts.scheme not in _POSTGRESQL_SCHEMES or not name:
        hint = "Write postgresql://user:password@host:5432/name or sqlite:///absolute/path."
        return Problem(ProblemId.NOT_A_URL, variable, f"{variable} is not the URL of a database.", hint)
    hosts = ",".join(unquote(server.hostname or "") for server in servers)
    options = {**_postgresql_bounds(), **dict(parse_qsl(parts.query))}
    if "," in options.get("host", hosts):
        # libpq would take the first server that responds, even if it is a standby.
        options.setdefault("target_session_attrs", "read-write")
    return {
        "ENGINE": "phlareweb.server.postgresql",
        "NAME": name,
        "USER": unquote(parts.username or ""),
        "PASSWORD": unquote(parts.password or ""),
        "HOST": hosts,
        # A port after the last host only, as in `a,b:6432`, applies to all hosts.
        "PORT": ",".join(ports) if any(ports[:-1]) else ports[-1],
        "MAX_CONNECTIONS": max_connections,
        "CONN_MAX_AGE": 0,  # after each request, the connection returns to the pool
        # A server-side cursor outlives its transaction, after which PgBouncer may reassign the connection.
        "DISABLE_SERVER_SIDE_CURSORS": True,
        "OPTIONS": options,
    }


def statement_timeouts(role: str, query_deadline_seconds: float) -> dict[str, float]:
    """Return PostgreSQL's timeouts for the statements of a process with this ``PHLARE_ROLE``, in seconds.

    A server does not wait long for a lock, such as a migration's, because its threads would use up its connections.
    Only a web process limits the whole statement: the jobs of workers may need longer. Commands have no timeouts.
    """
    if not role:
        return {}
    timeouts = {"lock_timeout": _LOCK_TIMEOUT_SECONDS}
    if role == "web":
        timeouts["statement_timeout"] = max(query_deadline_seconds, _MIN_STATEMENT_TIMEOUT_SECONDS)
    return timeouts


def _url_per_host(url: str) -> list[str]:
    """Split a URL with comma-separated hosts, which ``urlsplit`` cannot parse, into one URL per host."""
    match = _AROUND_HOSTS.fullmatch(url)
    if match is None:
        return [url]
    return [f"{match['before']}{host}{match['after']}" for host in match["hosts"].split(",")]


def _postgresql_bounds() -> dict[str, str]:
    """Return libpq's timeouts for an unresponsive server. The URL can override them."""
    return {
        "connect_timeout": str(_POSTGRESQL_CONNECT_SECONDS),
        "keepalives_idle": str(PROBE_SECONDS),
        "keepalives_interval": str(PROBE_SECONDS),
        "keepalives_count": str(SILENCE_SECONDS // PROBE_SECONDS - 1),
        "tcp_user_timeout": str(SILENCE_SECONDS * 1000),
    }


def _sqlite(file: Path) -> dict[str, Any]:
    """Return Django's database settings for a SQLite file.

    WAL mode lets readers and a writer work concurrently. ``synchronous = FULL`` makes commits durable, which matters
    because an ingester deletes its own WAL once a block is in the catalogue. IMMEDIATE takes the write lock at the
    start of a transaction, when SQLite can still wait for the lock. Taking a busy lock later in the transaction would
    fail at once.
    """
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
    except ValueError:  # its message may contain part of the password
        return Problem(
            ProblemId.NOT_A_URL, variable, f"{variable}: the host or port of the URL cannot be read.", ESCAPES
        )
    located = parts.path if parts.scheme == "unix" else parts.hostname
    if parts.scheme not in _REDIS_SCHEMES or not located:
        hint = "Write redis://host:6379/0, rediss://user:password@host:6380/0 or unix:///path/redis.sock?db=0."
        return Problem(ProblemId.NOT_A_URL, variable, f"{variable} is not a Redis URL.", hint)
    return None


def redis_socket_options(redis_url: str) -> dict[str, Any]:
    """Return the socket options with which a Redis client detects a dead peer within :data:`SILENCE_SECONDS`.

    Keepalive probes cover blocking reads, and ``TCP_USER_TIMEOUT`` covers data in flight. A Unix socket needs no
    options.
    """
    if urlsplit(redis_url).scheme == "unix":
        return {}
    wanted = {
        "TCP_KEEPIDLE": PROBE_SECONDS,
        "TCP_KEEPINTVL": PROBE_SECONDS,
        "TCP_KEEPCNT": SILENCE_SECONDS // PROBE_SECONDS - 1,
        "TCP_USER_TIMEOUT": SILENCE_SECONDS * 1000,  # milliseconds
    }
    options = {getattr(socket, name): value for name, value in wanted.items() if hasattr(socket, name)}
    return {"socket_keepalive": True, "socket_keepalive_options": options}


def base_path(path: str, variable: str) -> Problem | None:
    """Return the problem with the site's URL prefix, or None if the prefix is valid or empty."""
    if not path or _BASE_PATH.fullmatch(path):
        return None
    hint = "Write a path with a leading slash, such as /profiles, or leave the variable empty."
    return Problem(ProblemId.NOT_A_URL, variable, f"{variable}: {path!r} is not a valid URL path prefix.", hint)


def server(env: Environment, variable: str, *, is_secret: bool = False) -> str:
    """Return the HTTP URL in a variable, or an empty string if it is unset or invalid."""
    url = env.env_secret(variable) if is_secret else env.env_text(variable, unit="URL")
    return url if _is_server(env, variable, url) else ""


def receiver(env: Environment, variable: str, *, gets_alerts: bool) -> str:
    """Return the secret URL of a notification receiver, or an empty string if it is unset or invalid."""

    def parse(url: str) -> None:
        if parse_receiver_url(url)[1] is MessageFormat.PAGERDUTY and not gets_alerts:
            raise InvalidUrlError("PagerDuty takes only alerts and incidents")

    url = env.env_secret(variable)
    return url if _is_server(env, variable, url, parse) else ""


def servers(env: Environment, variable: str) -> tuple[str, ...]:
    """Return the valid URLs in a comma-separated variable."""
    return tuple(url for url in env.env_list(variable) if _is_server(env, variable, url))


def site(env: Environment, variable: str) -> str:
    """Return the site's public URL, which is used in links. It must not contain credentials."""
    url = server(env, variable).rstrip("/")
    if not url or not parse_address(url).headers:
        return url
    message = f"{variable}: the URL contains credentials, which would be exposed in every link that is built from it."
    env.problems.append(Problem(ProblemId.NOT_A_URL, variable, message, "Write https://profiles.example.com."))
    return ""


def blocklist(env: Environment, variable: str, is_multitenant: bool) -> NetworkBlocklist:
    """Return the networks in a comma-separated variable. With several tenants, the default is the private ones."""
    try:
        return parse_blocklist(env.env_list(variable) or ([PRIVATE] if is_multitenant else []))
    except ValueError as error:
        hint = f"Write IP addresses, networks such as 10.0.0.0/8, or the word {PRIVATE} or {NONE}."
        env.problems.append(Problem(ProblemId.NOT_A_URL, variable, f"{variable}: {error}.", hint))
        return NetworkBlocklist()


def _is_server(env: Environment, variable: str, url: str, parse: Callable[[str], object] = parse_address) -> bool:
    try:
        if url:
            parse(url)
    except InvalidUrlError as error:
        hint = f"Write http://host:port or https://user:password@host/path. {ESCAPES}"
        env.problems.append(Problem(ProblemId.NOT_A_URL, variable, f"{variable}: {error}.", hint))
        return False
    return True
