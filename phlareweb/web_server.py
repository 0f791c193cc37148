"""Settings of the web server for connections, from the environment: light, because a process that only starts others
reads it too.
"""

from __future__ import annotations

from dataclasses import dataclass

from phlareweb.env import Environment

#: Connections of one process, idle ones included. Agents keep theirs open, so this is how many there can be.
MAX_CONNECTIONS = 16_384
#: Files of a process beside its connections: the stores, gRPC, libraries.
OTHER_FILES = 1_024
#: Connections the kernel holds while the server is busy accepting others: all agents return at once after a restart.
BACKLOG = 4_096


@dataclass(frozen=True, slots=True)
class WebServer:
    """Settings of the web server."""

    threads: int
    idle_seconds: float
    read_timeout_seconds: float


def web_server(env: Environment) -> WebServer:
    """Read the variables."""
    return WebServer(
        # A push holds a thread while it waits for its quorum; those that wait cost nothing and make batches larger.
        threads=env.env_int("PHLARE_WEB_THREADS", 48, unit="threads", minimum=1, maximum=512),
        # Whoever closes first loses a request that is on its way: the balancer has to, and Envoy's default is an hour.
        idle_seconds=env.env_duration("PHLARE_IDLE_CONNECTION_SECONDS", 3_900, minimum=1, maximum=86_400),
        read_timeout_seconds=env.env_duration("PHLARE_READ_TIMEOUT_SECONDS", 30, minimum=1, maximum=3_600),
    )


def connections_within(open_files: int) -> int:
    """Return the number of connections for a process that may have so many files open."""
    return max(1, min(MAX_CONNECTIONS, open_files - OTHER_FILES))
