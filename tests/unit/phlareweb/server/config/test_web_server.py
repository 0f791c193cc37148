"""Connections of the web server: how many, and for how long."""

from phlareweb.server.config.env import Environment
from phlareweb.server.config.web_server import web_server
from phlareweb.server.up.plan import WEB_STOP_SECONDS
from phlareweb.web_main import KILL_SECONDS

#: Idle times of connections to servers in seconds, as documented: AWS ALB, nginx, Traefik, Google Cloud, Envoy.
BALANCERS = (60, 60, 90, 600, 3600)


def test_idle_connections_outlive_those_of_common_balancers() -> None:
    assert web_server(Environment({})).idle_seconds > max(BALANCERS)


def test_idle_timeout_is_configurable() -> None:
    assert web_server(Environment({"PHLARE_IDLE_CONNECTION_SECONDS": "2h"})).idle_seconds == 7200


def test_the_supervisor_waits_until_requests_under_way_are_killed() -> None:
    assert KILL_SECONDS < WEB_STOP_SECONDS
