"""The web server's connection settings. The parent process also reads them, so this module has few imports."""

from dataclasses import dataclass

from phlareweb.server.config.env import Environment

#: Maximum connections per process, including idle connections. Agents hold their connections open, so this also limits
#: the number of agents.
MAX_CONNECTIONS = 16_384
#: File descriptors reserved for uses other than connections: storage, gRPC and libraries.
OTHER_FILES = 1_024
#: The listen backlog. It is large because all agents reconnect at once after a restart.
BACKLOG = 4_096


@dataclass(frozen=True, slots=True)
class WebServer:
    """Settings of the web server."""

    threads: int
    idle_seconds: float
    read_timeout_seconds: float


def web_server(env: Environment) -> WebServer:
    """Read the web server's settings from the environment."""
    return WebServer(
        # A push occupies a thread while it waits for its quorum. Waiting threads are cheap and make batches larger.
        threads=env.env_int("PHLARE_WEB_THREADS", 48, unit="threads", minimum=1, maximum=512),
        # Longer than Envoy's default of an hour: if we closed idle connections first, in-flight requests would be lost.
        idle_seconds=env.env_duration("PHLARE_IDLE_CONNECTION_SECONDS", 3_900, minimum=1, maximum=86_400),
        read_timeout_seconds=env.env_duration("PHLARE_READ_TIMEOUT_SECONDS", 30, minimum=1, maximum=3_600),
    )


def connections_within(open_files: int) -> int:
    """Return the connection limit for a process that may open ``open_files`` files. Connections get at least half."""
    return min(MAX_CONNECTIONS, max(open_files - OTHER_FILES, open_files // 2))
