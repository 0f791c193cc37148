"""Connections of the web server: how many, and for how long."""

import pytest

from phlareweb.server.config.env import Environment
from phlareweb.server.config.web_server import MAX_CONNECTIONS, OTHER_FILES, connections_within, web_server
from phlareweb.server.up.plan import WEB_STOP_SECONDS
from phlareweb.web_main import KILL_SECONDS

#: Idle times of connections to servers in seconds, as documented: AWS ALB, nginx, Traefik, Google Cloud, Envoy.
BALANCERS = (60, 60, 90, 600, 3600)


def test_idle_connections_outlive_those_of_common_balancers() -> None:
    assert web_server(Environment({})).idle_seconds > max(BALANCERS)


def test_idle_timeout_is_configurable() -> None:
    assert web_server(Environment({"PHLARE_IDLE_CONNECTION_SECONDS": "2h"})).idle_seconds == 7200


@pytest.mark.parametrize(
    ("open_files", "connections"),
    [
        (MAX_CONNECTIONS + OTHER_FILES, MAX_CONNECTIONS),
        (1 << 20, MAX_CONNECTIONS),
        (4096, 3072),
        (1024, 512),
        (256, 128),
    ],
)
def test_connection_limit_stays_below_the_open_file_limit(open_files: int, connections: int) -> None:
    assert connections_within(open_files) == connections


def test_the_supervisor_waits_until_requests_under_way_are_killed() -> None:
    assert KILL_SECONDS < WEB_STOP_SECONDS
