"""The web server's connection settings. The parent process also reads them, so this module has few imports."""

from dataclasses import dataclass

from phlareweb.server.config.env import Environment

#: The open-file limit that a web process asks for. Each agent holds a connection open, and Granian does not limit them.
OPEN_FILES = 65_536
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
